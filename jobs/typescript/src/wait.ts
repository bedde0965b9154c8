import type { Answer } from "./answer.js";
import { JobCancelledError } from "./failure.js";
import type { Described } from "./info.js";
import { checkOptions } from "./options.js";
import { complete } from "./read.js";
import { checkRef } from "./ref.js";
import type { Requests } from "./requests.js";

/** The options of wait. */
export interface WaitOptions {
  /** Ends the wait, and not the job, as `AbortSignal.timeout(10_000)` does after ten seconds. */
  signal?: AbortSignal;
}

/** wait fails with this if the job has failed for good. */
export class JobFailedError extends Error {
  override name = "JobFailedError";
}

/** wait fails with this if the queue does not know the job. */
export class NoJobError extends Error {
  override name = "NoJobError";
}

// After this time, the answer to a wait counts as lost. The server sends one after 20 seconds.
const renewAfter = 25_000;

export async function wait(q: Requests, ref: string, options: WaitOptions): Promise<unknown> {
  checkOptions(options, { signal: "an AbortSignal" });
  const job = await awaitEnd(q, checkRef(ref), options.signal);
  if (!job) {
    const why = "it was cleared or replaced, was not tracked, or has ended too long ago";
    throw new NoJobError(`${ref.slice(0, 200)}: the queue has no such job: ${why}`);
  }
  if (job.state === "done") return job.output;
  if (job.state === "cancelled") throw new JobCancelledError(`${ref}: the job was cancelled`);
  throw new JobFailedError(`${ref}: the job has failed: ${job.reason ?? "it was given up"}`);
}

/** Returns the job when it has ended, or nothing if the queue does not know it. */
async function awaitEnd(q: Requests, ref: string, signal?: AbortSignal) {
  for (let query: object = { ref }; ;) {
    signal?.throwIfAborted();
    const answer = await askOnce(q, query, signal);
    if (!answer) continue;
    const job: Described | undefined = answer.job;
    if (!job || ["cancelled", "dead", "given_up"].includes(job.state)) return job;
    const output = job.omitted?.filter((part) => part === "output") ?? [];
    if (job.state === "done" && (await complete(q, job, output))) return job;
    query = { ref: job.ref, seq: job.seq }; // and not the next job with its key
  }
}

/**
 * Returns nothing at an abort. The request takes no place among those of the queue, because it is
 * open for long, and its answer is small.
 */
async function askOnce(q: Requests, query: object, signal?: AbortSignal) {
  const m = { ...q.request("READ.WAIT", query), wait: renewAfter, isEndless: true, isOver: false };
  let leave: () => void = () => undefined;
  const left = new Promise<undefined>((resume) => (leave = () => resume(undefined)));
  signal?.addEventListener("abort", leave);
  try {
    return await Promise.race<Answer | undefined>([q.sendNow(m), left]);
  } finally {
    m.isOver = true;
    signal?.removeEventListener("abort", leave);
  }
}
