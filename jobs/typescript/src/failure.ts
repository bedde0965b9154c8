import { mark, markOf, propertyOf, reasonOf, reasonWithStack } from "./reason.js";

/** A failure that no retry can cure, so the job is given up at once. */
export class PermanentError extends Error {
  override name = "PermanentError";
}

/** A failure after which the job waits for delay milliseconds. The attempt counts. */
export class RetryError extends Error {
  override name = "RetryError";

  /** The message is the reason of the failure. */
  constructor(
    /** In milliseconds. */
    readonly delay: number,
    message?: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/**
 * Makes the job wait for delay milliseconds, and keep its attempt. That is no failure, so onError
 * is not told.
 */
export class PutOffError extends Error {
  override name = "PutOffError";

  /** The message says why the job waits. */
  constructor(
    /** In milliseconds. */
    readonly delay: number,
    message?: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

Object.defineProperty(PermanentError.prototype, mark, { value: "permanent" });
Object.defineProperty(RetryError.prototype, mark, { value: "retry" });
Object.defineProperty(PutOffError.prototype, mark, { value: "put_off" });

/** wait fails with this if the job was cancelled or removed. It also aborts the job's signal. */
export class JobCancelledError extends Error {
  override name = "JobCancelledError";
}

/**
 * A misfit is a job that this worker cannot run, but a newer one may. It is put off for that worker
 * up to an age.
 */
interface Misfit {
  maxAge: number;
  inText: string;
  /** A job that cannot wait is given up, and not retried. */
  permanent: boolean;
}

export const unknownKind: Misfit = { maxAge: 24 * 3600_000, inText: "a day", permanent: false };
// This is more often a producer's mistake, and the job keeps its key from the corrected one.
export const otherType: Misfit = { maxAge: 10 * 60_000, inText: "ten minutes", permanent: true };

export class MisfitError extends Error {
  constructor(
    message: string,
    readonly misfit: Misfit,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/**
 * Returns the longest time for which a misfit is put off. A young job returns soon, because a
 * deploy has newer workers beside this one.
 */
export function misfitDelay(age: number): number {
  return Math.min(Math.max(age / 20, 1000), 60_000);
}

/**
 * Is misfitDelay for a queue with a rate. The job returns about as rarely as one that fails, so
 * that it leaves the rate to others.
 */
export function misfitDelayWithRate(age: number): number {
  return Math.min(Math.max(age, 30_000), 600_000);
}

/**
 * Returns the wait of a misfit that has failed, where its queue has none. It grows slowly, because
 * the job holds up others meanwhile.
 */
export function misfitPause(attempt: number): number {
  return Math.min(Math.floor(attempt / 5) || 1, 60) * 1000;
}

/** Finds a PutOffError also in the AbortError into which Node's functions wrap a reason. */
export function putOffIn(error: unknown): PutOffError | undefined {
  const inner = propertyOf(error, "name") === "AbortError" ? propertyOf(error, "cause") : error;
  return markOf(inner) === "put_off" ? (inner as PutOffError) : undefined;
}

/** What becomes of a job after an attempt. */
export type End = "done" | "retry" | "put_off" | "given_up";

export interface Verdict {
  end: End;
  /** In milliseconds. 0 leaves the wait of a retry to the queue. */
  delay: number;
}

// A server takes a delay of over 292 years for none.
const longestDelay = 100 * 365 * 24 * 3600_000;

/** Returns the delay that an error asks for, unless that is no number. */
function delayOf(error: unknown): number | undefined {
  const delay = propertyOf(error, "delay");
  return typeof delay === "number" && !Number.isNaN(delay) ? delay : undefined;
}

const bounded = (delay: number, least: number) => Math.min(Math.max(delay, least), longestDelay);

/** Returns what an error in an attempt means for a job with its own limits. */
export function judge(
  error: unknown,
  attempt: number,
  attempts = 0,
  waits: number[] = [],
): Verdict {
  const putOff = putOffIn(error);
  if (putOff) return { end: "put_off", delay: bounded(delayOf(putOff) ?? 1000, 0) };
  const isLast = attempts > 0 && attempt >= attempts;
  if (markOf(error) === "permanent" || isLast) return { end: "given_up", delay: 0 };
  const asked = markOf(error) === "retry" ? delayOf(error) : undefined;
  const delay = asked ?? waits[Math.min(Math.max(attempt, 1), waits.length) - 1];
  return { end: "retry", delay: delay === undefined ? 0 : bounded(delay, 1) };
}

/** Returns the answer that tells the server of an error. Only a handler's has a stack. */
export function answerOf({ end, delay }: Verdict, error: unknown, isHandlers = false): string {
  const hasStack = isHandlers && end !== "put_off";
  const reason = hasStack ? reasonWithStack(error) : reasonOf(putOffIn(error) ?? error);
  if (end === "given_up") return `+TERM ${reason}`;
  const wait = delay > 0 ? `${Math.ceil(delay)}ms` : undefined;
  const count = end === "put_off" ? false : undefined;
  return `-NAK ${JSON.stringify({ reason, delay: wait, count })}`;
}
