// Whom the pages ask: the login that sees all servers, or those of accounts.
import { askAll, noteMissing } from "../lib/api.js";

export const everywhere = (login, name, options) => askAll(login, `$SYS.REQ.SERVER.PING.${name}`, options);

// systemLogin is the login that sees all servers; undefined without one.
export const systemLogin = (session) => session.logins.find((l) => l.system);

// loginOf finds a login that may read an account's messages. What an account has in another domain
// is called “account in domain”.
export const loginOf = (session, account) => session.logins.find((l) => !l.system && l.account === account);

export const isTimeout = (error) => error?.status === 504;

// fromEach joins what several logins are answered. One that may not ask, or has no JetStream, does
// not hide what the others see.
export async function fromEach(logins, question) {
  const all = await Promise.allSettled(logins.map(question));
  const answered = all.filter((a) => a.status === "fulfilled");
  if (answered.length === 0 && all.length > 0) throw all[0].reason;
  logins.forEach((l, i) => {
    if (isTimeout(all[i].reason)) noteMissing(l, [`account ${l.account}`]);
  });
  return answered.flatMap((a) => a.value);
}

// fromAll asks all servers as the user who sees most: about everything, or about the accounts that
// somebody is logged in to. Servers of other domains are not asked.
export async function fromAll(session, name, options) {
  const login = systemLogin(session);
  if (login) return everywhere(login, name, options);
  const logins = session.logins.filter((l) => !l.domain && (!options.acc || l.account === options.acc));
  return fromEach(logins, (l) => askAll(l, `$SYS.REQ.ACCOUNT.PING.${name}`, options));
}

// once keeps one of the rows that have the same names: { rows, dropped }. Two servers list a stream
// or consumer while it moves, or if one is cut off. The row with the highest rank(row) stays.
export function once(all, names, rank) {
  const groups = [...Map.groupBy(all, (row) => JSON.stringify(names(row))).values()].map((same) => same.sort((a, b) => rank(b) - rank(a)));
  return { rows: groups.map(([best]) => best), dropped: groups.flatMap((same) => same.slice(1)) };
}
