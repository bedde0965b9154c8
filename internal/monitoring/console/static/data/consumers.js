// Consumers: the first of an order with the number of each state, and one of them.
import { ask } from "../lib/api.js";
import { fromAll, loginOf, once } from "./ask.js";
import { statusOf, stalled } from "./consumerstate.js";

// consumers lists the first consumers of an order with the number of each state. Each server gives
// the first of its own.
export async function consumers(session, options) {
  const elsewhere = options.stream && loginOf(session, options.acc);
  if (elsewhere?.domain) return consumersElsewhere(elsewhere, options);
  const answers = (await fromAll(session, "CONSUMERZ", options)).map((a) => a.data);
  const states = {};
  for (const a of answers) {
    for (const [state, n] of Object.entries(a.states)) states[state] = (states[state] ?? 0) + n;
  }
  const key = consumerOrders[options.sort ?? "lag"];
  const listed = answers.flatMap((a) => (a.consumers ?? []).map((c) => ({ ...c, surveyed: Date.parse(a.now) })));
  const { rows, dropped } = once(listed, (c) => [c.account, c.stream, c.name], (c) => c.state === "no_leader" ? 0 : c.surveyed);
  for (const c of dropped) states[c.state]--;
  const list = rows.sort((a, b) => key(a) < key(b) ? -1 : key(a) > key(b) ? 1 : 0);
  return { states, total: answers.reduce((n, a) => n + a.total, 0) - dropped.length, list: list.slice(0, options.limit), streams: answers.flatMap((a) => a.streams ?? []) };
}

// mostElsewhere bounds how many consumers of a stream in another domain are looked at.
const mostElsewhere = 2000;

// consumersElsewhere is consumers for a stream in another domain, whose servers can only be asked
// what any client may ask.
async function consumersElsewhere(login, { stream, name = "", state, sort = "lag", limit }) {
  const all = [];
  let known;
  do {
    const page = await ask(login, `$JS.API.CONSUMER.LIST.${stream}`, { offset: all.length });
    known = page.total;
    if (!page.consumers?.length) break;
    all.push(...page.consumers.map((info) => statusOf(login.account, info)));
  } while (all.length < Math.min(known, mostElsewhere));
  const named = all.filter((c) => c.name.toLowerCase().includes(name.toLowerCase()));
  const states = {};
  for (const c of named) states[c.state] = (states[c.state] ?? 0) + 1;
  const suits = named.filter((c) => !state || c.state === state || state === "stuck" && stalled.includes(c.state));
  const key = consumerOrders[sort];
  suits.sort((a, b) => key(a) < key(b) ? -1 : key(a) > key(b) ? 1 : 0);
  return { states, total: suits.length + Math.max(0, known - all.length), list: suits.slice(0, limit), streams: [] };
}

const consumerOrders = {
  lag: (c) => -Number(c.num_pending), age: (c) => -Number(c.oldest_age ?? 0), ack_pending: (c) => -c.num_ack_pending, idle: (c) => Date.parse(c.last_used), name: (c) => c.name,
  lost: (c) => -Number(c.lost?.total ?? 0),
};

// consumer is one consumer: { status, info }. Only users of its account may have info.
export async function consumer(session, account, stream, name) {
  const login = loginOf(session, account);
  if (login?.domain || (login && isForDeadJobs(stream, name))) {
    const info = await ask(login, `$JS.API.CONSUMER.INFO.${stream}.${name}`);
    return { status: statusOf(account, info), info };
  }
  const [{ list }, info] = await Promise.all([
    consumers(session, { acc: account, stream, name, sort: "name", limit: 1000 }),
    login && ask(login, `$JS.API.CONSUMER.INFO.${stream}.${name}`),
  ]);
  const status = list.find((c) => c.name === name);
  if (!status) {
    const error = new Error("No server that has answered runs this consumer. It may have been deleted, or a majority of the replicas of its stream may be offline.");
    throw Object.assign(error, { isGone: !info });
  }
  return { status, info };
}

// isForDeadJobs reports whether a consumer carries the handlers for the dead jobs of another queue.
// No server reports a state for it.
export const isForDeadJobs = (stream, name) => name === "dead-handlers" && stream.startsWith("DEAD_");
