import type { FollowUpOptions } from "./follow_up.js";
import type { ChildInfo } from "./info.js";

/** A Queue, which this file cannot name because that needs the handlers. */
interface QueueOf<Jobs> {
  typeOfJobs?(jobs: Jobs): void;
}

/** One attempt to run a job, as its handler gets it. */
export interface RunningJob<T = unknown> {
  /** The parsed JSON. Only the option check of its kind tests that it has the type T. */
  readonly data: T;
  /** The subject of the job's message. */
  readonly subject: string;
  /** The token of the subject, as text; empty if it lacks it. */
  readonly tenant: string;
  /** The token of the subject, as text; empty if it lacks it. */
  readonly kind: string;
  /** The token of the subject, as text; empty if it lacks it. */
  readonly key: string;
  /** The number by which weir jobs knows the job. */
  readonly seq: number;
  /** Counted from 1. */
  readonly attempt: number;
  /** Is aborted at the job's time limit, when it is cancelled, and at the deadline of a stop. */
  readonly signal: AbortSignal;
  /**
   * Names a value to store as JSON on a subject of any stream. If the handler returns, the server
   * stores it together with the ack, so a job has one result even if it runs twice. Use token for
   * parts of the subject that come from users.
   */
  setResult(subject: string, value: unknown): void;
  /** The idempotencyKey, or a random one; empty for the job of a repeat. */
  readonly id: string;
  /** As add has returned it. */
  readonly ref: string;
  /** The headers that the job was added with. */
  readonly headers: Readonly<Record<string, string>>;
  /** If this attempt fails, the job is given up. */
  readonly lastAttempt: boolean;
  /**
   * Is aborted when the worker begins to stop. A long handler can then save its work, and call
   * `job.stopping.throwIfAborted()`, which returns the job without using an attempt.
   */
  readonly stopping: AbortSignal;
  /**
   * Sets the value that get returns as the job's progress. It does not wait, and the worker stores
   * at most one value a second. It has no effect on a job that is not tracked.
   */
  setProgress(value: unknown): void;
  /** Is empty without one. */
  readonly group: string;
  /** When add has stored the job, or a repeat has made it. */
  readonly addedAt: Date;
  /**
   * Returns the job's children with their outputs, in the order in which they were given to add. A
   * child that was cancelled has ended, too, so look at each state. Nothing checks the type Output.
   */
  children<Output = unknown>(): Promise<ChildInfo<Output>[]>;
  /**
   * Names a job for a declared queue. If the handler returns, the server adds it in the step that
   * finishes this job, and so exactly once. It passes no hook. A job has one follow-up or one result.
   */
  followUp<Jobs extends object, K extends keyof Jobs & string>(
    queue: QueueOf<Jobs>,
    kind: K,
    data: Jobs[K],
    options?: FollowUpOptions,
  ): void;
}

/** Another name of RunningJob. */
export type Job<T = unknown> = RunningJob<T>;

/**
 * A function for each kind of job, in an object or as the methods of one. If it throws, the job is
 * tried again as the queue says, and the error with its causes is the reason. What it returns is
 * the output of a tracked job. The handler of the empty kind gets the jobs without another. Only
 * with that handler can a kind be left out.
 */
export type JobHandlers<Jobs> =
  (Partial<EachKind<Jobs>> & OtherKinds<Jobs>) | (EachKind<Jobs> & Partial<OtherKinds<Jobs>>);

/** Another name of JobHandlers. */
export type Handlers<Jobs> = JobHandlers<Jobs>;

type Handler<T> = (job: RunningJob<T>) => unknown;
type EachKind<Jobs> = { [K in keyof Jobs]-?: Handler<Jobs[K]> };
type OtherKinds<Jobs> = { "": Handler<"" extends keyof Jobs ? Jobs[""] : unknown> };

/** Limits for one kind, in place of those of its queue and its worker. */
export interface KindOptions {
  /** The most attempts, up to those of the queue. */
  attempts?: number;
  /** The waits after each failure in milliseconds. The last is repeated. */
  retryAfter?: number[];
  /** The time limit of an attempt in milliseconds. */
  timeout?: number;
  /**
   * Throws or returns false if the data has another type than the handler expects. Such a job is
   * given up. Where that holds up no other job, it is first put off for newer workers until it is
   * ten minutes old.
   */
  check?: (data: unknown) => unknown;
}
