// Queues: which consumers are queues, and their jobs as the server counts them. weir jobs chooses
// the same consumers (cmd/weir/jobs_queues.go), and a test in the browser compares the two.
import { ask } from "../lib/api.js";
import { inTurns } from "../lib/turns.js";
import { fromEach, loginOf } from "./ask.js";
import { consumers, isForDeadJobs } from "./consumers.js";
import { statusOf } from "./consumerstate.js";
import { declaredName, workers } from "./names.js";
import { streams } from "./streams.js";

// isQueue reports whether a consumer outlasts its clients, and its ack means that a job is done.
const isQueue = ({ config: c, stream_name: stream, name }) => Boolean(c) && !isForDeadJobs(stream, name) &&
  !["none", "flow_control"].includes(c.ack_policy) && !c.direct && !c.sourcing &&
  Boolean(c.durable_name || !c.inactive_threshold);

// queuesOf returns the infos of the queues among the first consumers of a stream.
export async function queuesOf(login, stream) {
  const all = [];
  for (let total = 1; all.length < Math.min(total, mostConsumers);) {
    const page = await ask(login, `$JS.API.CONSUMER.LIST.${stream}`, { offset: all.length });
    if (!page.consumers?.length) break;
    all.push(...page.consumers);
    total = page.total;
  }
  return all.filter(isQueue);
}

// Each stream and each queue takes some requests, so these bound what one account's list covers.
const mostStreams = 1000, mostConsumers = 300;

// queues lists the queues whose names or streams contain a text: { list, refused, isPart }.
// refused names the streams that the user may not ask about, and isPart means that there were too
// many to look at. A row has account, stream, title and its stream's health, and these as far
// as they are known:
//
//   name     its consumer; a row without one has an error, or jobs that no consumer's filter matches
//   status   the consumer as consumers() describes it
//   counts   its jobs by state
//   letters  the subject of its dead letters
//   error    why the counts are lacking
export async function queues(session, text) {
  const logins = session.logins.filter((l) => l === loginOf(session, l.account));
  const parts = await fromEach(logins, (login) => queuesOfAccount(session, login, text));
  const rows = parts.flatMap((p) => p.rows), isRefused = (row) => !row.name && row.error?.status === 403;
  return { list: rows.filter((row) => !isRefused(row)), refused: rows.filter(isRefused).map((row) => row.title), isPart: parts.some((p) => p.isPart) };
}

async function queuesOfAccount(session, login, text) {
  const all = await matchingStreams(session, login, text);
  const candidates = all.list.filter(mayHaveQueues), chosen = firstStreams(candidates);
  const statuses = await statusesOf(session, login, chosen);
  const describe = async (s, info) => ({
    name: info.name, status: statuses.find((c) => c.stream === s.name && c.name === info.name) ?? statusOf(login.account, info),
    letters: info.config.metadata?.["weir.dead_letter"],
    ...await countsOf(login, s.name, info.name).then((counts) => ({ counts }), (error) => ({ error })),
  });
  const rows = await inTurns(chosen, async (s) => {
    const found = await rowsOf(login, s, describe).catch((error) => [{ error }]);
    return found.map((row) => ({ ...row, account: login.account, stream: s.name, title: titleOf(s), health: s.health }));
  });
  return { rows: rows.flat(), isPart: chosen.length < candidates.length || all.isPart };
}

// titleOf is the name that an application has declared for a queue, or else its stream's.
const titleOf = (s) => s.config?.metadata?.["jobs.queue"] || s.name;

// matchingStreams returns { list, isPart }. Servers search only the names of streams, in which a
// declared name is escaped, so the page searches the declared names itself.
async function matchingStreams(session, login, text) {
  const page = (options) => streams(session, { acc: login.account, sort: "consumers", limit: mostStreams, ...options });
  const pages = [await page({ name: text })];
  if (text || pages[0].total > mostStreams) pages.push(await page({ prefix: "QUEUE_" }));
  const matches = (s) => [s.name, titleOf(s)].some((name) => name.toLowerCase().includes(text.toLowerCase()));
  const byName = new Map(pages.flatMap((p) => p.list).filter(matches).map((s) => [s.name, s]));
  return { list: [...byName.values()], isPart: pages.some((p) => p.total > mostStreams) };
}

const isWorkQueue = (s) => s.config?.retention === "workqueue";

const mayHaveUnmatched = (s) => isWorkQueue(s) && s.state.messages > 0;

// A stream without a leader may be listed without its consumers.
const hasStopped = (s) => ["leaderless", "offline"].includes(s.health);

const mayHaveQueues = (s) => !s.name.startsWith("$MQTT_") && (s.state.consumer_count > 0 || mayHaveUnmatched(s) || isWorkQueue(s) && hasStopped(s));

// firstStreams chooses streams with at most mostConsumers in all, and sorts them by title. It
// prefers work queues, and then streams with few consumers.
function firstStreams(list) {
  let room = mostConsumers;
  return list.toSorted((a, b) => isWorkQueue(b) - isWorkQueue(a) || a.state.consumer_count - b.state.consumer_count).filter((s) => {
    const needs = Math.max(1, s.state.consumer_count), fits = needs <= room;
    if (fits) room -= needs;
    return fits;
  }).sort((a, b) => titleOf(a) < titleOf(b) ? -1 : 1);
}

// statusesOf returns the states and rates that the servers report. It is empty for another domain,
// and for a user who may not ask.
async function statusesOf(session, login, list) {
  if (login.domain || list.length === 0) return [];
  const options = { acc: login.account, stream_names: list.map((s) => s.name), sort: "name", limit: mostStreams };
  return consumers(session, options).then((found) => found.list, () => []);
}

async function rowsOf(login, s, describe) {
  if (hasStopped(s)) throw new Error("The stream has no leader.");
  const rows = await inTurns(await queuesOf(login, s.name), (info) => describe(s, info));
  if (!mayHaveUnmatched(s)) return rows;
  try {
    const { abandoned, more_abandoned } = await ask(login, `$JS.API.STREAM.INFO.${s.name}`, { count: true });
    return abandoned > 0 ? [...rows, { counts: { ...noJobs, abandoned, more_abandoned } }] : rows;
  } catch (error) {
    return [...rows, { error }];
  }
}

const noJobs = { waiting: 0, delayed: 0, running: 0, retrying: 0 };

// countsOf asks for the jobs of a queue by state.
export const countsOf = async (login, stream, name) => (await ask(login, `$JS.API.JOB.READ.COUNT.${stream}.${name}`, {})).counts;

// searchedQueues lists the queues that Find looks into: { list, isPart }. These are the declared
// ones, and those of other work queues as far as the user may list them.
export async function searchedQueues(session) {
  const logins = session.logins.filter((l) => l === loginOf(session, l.account));
  const parts = await fromEach(logins, async (login) => {
    const all = await matchingStreams(session, login, ""), candidates = all.list.filter((s) => isWorkQueue(s) && mayHaveQueues(s) && !s.name.startsWith("DEAD_"));
    const chosen = firstStreams(candidates);
    const names = async (s) => declaredName(s.name) ? [workers] : (await queuesOf(login, s.name).catch(() => [])).map((info) => info.name);
    const lists = await inTurns(chosen, async (s) => (await names(s)).map((name) => ({ account: login.account, stream: s.name, name, hasStopped: hasStopped(s) })));
    return { list: lists.flat(), isPart: chosen.length < candidates.length };
  });
  return { list: parts.flatMap((p) => p.list), isPart: parts.some((p) => p.isPart) };
}

// addedRate is how many jobs a second arrive: those that end, and those by which the backlog grows.
// Jobs that are deleted lower it.
export const addedRate = (rates) => Math.max(0, rates.acked + rates.given_up + rates.backlog);
