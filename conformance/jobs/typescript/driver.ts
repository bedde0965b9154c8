// Calls the TypeScript library for the cases of the folder above, as ../driver does with Go's.
import { once } from "node:events";
import { createInterface } from "node:readline";
import { connect } from "@nats-io/transport-node";
import * as weir from "weir-jobs";
import { handle, isScript, releasing, say, type Script } from "./handler.js";

interface Command
  extends
    Omit<weir.AddOptions, "at">,
    weir.RepeatOptions,
    weir.WorkOptions,
    weir.ListOptions,
    weir.ClearOptions {
  id: number;
  call: string;
  /** Is passed in place of the options, whatever it is. */
  options?: object;
  kind: string;
  name: string;
  data: Script;
  kinds: string[];
  queue?: weir.QueueConfig;
  settings?: weir.Settings;
  at?: number;
  ref: string;
  state: "dead";
  items: Command[];
  count: number;
  stopTimeout?: number;
  hooked?: boolean;
}

type Jobs = Record<string, Script>;
type Queue = weir.Queue<Jobs>;

const nc = await connect({
  servers: process.env.NATS_URL?.split(","),
  user: process.env.NATS_USER,
  pass: "secret",
  maxReconnectAttempts: -1,
  reconnectTimeWait: 100,
  noRandomize: true,
  inboxPrefix: "own",
  ...(process.env.PINGS ? { pingInterval: 5000, timeout: 2000 } : {}),
});
const stopping = new AbortController();
const stopped = once(stopping.signal, "abort");
let named: Queue | undefined;

/** Returns the named queue that was last declared or opened, or else an operator's. */
function queueOf(c: Command): Queue {
  let queue = named ?? new weir.Queue<Jobs>(nc, c.queue);
  for (const name of c.hooked ? ["outer", "inner"] : []) {
    queue = queue.withAddHook((job, next) => {
      job.headers.hooks = `${job.headers.hooks ?? ""}${name}/${job.tenant}/${job.kind};`;
      return next();
    });
  }
  return queue;
}

const addOptions = (c: Command) => c.options ?? { ...c, at: c.at ? new Date(c.at) : undefined };

async function work(queue: Queue, c: Command) {
  const handlers = Object.fromEntries(c.kinds.map((kind) => [kind, handle]));
  const limits = c.kinds.map((kind) => [kind, { check: isScript, ...c.byKind?.[kind] }] as const);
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
  const byKind = Object.fromEntries(limits);
  const options = { ...c, onError, byKind, hook: c.hooked ? hook : undefined };
  const worker = await queue.work(handlers, options);
  await Promise.race([stopped, nc.closed()]);
  return worker.stop({ stopTimeout: c.stopTimeout });
}

async function call(c: Command): Promise<unknown> {
  const queue = queueOf(c);
  switch (c.call) {
    case "declare":
      return void (named = await weir.Queue.declare<Jobs>(nc, c.name, c.settings ?? {}));
    case "open":
      return void (named = await weir.Queue.open<Jobs>(nc, c.name));
    case "add":
      return queue.add(c.kind, c.data, addOptions(c));
    case "repeat":
      return queue.repeat(c.name, c.kind, c.data, c);
    case "remove":
      return { removed: await queue.removeRepeat(c.name, c.options ?? c) };
    case "removeDelayed":
      return { removed: await queue.removeDelayed(c.kind, c.key ?? "", c.options ?? c) };
    case "ref":
      return { ref: queue.ref(c.kind, c) };
    case "subject":
      return { subject: queue.subject(c.kind, c.tenant) };
    case "work":
      return work(queue, c);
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
      const items = c.items.map((item) => ({ data: item.data, options: addOptions(item) }));
      const outcomes = await queue.addMany(c.kind, items);
      return outcomes.map((o) => (o.status === "fulfilled" ? o.value : { error: `${o.reason}` }));
    }
    case "burst": {
      const adds = Array.from({ length: c.count }, () => queue.add(c.kind, {}));
      return (await Promise.allSettled(adds)).filter((o) => o.status === "rejected").length;
    }
    case "wait":
      return queue.wait(c.ref, { signal: c.timeout ? AbortSignal.timeout(c.timeout) : undefined });
    case "removeJob":
      return queue.remove(c.ref);
    case "get":
    case "cancel":
    case "retry":
      return queue[c.call](c.ref);
    case "list":
      return queue.list(c.state, c);
    case "retryAll":
      return queue.retryAll(c.state);
    case "clear":
    case "clearDead":
      return queue[c.call](c);
    case "repeats":
    case "count":
    case "pause":
    case "resume":
      return queue[c.call]();
  }
  throw new Error(`no such call: ${c.call}`);
}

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
      }),
  );
}
process.exit();
