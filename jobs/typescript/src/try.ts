import { nuid } from "@nats-io/nats-core";
import { type AddOptions, refOfOptions } from "./add.js";
import { refTypes } from "./add_options.js";
import { type End, misfitDelay, MisfitError } from "./failure.js";
import type { FollowUp } from "./follow_up.js";
import { names, readerOf } from "./headers.js";
import type { ChildInfo } from "./info.js";
import type { KindOptions, RunningJob } from "./job.js";
import { jsonOf } from "./json.js";
import { checkOptions, type OptionTypes } from "./options.js";
import { token } from "./subjects.js";
import { Attempt } from "./worker_attempt.js";
import { encode } from "./worker_finish.js";
import { kindTypes } from "./worker_options.js";
import { defaultTimeout, timeLimit } from "./worker_run.js";

/** Describes the job of tryJob, and the limits of its kind. It has 5 attempts by default. */
export interface TryOptions
  extends KindOptions, Pick<AddOptions, "tenant" | "key" | "idempotencyKey" | "headers" | "group"> {
  /** "job" by default. */
  kind?: string;
  /** Counted from 1. */
  attempt?: number;
  /** The worker has begun to stop. */
  stopping?: boolean;
  /** What job.children returns. A child is done by default. */
  children?: readonly Partial<ChildInfo>[];
}

const tryTypes: OptionTypes<TryOptions> = {
  ...kindTypes,
  ...refTypes,
  headers: "an object",
  group: "text",
  children: "a list",
  kind: "text",
  attempt: "a whole number from 1",
  stopping: "true or false",
};

/** What a worker would make of an attempt. */
export interface Outcome {
  /** What becomes of the job. */
  end: End;
  /** What the handler has thrown. */
  error?: unknown;
  /** The milliseconds until the next attempt; 0 if the queue decides. */
  delay: number;
  /** The last value of setProgress. */
  progress?: unknown;
  /** What the handler has returned, if the job is done. */
  output?: unknown;
  /** The arguments of setResult, if the job is done. */
  result?: { subject: string; value: unknown };
  /** The arguments of followUp, if the job is done. Its queue can be any value in a test. */
  followUp?: FollowUp;
}

/**
 * Runs a handler without a server, for tests. The data and all values go through JSON, as those of
 * a real job do, and the job is tracked.
 */
export async function tryJob<T>(
  handler: (job: RunningJob<T>) => unknown,
  data: T,
  options: TryOptions = {},
): Promise<Outcome> {
  const a = attemptOf(data, checkOptions(options, tryTypes));
  const limit = options.timeout || defaultTimeout;
  const timer = setTimeout(() => a.abort(timeLimit(limit)), Math.min(limit, 2 ** 31 - 1));
  const late = new Promise((_, fail) =>
    a.signal.addEventListener("abort", () => fail(a.signal.reason)),
  );
  const progress = () => parseOrNothing(a.progress ?? "");
  try {
    a.parse();
    a.output = await Promise.race([late, handler(a.job as RunningJob<T>)]);
    const { result, output = "" } = encode(a);
    return {
      end: "done",
      delay: 0,
      progress: progress(),
      output: parseOrNothing(output),
      result: result && { subject: result.subject, value: parseOrNothing(result.data) },
      ...(a.followUp && { followUp: a.followUp }),
    };
  } catch (error) {
    if (error instanceof MisfitError) return { end: "put_off", delay: misfitDelay(0), error };
    return { ...a.judge(error), error, progress: progress() };
  } finally {
    clearTimeout(timer);
  }
}

const parseOrNothing = (json: string): unknown => (json ? JSON.parse(json) : undefined);

const blank: ChildInfo = { queue: "", ref: "", tenant: "default", kind: "job", state: "done" };

function attemptOf(data: unknown, options: TryOptions): Attempt {
  const { tenant, kind, key, id: chosen } = refOfOptions(options.kind || "job", options);
  const id = chosen || nuid.next();
  const own = {
    [names.id]: id,
    [names.track]: "true",
    [names.group]: `${tenant}.${token(options.group ?? "")}`,
    [names.added]: new Date().toISOString(),
    [names.attempts]: `${options.attempts || 5}`,
  };
  const payload = jsonOf(data);
  const delivery = {
    subject: `jobs.${tenant}.${kind}.${key || `~${id}`}`,
    reply: `$JS.ACK.JOBS.workers.${options.attempt || 1}.1.1.0.0`,
    headers: readerOf(Object.entries({ ...options.headers, ...own })),
    string: () => payload,
  };
  const a = new Attempt(delivery, {
    prefix: "jobs",
    isNamed: false,
    ceiling: Infinity,
    isStopping: Boolean(options.stopping),
    sendProgress: () => undefined,
    childrenOf: async () => (options.children ?? []).map((child) => ({ ...blank, ...child })),
  });
  a.options = options;
  return a;
}
