// The handler of driver.ts.
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import {
  PermanentError,
  PutOffError,
  type Queue,
  RetryError,
  type RunningJob,
  token,
} from "weir-jobs";

/** The data of a job, which says what its handler does. ../driver/handler.go explains it. */
export interface Script {
  sleep?: number;
  /** Blocks the program for so many milliseconds. */
  block?: number;
  retryAfter?: number;
  fail?: string;
  result?: string;
  permanent?: boolean;
  panic?: boolean;
  hang?: boolean;
  wait?: boolean;
  attempts?: number;
  until?: number;
  putOff?: number;
  yield?: boolean;
  progress?: unknown[];
  output?: unknown;
  large?: boolean;
  progressSize?: number;
  odd?: string;
  parent?: boolean;
  linger?: number;
  followUps?: { on: string; kind: string; data: Script }[];
}

export const say = (event: object) => console.log(JSON.stringify({ ...event, clock: Date.now() }));
export const releasing = new AbortController();
const released = once(releasing.signal, "abort");
/** All named queues. */
export const byName = new Map<string | undefined, Queue<Record<string, Script>>>();
let running = 0;
let putOff = 0;

export const isScript = (data: unknown) => typeof (data as Script | null)?.sleep !== "string";

export async function handle(original: RunningJob<Script>) {
  const job = { ...original }; // as middleware does
  const { tenant, kind, key, subject, seq, attempt, id: jobId, ref, headers, lastAttempt } = job;
  const s = job.data ?? {};
  const names = {
    tenant,
    kind,
    key,
    subject,
    seq,
    jobId,
    ref,
    group: job.group,
    addedAt: job.addedAt,
  };
  say({ type: "started", ...names, attempt, headers, lastAttempt, running: ++running });
  for (const value of s.progress ?? []) job.setProgress(value);
  if (s.progressSize) job.setProgress("x".repeat(s.progressSize));
  if (s.block) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, s.block);
  if (s.sleep) await sleep(s.sleep);
  if (s.wait) await released;
  running--;
  if (s.parent) say({ type: "children", ref, value: await job.children() });
  for (const { on, kind, data, ...options } of s.followUps ?? []) {
    const queue = byName.get(on);
    if (queue) job.followUp(queue, kind, data, options);
  }
  const large = s.large ? "x".repeat(2 << 20) : undefined;
  if (s.result) job.setResult(s.result + token(key), large ?? { attempt });
  const isCured = (s.attempts && attempt > s.attempts) || (s.until && Date.now() > s.until);
  if (!isCured) await misbehave(job, s);
  say({ type: "done", key, seq, attempt, ref });
  return large ?? s.output;
}

async function misbehave(job: RunningJob, s: Script) {
  if (s.putOff && ++putOff <= s.putOff) throw new PutOffError(100, "not yet");
  if (s.odd) throw oddFailure(s.odd);
  if (s.yield) await sleep(3600_000, null, { signal: job.stopping });
  if (s.linger) {
    if (!job.signal.aborted) await once(job.signal, "abort");
    await sleep(s.linger);
  }
  if (s.hang) {
    if (!job.signal.aborted) await once(job.signal, "abort");
    say({ type: "cancelled", error: (job.signal.reason as Error).message });
    await new Promise(() => {});
  }
  if (s.panic) throw s.fail;
  if (s.permanent) {
    say({ type: "dying", ref: job.ref, seq: job.seq });
    throw new PermanentError(s.fail);
  }
  if (s.retryAfter) throw new RetryError(s.retryAfter, s.fail);
  if (s.fail) throw new Error(s.fail);
}

function oddFailure(name: string): unknown {
  const cause = new Error("deadlock");
  switch (name) {
    case "cause":
      return new Error("query failed", { cause });
    case "several":
      return new AggregateError([new Error("no route"), new Error("refused")]);
    case "object":
      return { status: 402, body: "declined" };
    case "long":
      return new Error(`SELECT ${"ö".repeat(1000)}`, { cause });
    case "put off for ever":
      return new PutOffError(Number.MAX_SAFE_INTEGER);
    case "retry never":
      return new RetryError(Infinity);
  }
  return new TypeError("a bug");
}
