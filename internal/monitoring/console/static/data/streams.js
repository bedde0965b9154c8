// Streams: the first of an order with their sums, and one of them.
import { ask, askAll, noteMissing } from "../lib/api.js";
import { everywhere, fromAll, fromEach, loginOf, once, systemLogin } from "./ask.js";
import { healthOf } from "./replicas.js";

// streams lists the first streams of an order: { total, messages, list }. options are those of
// /streamz, whose servers filter and sort. A user of the system account sees the streams of all
// accounts, others their own.
export async function streams(session, options = {}) {
  const system = systemLogin(session);
  const logins = session.logins.filter((l) => l === system || (l.domain || !system) && (!options.acc || l.account === options.acc));
  const parts = await fromEach(logins, (l) => pageOf(l, options));
  const { rows, dropped } = once(parts.flatMap((p) => p.streams), (s) => [s.account, s.name], fitness);
  const sum = (key, of) => parts.reduce((n, p) => n + Number(p[key]), 0) - dropped.reduce((n, s) => n + Number(of(s)), 0);
  return { total: sum("total", () => 1), messages: sum("messages", (s) => s.state.messages), list: rows.sort(order(options.sort)).slice(0, options.limit) };
}

const worst = ["offline", "leaderless", "degraded", "healthy"];

const fitness = (s) => worst.indexOf(s.health);

const orders = {
  messages: (s) => -Number(s.state.messages), bytes: (s) => -Number(s.state.bytes), newest: (s) => -Date.parse(s.state.last_ts),
  consumers: (s) => -s.state.consumer_count, rate: (s) => -s.rate, health: fitness,
  backup: ({ backup }) => !backup ? 3e15 : (backup.error ? 0 : 1e15) + (backup.unsaved_since ? Date.parse(backup.unsaved_since) : 1e14),
};

function order(sort) {
  const key = orders[sort] ?? (() => 0);
  return (a, b) => key(a) - key(b) || (a.name < b.name ? -1 : a.name > b.name ? 1 : 0);
}

async function pageOf(login, options) {
  if (login.domain) return pageOfAll(login, options);
  const asked = login.system ? everywhere(login, "STREAMZ", options) : askAll(login, "$SYS.REQ.ACCOUNT.PING.STREAMZ", options);
  const answers = await asked.catch((error) => {
    if (login.system) throw error;
    return [];
  });
  // That there are none may have a reason, which only this request says.
  const isEmpty = answers.length === 0 || !options.name && answers.every((a) => a.data.total === 0);
  if (isEmpty && !login.system && login.missing.size === 0) return pageOfAll(login, options);
  return answers.map((a) => a.data);
}

// pageOfAll is a document like /streamz for users who may only ask for the whole list, which they
// get in parts: those behind the first one side by side.
async function pageOfAll(login, { prefix = "", name = "", sort }) {
  const part = (offset) => ask(login, "$JS.API.STREAM.LIST", { offset });
  const parts = [await part(0)];
  const { limit, total } = parts[0];
  const others = limit > 0 ? Math.ceil(total / limit) - 1 : 0;
  parts.push(...await Promise.all(Array.from({ length: Math.max(0, others) }, (_, i) => part((i + 1) * limit))));
  noteMissing(login, parts.flatMap((p) => p.missing ?? []).map((stream) => `stream ${stream}`));
  const list = parts.flatMap((p) => p.streams ?? []).filter((s) => s.config.name.startsWith(prefix) && s.config.name.toLowerCase().includes(name.toLowerCase()))
    .map((s) => ({ ...s, name: s.config.name, account: login.account, health: healthOf(s), rate: 0 })).sort(order(sort));
  return { total: list.length, messages: list.reduce((n, s) => n + Number(s.state.messages), 0), streams: list };
}

// stream describes one stream. options are those of ask.
export async function stream(session, account, name, options) {
  const login = loginOf(session, account);
  if (login) return { ...await ask(login, `$JS.API.STREAM.INFO.${name}`, undefined, options), account, name };
  const found = await listedStream(session, account, name);
  if (!found) throw Object.assign(new Error("No server that has answered has this stream, or you are not logged in to its account."), { isGone: true });
  return found;
}

// listedStream is a stream as /streamz has it, or undefined.
export async function listedStream(session, account, name) {
  return (await fromAll(session, "STREAMZ", { acc: account, stream: name })).flatMap((a) => a.data.streams).sort((a, b) => fitness(b) - fitness(a))[0];
}

// subjects lists the subjects of a stream with how many messages each has.
export async function subjects(session, account, name) {
  const info = await ask(loginOf(session, account), `$JS.API.STREAM.INFO.${name}`, { subjects_filter: ">" });
  return Object.entries(info.state.subjects ?? {}).map(([subject, messages]) => ({ subject, messages }));
}
