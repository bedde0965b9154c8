// A survey is a live question to all servers. Its answer may be only a part, so it comes with the
// names of those that have not answered, and the page says so above everything else.
import { html, useLayoutEffect, useState } from "./html.js";
import { useLiveFor } from "./live.js";
import { Names } from "./parts.js";

// survey runs question(session), and returns { found, missing }. The question gets copies of the
// logins, in which its requests note who has not answered. An error that it throws has missing,
// too.
export async function survey(session, question) {
  const missing = new Set();
  try {
    const found = await question({ ...session, logins: session.logins.map((l) => ({ ...l, missing })) });
    return { found, missing: [...missing].sort() };
  } catch (error) {
    throw Object.assign(error, { missing: [...missing].sort() });
  }
}

// useSurvey is useLive for question(session). Its result also has missing.
export function useSurvey(session, question, keys, every) {
  const live = useLiveFor(session, (s) => survey(s, question), keys, every);
  const missing = [...new Set([...live.data?.missing ?? [], ...live.error?.missing ?? []])];
  useMissing(missing);
  // Sums over different servers cannot be compared.
  const before = live.before?.missing.join() === missing.join() ? live.before.found : undefined;
  return { ...live, data: live.data?.found, before, missing };
}

const reported = new Set(); // a list of names for each part of the page
let redraw = () => {};

// useMissing has Missing name some servers for as long as the caller is on the page.
export function useMissing(names = []) {
  useLayoutEffect(() => {
    if (names.length === 0) return undefined;
    const own = [...names];
    reported.add(own);
    redraw();
    return () => {
      reported.delete(own);
      redraw();
    };
  }, [names.join()]);
}

// Missing names all servers whose answers the page lacks. A page has one.
export function Missing() {
  const [, setDrawn] = useState(0);
  redraw = () => setDrawn((n) => n + 1);
  const names = [...new Set([...reported].flat())].sort();
  return names.length > 0 && html`<p class="notice missing"><b>No answer from <${Names} of=${names} />.</b> Lists, totals and graphs on this page may be incomplete.</p>`;
}
