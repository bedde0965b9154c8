// What the states of a consumer mean, for people.
import { count, due, duration, nanoseconds, plural, rate, time, visible } from "../lib/text.js";
import { declaredName } from "./names.js";
import { otherProblemsOf, labelOf, levelOf } from "./problems.js";

// stateNames has the word for each state, and the colour that it usually has.
export const stateNames = {
  losing: { name: "loses messages", level: "bad" },
  late: { name: "late", level: "bad" },
  acks_full: { name: "stalled: ack limit", level: "bad" },
  redelivering: { name: "stalled: redelivering", level: "bad" },
  letters_waiting: { name: "cannot store dead letters", level: "bad" },
  giving_up: { name: "gives up messages", level: "bad" },
  keys_blocked: { name: "keys blocked", level: "bad" },
  falling_behind: { name: "falls behind", level: "warn" },
  no_client: { name: "no clients", level: "warn" },
  no_leader: { name: "no leader", level: "bad" },
  paused: { name: "paused", level: "idle" },
  active: { name: "running", level: "ok" },
  caught_up: { name: "up to date", level: "ok" },
};

export const stalled = ["acks_full", "redelivering", "no_client"];

const clientsOf = (c) => declaredName(c.stream, c.name) ? "workers" : "clients";

// isPaused holds whatever the state is, which is "late" for a paused consumer, too.
export const isPaused = (c) => Date.parse(c.pause_until) > Date.now();

// endless is the end of a pause that only a request ends.
export const endless = "2200-01-01T00:00:00Z";
const isEndless = (until) => Date.parse(until) >= Date.parse(endless);
export const untilWhen = (until) => isEndless(until) ? "until it is resumed" : `until ${time(until)}`;

export const awaitsClient = (c) => c.state === "active" && Boolean(c.awaits_client);

// stateOf is the name of a consumer's state, with how long or until when.
export function stateOf(c) {
  if (c.problem && stateNames[c.state]?.level === "ok") return c.problem.kind === "messages_given_up" ? stateNames.giving_up.name : labelOf(c.problem);
  if (hasOtherProblem(c)) return labelOf(otherProblemsOf(c)[0]);
  if (c.state === "no_client") return `no ${clientsOf(c)} for ${duration(Date.now() - Date.parse(c.last_used))}`;
  if (c.state === "paused") return isEndless(c.pause_until) ? "paused" : `paused, ends ${due(c.pause_until)}`;
  if (awaitsClient(c)) return `waits for ${clientsOf(c)}`;
  if (c.state === "active" && keepsToRate(c)) return "keeps to its rate";
  if (hasOnlyRetries(c)) return waitsForRetries.name;
  return stateNames[c.state]?.name ?? c.state.replaceAll("_", " ");
}

// levelOfState is the colour of a consumer's state, which is that of its problem. Having no leader
// is the stream's problem, and servers of other domains describe none.
export function levelOfState(c) {
  if (c.problem) return levelOf(c.problem);
  if (hasOtherProblem(c)) return levelOf(otherProblemsOf(c)[0]);
  if (hasOnlyRetries(c) || awaitsClient(c)) return "idle";
  const usual = stateNames[c.state]?.level;
  return usual === "ok" || c.state === "no_leader" || c.elsewhere ? usual : "idle";
}

// waitsForRetries is no problem, because the wait is planned. It is not green either, because the
// messages that are left have failed.
export const waitsForRetries = { name: "waits for retries", level: "idle" };

const hasOnlyRetries = (c) => c.state === "active" && c.jobs?.held_back === "retries";

const hasOtherProblem = (c) => stateNames[c.state]?.level === "ok" && otherProblemsOf(c).length > 0;

// allBusy explains messages that wait while clients have others, and no client asks for more.
function allBusy(c, running) {
  const waiting = Number(c.num_pending) + (c.num_due ?? 0);
  if (waiting === 0 || running <= 0 || c.num_waiting > 0 || c.push_bound) return undefined;
  return `All clients are busy. They have ${plural(running, "message")}, and ${plural(waiting, "more waits", "more wait")} until one of them asks.`;
}

const keepsToRate = (c) => ["rate", "tenant_rate"].includes(c.jobs?.held_back);

// numRetries is how many messages wait for their retries and do not count as ack pending.
export const numRetries = ({ jobs }) => (jobs?.retries?.waiting ?? 0) - (jobs?.retries?.over_limit ?? 0) - numDueRetries({ jobs });

// numDueRetries is how many messages count as ack pending, but not for max_ack_pending.
const numDueRetries = ({ jobs }) => Math.max((jobs?.retries?.due ?? 0) - (jobs?.retries?.over_limit ?? 0), 0);

// heldBack says in a sentence what keeps a consumer with options for jobs from delivering its next
// message. Only users of its account know its metadata.
export function heldBack({ jobs, max_ack_pending: limit }, metadata = {}) {
  const option = (key) => metadata[key] ? `${key}: ${visible(metadata[key])}` : key;
  const retries = jobs?.retries;
  switch (jobs?.held_back) {
    case "rate":
      return `The consumer keeps to its rate (${option("weir.rate")}). More clients do not make it faster.`;
    case "tenant_rate":
      return `Each tenant with a backlog keeps to its rate (${option("weir.tenant_rate")}). More clients do not make it faster.`;
    case "tenant_in_flight":
      return `Each tenant with a backlog has as many running messages as it may (${option("weir.tenant_in_flight")}).`;
    case "worker_in_flight":
      return `All clients are busy. Each client that asks has as many running messages as it may (${option("weir.worker_in_flight")}).`;
    case "max_ack_pending":
      return `The consumer has as many running messages as it may (max_ack_pending: ${count(limit)}).`;
    case "retries":
      return `Only retries are left to deliver.${retries?.next ? ` The next one is due ${due(retries.next)}.` : ""}`;
    case "too_many_retries":
      return "So many messages wait for retries that they fill max_ack_pending. The consumer delivers no new messages.";
    case "too_many_tenants":
      return "The consumer has no room for more tenants. Messages of further tenants wait in the order of the stream.";
    case "reading":
      return "The consumer reads its backlog to find the tenants and priorities.";
  }
  return undefined;
}

// statusOf judges a consumer by what its stream's account may know of it, as the servers do of
// their own. How often a message was delivered is not in that.
export function statusOf(account, info) {
  const { config, delivered, ack_floor: acked } = info;
  const now = Date.parse(info.ts ?? new Date()), used = Math.max(...[info.created, delivered.last_active, acked.last_active].filter(Boolean).map(Date.parse));
  const status = {
    account, stream: info.stream_name, name: info.name, num_pending: info.num_pending, num_ack_pending: info.num_ack_pending, num_redelivered: info.num_redelivered,
    num_waiting: info.num_waiting, push_bound: info.push_bound, max_ack_pending: config.max_ack_pending, pause_until: config.pause_until, last_used: new Date(used).toISOString(),
    elsewhere: true, num_held: info.num_held, order: info.order, jobs: info.jobs,
  };
  const unattended = !info.num_waiting && !info.push_bound && now - used >= 60000;
  status.num_due = config.ack_wait && now - used >= Number(config.ack_wait) / 1e6 ? info.num_ack_pending : 0;
  if (Date.parse(info.jobs?.retries?.next) <= now) status.num_due = Math.max(status.num_due, info.jobs.retries.due ?? 1);
  status.state = info.paused ? "paused" : unattended && status.num_due > 0 ? "no_client"
    : config.max_ack_pending > 0 && info.num_ack_pending - numDueRetries(info) >= config.max_ack_pending ? "acks_full"
      : info.num_pending > 0 && unattended ? "no_client"
        : info.num_pending > 0 || info.num_ack_pending + numRetries(info) > 0 ? "active" : "caught_up";
  status.awaits_client = info.num_pending > 0 && !info.num_waiting && !info.push_bound && !delivered.last_active && !info.num_ack_pending;
  return status;
}

// why says in a sentence why a consumer is in its state. Servers of other domains and of older
// releases describe no problem.
export function why(c, metadata, running = c.num_ack_pending - (c.num_due ?? 0)) {
  if (c.problem) return visible(c.problem.cause);
  const isOfQueue = Boolean(declaredName(c.stream, c.name));
  switch (c.state) {
    case "no_leader":
      return "Its stream has no leader, so it delivers nothing. Start the servers that have the stream's replicas.";
    case "no_client":
      return [c.num_due > 0 && `${plural(c.num_due, "message")} will be delivered again.`, c.num_pending > 0 && `${plural(c.num_pending, "message is", "messages are")} waiting.`,
        `No client has requested messages since ${time(c.last_used)}.`, c.num_due > 0 && c.most_delivered?.deliveries >= 5 && delivered(c)].filter(Boolean).join(" ");
    case "acks_full":
      return `${plural(c.num_ack_pending, "message is", "messages are")} unacknowledged, which is the limit (max_ack_pending). The consumer delivers no more until clients acknowledge some.`;
    case "redelivering":
      return delivered(c);
    case "paused":
      return `The ${isOfQueue ? "queue" : "consumer"} delivers nothing ${untilWhen(c.pause_until)}.`;
    case "active":
      if (awaitsClient(c)) return `${isOfQueue ? "Jobs" : "Messages"} are waiting, and no ${clientsOf(c)} have asked for them lately.`;
      return heldBack(c, metadata) ?? allBusy(c, running) ?? (c.max_wait ? `No message has waited longer than the ${nanoseconds(c.max_wait)} that it may (weir.max_wait).` : isOfQueue ? "Workers are running jobs." : "Clients are processing messages.");
  }
  if (isOfQueue) return "No job is due.";
  return c.lost ? "No messages are left to process." : "Clients have acknowledged all messages.";
}

const delivered = ({ most_delivered: m }) => `Message ${count(m.seq)} was delivered ${plural(m.deliveries, "time")} and never acknowledged.`;

// outlook answers whether a consumer will catch up: { answer, level }. The answer has the colour of
// the consumer's state if it agrees with that state, and none otherwise.
export function outlook(c) {
  const level = levelOfState(c);
  const good = (answer) => ({ answer, level: level === "ok" ? level : "idle" }), poor = (answer) => ({ answer, level: level === "ok" ? "idle" : level });
  const open = (answer) => ({ answer, level: "idle" });
  const { num_pending: pending, num_ack_pending: unacked, rates, catch_up: needs, oldest_age: age = 0, state } = c;
  if (state === "losing") return poor("Not without losses");
  if (state === "giving_up") return poor("Only by giving up messages");
  if (Number(pending) + unacked + numRetries(c) === 0) return good("It is up to date");
  if (obstacles[state]) return poor(obstacles[state]);
  if (awaitsClient(c)) return open(obstacles.no_client);
  if (hasOnlyRetries(c)) return open("When its retries succeed");
  if (!rates) return open("Not measured yet");
  const work = rates.acked + rates.given_up;
  if (work > 0 && Number(age) < keepsUpAge) return good("It keeps up");
  if (needs) return good(`Yes, in about ${nanoseconds(needs)}`);
  if (work === 0 && keepsToRate(c)) return open("At the pace of its rate"); // a slow rate has minutes without acks
  if (work === 0) return c.problem ? poor("No: it finishes no messages") : open("Not known before its next ack");
  if (rates.backlog <= work / 20) return open("Its backlog is steady");
  return poor(`${c.problem ? "No:" : "For now"} its backlog grows by ${rate(rates.backlog)}`);
}

const obstacles = {
  paused: "Not while it is paused", no_client: "Not without clients", no_leader: "Not without a leader",
  keys_blocked: "Not while keys are blocked", letters_waiting: "Not before its dead letters are stored",
};

// keepsUpAge is the age, in nanoseconds, below which unprocessed messages are no backlog.
const keepsUpAge = 5e9;
