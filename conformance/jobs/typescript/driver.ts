// Calls the TypeScript library for the cases of the folder above, as ../driver does with Go's.
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@nats-io/transport-node";
import * as weir from "weir-jobs";
import { connect as connectForJobs } from "weir-jobs/node";
import { byName, handle, isScript, releasing, say, type Script } from "./handler.js";

interface Command
  extends
    Omit<weir.AddOptions, "at" | "children">,
    Omit<weir.RepeatOptions, "start" | "end">,
    Omit<weir.WorkOptions, "onDead">,
    weir.ListOptions,
    weir.ClearOptions {
  id: number;
  call: string;
  /** Is passed in place of the options, whatever it is. */
  options?: object;
  kind: string;
  name: string;
  data?: Script;
  oddData?: string;
  kinds: string[];
  queue?: weir.QueueConfig;
  settings?: weir.Settings;
  at?: number;
  ref: string;
  state: "dead";
  items: Command[];
  count: number;
  stopTimeout?: number;
  stopOptions?: object;
  hooked?: boolean;
  on?: string;
  children?: Command[];
  onDead?: { failures?: number; sleep?: number };
  backoff: weir.BackoffOptions;
}

type Jobs = Record<string, Script>;
type Queue = weir.Queue<Jobs>;

const login = {
  servers: process.env.NATS_URL?.split(","),
  user: process.env.NATS_USER,
  pass: "secret",
  noRandomize: true,
  inboxPrefix: "own",
};
// The client rewrites this option, which a second attempt must not see.
const byPort = login.servers?.length === 1 && {
  servers: undefined,
  port: Number(new URL(login.servers[0]).port),
};
const pings = process.env.PINGS ? { pingInterval: 5000, timeout: 2000 } : {};
const connecting = process.env.CONNECT
  ? connectForJobs({ ...login, ...byPort, reconnectTimeWait: 10, reconnectJitter: 0 })
  : connect({ ...login, ...pings, maxReconnectAttempts: -1, reconnectTimeWait: 100 });
const nc = await connecting.catch((error: Error) => {
  say({ type: "unconnected", error: error.message });
  process.exit(1);
});
let reconnects = 0;
void (async () => {
  for await (const { type } of nc.status()) if (type === "reconnect") reconnects++;
})();
const stopping = new AbortController();
const stopped = once(stopping.signal, "abort");
let named: Queue | undefined;
let worker: weir.Worker | undefined;

/** Returns the named queue that was last declared or opened, or else an operator's. */
function queueOf(c: Command): Queue {
  let queue = byName.get(c.on) ?? named ?? new weir.Queue<Jobs>(nc, c.queue);
  for (const name of c.hooked ? ["outer", "inner"] : []) {
    queue = queue.withAddHook((job, next) => {
      job.headers.hooks = `${job.headers.hooks ?? ""}${name}/${job.tenant}/${job.kind};`;
      return next();
    });
  }
  return queue;
}

/** Returns the options of a call: those fields of its command that have one of the names. */
function optionsOf(c: Command, names: string): object {
  const own = Object.entries(c).filter(([name]) => names.split(" ").includes(name));
  const convert = ([name, value]: [string, unknown]) => {
    if (["at", "until", "start", "end"].includes(name) && value) value = new Date(value as number);
    return [name, name === "children" ? c.children?.map(childOf) : value] as const;
  };
  return c.options ?? Object.fromEntries(own.map(convert));
}

const common = "tenant priority attempts headers group";
const addOptions = (c: Command) =>
  optionsOf(c, `${common} key idempotencyKey delay at track replace children optional`);
const childOf = (c: Command): weir.Child => queueOf(c).child(c.kind, dataOf(c), addOptions(c));

/** The data that a command cannot carry. */
const oddData: Record<string, unknown> = {
  Map: { list: [new Map([[1, 2]])] },
  Set: new Set([1]),
  ArrayBuffer: { file: new ArrayBuffer(4) },
  Uint8Array: { file: new Uint8Array(4) },
  Error: { error: new Error("lost") },
  Infinity: { sum: Infinity },
  undefined: [undefined],
  none: undefined,
};
const dataOf = (c: Command) => (c.oddData ? oddData[c.oddData] : (c.data ?? null)) as Script;

async function work(queue: Queue, c: Command) {
  const handlers = Object.fromEntries(c.kinds.map((kind) => [kind, handle]));
  const limits = [...c.kinds, ...Object.keys(c.byKind ?? {})].map(
    (kind) => [kind, { check: isScript, ...c.byKind?.[kind] }] as const,
  );
  const onError = (error: Error, job?: weir.Job) => {
    const { tenant, seq, attempt } = job ?? {};
    const data = typeof job?.data === "string" ? job.data : JSON.stringify(job?.data);
    say({ type: "error", error: error.message, tenant, seq, attempt, data });
  };
  const hook = async ({ headers }: weir.RunningJob, next: () => Promise<void>) => {
    let value = false;
    try {
      await next();
      value = true;
    } finally {
      say({ type: "hooked", headers, value });
    }
  };
  let calls = 0;
  const onDead = async (job: weir.DeadJob<Jobs>) => {
    say({ type: "dead", ref: job.ref, seq: job.seq, value: job });
    await sleep(c.onDead?.sleep ?? 0);
    if (++calls <= (c.onDead?.failures ?? 0)) throw new Error("the database is down");
    say({ type: "handled", ref: job.ref, seq: job.seq });
  };
  const byKind = Object.fromEntries(limits);
  const own = optionsOf(c, "concurrency timeout prefetch cancellable");
  const options = { ...own, onError, byKind, hook: c.hooked ? hook : undefined };
  const started = await queue.work(handlers, { ...options, onDead: c.onDead && onDead });
  worker = started;
  await Promise.race([stopped, nc.closed()]);
  return started.stop(c.stopOptions ?? { stopTimeout: c.stopTimeout });
}

async function call(c: Command): Promise<unknown> {
  const queue = queueOf(c);
  switch (c.call) {
    case "declare":
      named = await weir.Queue.declare<Jobs>(nc, c.name, c.settings ?? {});
      return void byName.set(c.name, named);
    case "open":
      named = await weir.Queue.open<Jobs>(nc, c.name, c.options);
      return void byName.set(c.name, named);
    case "add":
      return queue.add(c.kind, dataOf(c), addOptions(c));
    case "repeat":
      return queue.repeat(
        c.name,
        c.kind,
        dataOf(c),
        optionsOf(c, `${common} every cron zone skipUnfinished start end atOnce`),
      );
    case "remove":
      return { removed: await queue.removeRepeat(c.name, optionsOf(c, "tenant")) };
    case "removeDelayed":
      return { removed: await queue.removeDelayed(c.kind, c.key ?? "", optionsOf(c, "tenant")) };
    case "ref":
      return { ref: queue.ref(c.kind, optionsOf(c, "tenant key idempotencyKey")) };
    case "subject":
      return { subject: queue.subject(c.kind, c.tenant) };
    case "work":
      return work(queue, c);
    case "setConcurrency":
      return worker?.setConcurrency(c.concurrency ?? 0);
    case "stop":
      return stopping.abort();
    case "release":
      return releasing.abort();
    case "reconnect":
      return nc.reconnect();
    case "close":
      return nc.close();
  }
  return { value: (await callForValue(queue, c)) ?? null };
}

async function callForValue(queue: Queue, c: Command): Promise<unknown> {
  switch (c.call) {
    case "addMany": {
      const items = c.items.map((item) => ({ data: dataOf(item), options: addOptions(item) }));
      return eventsOf(await queue.addMany(c.kind, items));
    }
    case "burst": {
      const adds = Array.from({ length: c.count }, () => queue.add(c.kind, {}));
      return (await Promise.allSettled(adds)).filter((o) => o.status === "rejected").length;
    }
    case "wait":
      return queue.wait(
        c.ref,
        c.options ?? { signal: c.timeout ? AbortSignal.timeout(c.timeout) : undefined },
      );
    case "waitMany": {
      const waits = Array.from({ length: c.count }, () => queue.wait<string>(c.ref));
      return (await Promise.all(waits)).reduce((sum, output) => sum + output.length, 0);
    }
    case "reconnects":
      return reconnects;
    case "removeJob":
      return queue.remove(c.ref);
    case "get":
    case "cancel":
    case "retry":
      return queue[c.call](c.ref);
    case "list":
      return queue.list(c.state, optionsOf(c, "tenant kind limit from newestFirst"));
    case "retryAll":
      return queue.retryAll(c.state);
    case "clear":
    case "clearDead":
      return queue[c.call](optionsOf(c, "tenant allTenants repeats states"));
    case "count":
      return queue.count(optionsOf(c, "tenant"));
    case "pause":
      return queue.pause(optionsOf(c, "until"));
    case "backoff":
      return weir.backoff(c.backoff);
    case "repeats":
    case "resume":
      return queue[c.call]();
  }
  throw new Error(`no such call: ${c.call}`);
}

const eventsOf = (outcomes: PromiseSettledResult<weir.Added>[]) =>
  outcomes.map((o) => (o.status === "fulfilled" ? o.value : { error: `${o.reason}` }));

/** Returns the class of an error that a program can tell apart. */
function classOf(error: Error): string | undefined {
  if (error instanceof weir.JobFailedError) return "failed";
  if (error instanceof weir.JobCancelledError) return "cancelled";
  if (error instanceof weir.NoJobError) return "no job";
  if (error instanceof weir.JobRunningError) return "running";
  return error.name === "TimeoutError" ? "timeout" : undefined;
}

for await (const line of createInterface(process.stdin)) {
  const c = JSON.parse(line, (_, value: unknown) => (value === "NaN" ? NaN : value)) as Command;
  call(c).then(
    (results) => say({ type: "answer", id: c.id, ...(results ?? {}) }),
    (error: Error) =>
      say({
        type: "answer",
        id: c.id,
        error: error.message,
        unknown: error instanceof weir.UnknownOutcomeError,
        class: classOf(error),
        value: error instanceof weir.AddManyError ? eventsOf(error.outcomes) : undefined,
      }),
  );
}
process.exit();
