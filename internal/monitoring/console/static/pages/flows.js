// Flows: the parents of a queue that wait, and the children for which one waits.
import { html } from "../lib/html.js";
import { to } from "../lib/address.js";
import { useLive } from "../lib/live.js";
import { Ago, Name, Panel, Tag } from "../lib/parts.js";
import { Table } from "../lib/table.js";
import { count, visible } from "../lib/text.js";
import { parentsOf } from "../data/queues.js";

// JobLink leads to a job of a declared queue.
export const JobLink = ({ queue, of }) => html`<a href=${to("find", { text: `${queue} ${of}` })}><${Name} of=${of} most=${60} /></a>`;

const mostParents = 20;

// declaredName undoes the escapes in the name of a queue's stream. A name that is not UTF-8 stays.
function declaredName(stream) {
  const escaped = stream.slice("QUEUE_".length);
  try {
    return decodeURIComponent(escaped);
  } catch {
    return escaped;
  }
}

export function Parents({ session, login, stream, name, total }) {
  const live = useLive(() => parentsOf(login, stream, name, mostParents), [session, login.account, stream, name]);
  const title = "Parents that wait for their children";
  if (!live.data) return html`<${Panel} title=${title}><p class="soft">${live.error ? `They cannot be listed. ${visible(live.error.message)}` : "Loading…"}</p><//>`;
  return html`<${Panel} title=${title} note=${total > live.data.length && `the first ${live.data.length} of ${count(total)}`}>
    <${Table} name="Parents" rows=${live.data} ordered whole id=${(j) => j.ref} empty="There are none." columns=${[
      { title: "Job", show: (j) => html`<${JobLink} queue=${declaredName(stream)} of=${j.ref} />` },
      { title: "Children", number: true, show: (j) => count(j.num_children) },
      { title: "Added", number: true, show: (j) => html`<${Ago} at=${j.added} />` },
    ]} /><//>`;
}

const levels = { dead: "bad", gone: "bad", done: "ok" };

// The children that need help come first, and those that have ended last.
const rank = (child) => ({ dead: 0, gone: 0, done: 2, cancelled: 2 })[child.state] ?? 1;

const mostChildren = 100;

export function Children({ of }) {
  const rows = of.map((child, position) => ({ ...child, position })).sort((a, b) => rank(a) - rank(b)).slice(0, mostChildren);
  return html`<${Panel} title="Its children" note=${of.length > rows.length && `the first ${rows.length} of ${count(of.length)}`}>
    <${Table} name="Children" rows=${rows} ordered whole id=${(c) => c.position} columns=${[
      { title: "Child", show: (c) => c.ref ? html`<${JobLink} queue=${c.queue} of=${c.ref} />` : "–" },
      { title: "State", beside: true, show: (c) => html`<${Tag} is=${levels[c.state] ?? "idle"}>${visible(c.state).replaceAll("_", " ")}<//>` },
      { title: "Queue", show: (c) => html`<${Name} of=${c.queue ?? "–"} most=${40} />` },
      { title: "Last failure", show: (c) => c.reason ? html`<${Name} of=${c.reason} most=${60} />` : "–" },
    ]} /><//>`;
}
