import type { QueueInfo } from "./answer.js";
import { checkOptions } from "./options.js";
import type { Requests } from "./requests.js";
import { countedNaks } from "./worker_finish.js";
import type { Handler, Worker, WorkOptions } from "./worker_options.js";
import { kindTypes, workTypes } from "./worker_options.js";
import { Runner, tooFewInFlight } from "./worker_run.js";

/** Returns the functions of an object, with the methods of its classes. */
export function functionsOf(object: object): Map<string, Handler["run"]> {
  const all = new Map<string, unknown>(Object.entries(object));
  const parentOf = (child: object) => Object.getPrototypeOf(child) as object | null;
  for (let from = parentOf(object); from && parentOf(from); from = parentOf(from)) {
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(from))) {
      if (name !== "constructor" && !all.has(name)) all.set(name, value);
    }
  }
  const functions = new Map<string, Handler["run"]>();
  for (const [name, value] of all) {
    if (typeof value === "function") functions.set(name, (job) => value.call(object, job));
  }
  return functions;
}

/** Returns the handler of each kind, with its limits. */
function handlersOf(object: object, { byKind, onDead }: WorkOptions) {
  // The methods of a function, such as call, would count as kinds.
  const functions = typeof object === "object" && object ? functionsOf(object) : undefined;
  if (!functions || (functions.size === 0 && !onDead)) {
    throw new TypeError("a worker needs handlers: an object with a function for each kind");
  }
  const handlers = new Map<string, Handler>();
  for (const [kind, run] of functions) handlers.set(kind, { run, options: {} });
  for (const [kind, options] of Object.entries(byKind ?? {})) {
    const run = functions.get(kind) ?? functions.get("");
    const checked = checkOptions(options ?? {}, kindTypes);
    if (run) handlers.set(kind, { run, options: checked });
  }
  return handlers;
}

export async function startWorker(q: Requests, object: object, o: WorkOptions): Promise<Worker> {
  checkOptions(o, workTypes);
  const handlers = handlersOf(object, o);
  const { queue: info = {} } = await q.ask("USE.OPEN");
  if (o.prefetch && !o.concurrency && info.per_worker) {
    const why = "weir.worker_in_flight counts the jobs of both";
    throw new Error(`set concurrency beside prefetch, because ${why}`);
  }
  if (o.onDead) await q.ask("USE.DEAD", { start: true });
  const runner = new Runner(q, handlers, o, info);
  for (const text of troublesOf(q, info, runner, handlers, o)) runner.report(new Error(text));
  return runner;
}

/** Yields the settings of the consumer that keep a worker from doing as it is told. */
function* troublesOf(
  { config }: Requests,
  info: QueueInfo,
  { concurrency, prefetch }: Runner,
  handlers: Map<string, Handler>,
  { byKind }: WorkOptions,
): Generator<string> {
  const { per_worker: perWorker = 0, warnings = [], attempts, puts_off: putsOff } = info;
  const consumer = `the consumer ${config.consumer}`;
  const raise = `raise weir.worker_in_flight of ${consumer}`;
  if (perWorker > 0 && perWorker < concurrency) {
    yield tooFewInFlight(perWorker, config.consumer);
  } else if (prefetch && info.has_rate) {
    yield "the worker takes no jobs ahead, because its queue has a rate: leave out prefetch";
  } else if (perWorker > 0 && perWorker < concurrency + prefetch) {
    const when = "once all its workers set their concurrency";
    yield `only ${perWorker - concurrency} jobs are taken ahead: ${raise}, ${when}`;
  }
  yield* warnings;
  for (const kind of Object.keys(byKind ?? {})) {
    // Workers for different kinds may share their options.
    if (!handlers.has(kind)) yield `byKind has the kind "${kind}", for which there is no handler`;
  }
  for (const [kind, { options }] of handlers) {
    if (attempts && (options.attempts ?? 0) > attempts) {
      yield `the kind "${kind}" gets only the ${attempts} attempts of its queue: raise those`;
    }
  }
  if (prefetch && !putsOff) yield `a stop will run the jobs that have not begun: ${countedNaks}`;
}
