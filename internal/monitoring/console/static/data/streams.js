// Streams: the first of an order with their sums, and one of them.
import { ask, askAll } from "../lib/api.js";
import { everywhere, fromAll, fromEach, loginOf, systemLogin } from "./ask.js";
import { healthOf } from "./replicas.js";

// streams lists the first streams of an order: { total, messages, bytes, health, list, missing }.
// health counts those of each state, and missing names servers that did not answer. options are
// those of /streamz, whose servers filter and sort. A user of the system account sees the streams of
// all accounts, others their own.
export async function streams(session, options = {}) {
  const system = systemLogin(session);
  const parts = await fromEach(session.logins.filter((l) => l === system || l.domain || !system), (l) => pageOf(l, options));
  const sum = (key) => parts.reduce((n, p) => n + Number(p[key]), 0);
  const health = {};
  for (const [state, n] of parts.flatMap((p) => Object.entries(p.health))) health[state] = (health[state] ?? 0) + n;
  return { total: sum("total"), messages: sum("messages"), bytes: sum("bytes"), health, missing: [...new Set(parts.flatMap((p) => p.missing ?? []))],
    list: parts.flatMap((p) => p.streams).sort(order(options.sort)).slice(0, options.limit) };
}

const worst = ["offline", "leaderless", "degraded", "healthy"];

const orders = {
  messages: (s) => -Number(s.state.messages), bytes: (s) => -Number(s.state.bytes), newest: (s) => -Date.parse(s.state.last_ts),
  consumers: (s) => -s.state.consumer_count, rate: (s) => -s.rate, health: (s) => worst.indexOf(s.health),
  backup: ({ backup }) => !backup ? 3e15 : (backup.error ? 0 : 1e15) + (backup.unsaved_since ? Date.parse(backup.unsaved_since) : 1e14),
};

function order(sort) {
  const key = orders[sort] ?? (() => 0);
  return (a, b) => key(a) - key(b) || (a.name < b.name ? -1 : a.name > b.name ? 1 : 0);
}

async function pageOf(login, options) {
  if (login.domain) return pageOfAll(login, options);
  const asked = login.system ? everywhere(login, "STREAMZ", options) : askAll(login, "$SYS.REQ.ACCOUNT.PING.STREAMZ", options);
  const { answers, missing } = await asked.catch((error) => {
    if (login.system) throw error;
    return { answers: [] };
  });
  // That there are none may have a reason, which only this request says.
  if (answers.length === 0 || !login.system && !options.name && answers.every((a) => !a.data?.total)) return pageOfAll(login, options);
  // A server of an older release refuses an order that it does not know.
  const refused = answers.filter((a) => !a.data).map((a) => a.server.name);
  return answers.filter((a) => a.data).map((a) => ({ ...a.data, missing: [...missing, ...refused] }));
}

// pageOfAll is a document like /streamz for users who may only ask for the whole list, which they
// get in parts: those behind the first one side by side.
async function pageOfAll(login, { prefix = "", name = "", sort }) {
  const part = (offset) => ask(login, "$JS.API.STREAM.LIST", { offset });
  const parts = [await part(0)];
  const { limit, total } = parts[0];
  const others = limit > 0 ? Math.ceil(total / limit) - 1 : 0;
  parts.push(...await Promise.all(Array.from({ length: Math.max(0, others) }, (_, i) => part((i + 1) * limit))));
  const list = parts.flatMap((p) => p.streams ?? []).filter((s) => s.config.name.startsWith(prefix) && s.config.name.toLowerCase().includes(name.toLowerCase()))
    .map((s) => ({ ...s, name: s.config.name, account: login.account, health: healthOf(s), rate: 0 })).sort(order(sort));
  const sum = (key) => list.reduce((n, s) => n + Number(s.state[key]), 0);
  return { total: list.length, messages: sum("messages"), bytes: sum("bytes"), health: Object.fromEntries(worst.map((h) => [h, list.filter((s) => s.health === h).length])), streams: list };
}

// stream describes one stream. options are those of ask.
export async function stream(session, account, name, options) {
  const login = loginOf(session, account);
  if (login) return { ...await ask(login, `$JS.API.STREAM.INFO.${name}`, undefined, options), account, name };
  const found = await listedStream(session, account, name);
  if (!found) throw new Error("There is no such stream, or you are not logged in to its account.");
  return found;
}

// listedStream is a stream as /streamz has it, or undefined.
export async function listedStream(session, account, name) {
  return (await fromAll(session, "STREAMZ", { acc: account, stream: name })).flatMap((a) => a.data.streams)[0];
}

// subjects lists the subjects of a stream with how many messages each has.
export async function subjects(session, account, name) {
  const info = await ask(loginOf(session, account), `$JS.API.STREAM.INFO.${name}`, { subjects_filter: ">" });
  return Object.entries(info.state.subjects ?? {}).map(([subject, messages]) => ({ subject, messages }));
}
