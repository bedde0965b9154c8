// What is wrong. The servers decide that, and rank it: see the package problems.
import { ask, monitoring } from "../lib/api.js";
import { visible } from "../lib/text.js";
import { systemLogin } from "./ask.js";
import { declaredName, pageOfConsumer, workers } from "./names.js";

// problems is the document of /statusz. Users of accounts get the problems of the servers and of
// their accounts.
export async function problems(session) {
  const accounts = systemLogin(session) ? [] : session.logins.map((l) => ["acc", l.account]);
  return withQuotes(session, await monitoring(`statusz?${new URLSearchParams(accounts)}`));
}

// hidesQuote reports whether a problem or a group lacks the text of a client; see HiddenQuote.
const hidesQuote = ({ cause }) => cause?.includes("(shown after a login)");

// withQuotes adds the texts that the monitoring port hides, as far as the logins may read them.
async function withQuotes(session, status) {
  if (!status.groups.some((g) => g.problems.some(hidesQuote))) return status;
  const system = systemLogin(session), keyOf = (p) => JSON.stringify([p.kind, p.account, p.stream, p.consumer]);
  const asked = system ? [monitoring("varz").then((v) => ask(system, `$SYS.REQ.SERVER.${v.server_id}.STATUSZ`))]
    : session.logins.map((l) => ask(l, "$SYS.REQ.ACCOUNT.PING.STATUSZ"));
  // A user who may not ask sees the problems without the texts.
  const answers = (await Promise.allSettled(asked)).filter((a) => a.status === "fulfilled");
  const causes = new Map(answers.flatMap((a) => a.value.data.groups).flatMap((g) => g.problems).map((p) => [keyOf(p), p.cause]));
  for (const g of status.groups) {
    for (const p of g.problems.filter(hidesQuote)) p.cause = causes.get(keyOf(p)) ?? p.cause;
    if (hidesQuote(g)) g.cause = g.problems[0].cause;
  }
  return status;
}

// mostClusters bounds how many other clusters and leaf nodes are asked.
const mostClusters = 10;

// withOtherClusters adds the problems of the clusters and leaf nodes that share the system account.
// A server reports only on its own cluster.
export async function withOtherClusters(session, own, { list, offline }) {
  const others = [...new Map(list.filter((s) => !own.servers.includes(s.name) && (!session.cluster || s.varz.cluster?.name !== session.cluster))
    .map((s) => [s.varz.cluster?.name || s.id, s])).values()];
  const answers = await Promise.all(others.slice(0, mostClusters).map((s) => ask(systemLogin(session), `$SYS.REQ.SERVER.${s.id}.STATUSZ`).then((a) => a.data, () => undefined)));
  const all = [own, ...answers.filter(Boolean)];
  // Clusters that share JetStream all report a missing server of it.
  const groups = [...new Map(all.flatMap((s) => s.groups).map((g) => [JSON.stringify([g.title, g.problems.map((p) => [p.account, p.stream, p.consumer])]), g])).values()].sort((a, b) => a.rank - b.rank);
  const named = new Set(groups.flatMap((g) => g.problems.map((p) => p.server)));
  const silent = [...others.filter((_, i) => !answers[i]), ...offline.filter((s) => !named.has(s.name) && !own.servers.includes(s.name))].map((s) => visible(s.name));
  const unknown = [...new Set(all.flatMap((s) => s.unknown ?? []))];
  if (silent.length > 0) unknown.push(`Problems on ${silent.slice(0, 3).join(", ")}${silent.length > 3 ? " and others" : ""} are not known.`);
  return { ...own, servers: all.flatMap((s) => s.servers), groups, unknown, notes: [...new Set(all.flatMap((s) => s.notes ?? []))] };
}

let latest = [];

// remember keeps the problems for the rows of all lists.
export function remember({ groups }) {
  // An offline server is as grave as its group, which knows what has stopped with the server.
  latest = groups.flatMap((g) => g.kind === "server_offline" ? g.problems.map((p) => ({ ...p, severity: g.severity })) : g.problems);
}

// These list the problems of an account, a server, a stream and its consumers, the gravest first.
export const problemsOfAccount = (name) => latest.filter((p) => p.account === name);
export const problemsOfServer = (name) => latest.filter((p) => p.server === name);
export const problemsOfStream = (account, name) => latest.filter((p) => p.account === account && p.stream === name && !p.consumer);
export const problemsOfConsumers = (account, name) => latest.filter((p) => p.account === account && p.stream === name && p.consumer);

// otherProblemsOf lists the problems of a consumer beside the one in its own status. Those that
// its state may hide count only while that has a problem, because the list may be older.
export const otherProblemsOf = (c) => problemsOfConsumers(c.account, c.stream)
  .filter((p) => p.consumer === c.name && (ofOthers.includes(p.kind) || (c.problem && mayBeHidden.includes(p.kind) && p.kind !== c.problem.kind)));

const ofOthers = ["configured_differs", "messages_abandoned"], mayBeHidden = ["consumer_unused", "new_letters"];

export const levelOf = (problem) => problem.severity === "critical" ? "bad" : "warn";

// wasReplaced reports whether a server is offline, and has neither a replica nor a vote any more.
export const wasReplaced = (name) => problemsOfServer(name).some((p) => p.kind === "server_replaced");

// levelOfOffline is the colour of a server that is offline, and of its replicas.
export const levelOfOffline = (name) => levelOf(problemsOfServer(name).find((p) => p.kind === "server_offline") ?? {});

// labels are the kinds of problems of servers and streams in a word or two, for a table.
const labels = {
  stream_lost: "data lost", data_missing: "messages missing", server_silent: "does not answer", jetstream_waits: "JetStream waits", disk_stalled: "disk does not respond",
  server_failed: "failed", disk_full: "disk full", replica_failed: "replica failed", account_full: "refuses messages", publishes_refused: "refuses messages",
  origin_lost: "origin lost", route_failed: "route fails", link_down: "link down", clock_wrong: "wrong clock", server_removed: "removed",
  backups_fail: "backups fail", storage_low: "little storage", stream_nearly_full: "at its limit", takeover_runs: "takes over", draining: "stopping",
  server_offline: "offline", stream_offline: "offline", stream_leaderless: "no leader", copy_kept: "keeps old replicas", disk_slow: "slow disk",
  messages_dropped: "drops messages", clients_refused: "refuses clients", logins_refused: "refuses logins", slow_clients: "drops slow clients",
  schedules_lost: "lost schedules", origin_gap: "missed messages", server_too_old: "too old",
  copy_stalled: "replica does not catch up", no_volume: "no volume", limits_too_high: "limits too high",
  move_blocked: "replicas cannot move",
  configured_missing: "missing", configured_differs: "differs from the file", takeover_skipped: "no takeover",
  children_dead: "parents wait for dead children", children_gone: "parents can never run",
  new_letters: "new dead letters", messages_fail: "messages fail or are put off",
};

export function labelOf({ kind, severity }) {
  if (kind === "certificate") return severity === "critical" ? "certificate not valid" : "certificate expires";
  return labels[kind] ?? kind.replaceAll("_", " ");
}

// pageOf is the parts of the address that says more about a problem.
export function pageOf({ kind, server, account, stream, consumer }) {
  const isOfMirror = kind === "messages_lost" && /^JS_(MIRROR|SRC)_/.test(consumer); // no list has such a consumer
  if (consumer && !isOfMirror) return pageOfConsumer({ account, stream, name: consumer });
  if (kind.startsWith("children") && declaredName(stream)) return ["queues", account, stream, workers, { tab: "waiting_for_children" }];
  if (kind.startsWith("backups")) return ["backups"];
  if (stream) return ["streams", account, stream];
  if (account) return ["accounts", account];
  return server ? ["servers", server] : ["servers"];
}

// listOf is the parts of the address that lists the things of a group.
export function listOf({ count, problems: all }) {
  const [first] = all;
  if (count === 1) return pageOf(first);
  if (first.kind.startsWith("configured")) return pageOf(first); // no list chooses these
  return all.some((p) => pageOf(p)[0] === "consumers") ? ["consumers", { state: "stuck" }] : pageOf(first).slice(0, 1);
}

// troublesByPage counts the things with problems for each page of the menu: { number, level }. A
// thing with several problems counts once.
export function troublesByPage(groups) {
  const pages = {}, counted = new Set();
  for (const g of groups) {
    for (const p of g.problems) {
      const [page] = pageOf(p), thing = JSON.stringify(page === "servers" ? p.server : [page, p.account, p.stream, p.consumer]);
      pages[page] ??= { number: 0, level: "warn" };
      if (thing && !counted.has(thing)) pages[page].number++;
      if (g.severity === "critical") pages[page].level = "bad";
      counted.add(thing);
    }
    pages[pageOf(g.problems[0])[0]].number += g.count - g.problems.length;
  }
  return pages;
}
