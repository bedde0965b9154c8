import type { JobInfo } from "./info.js";
import type { KindOptions, RunningJob } from "./job.js";
import type { OptionTypes } from "./options.js";

/** A dead job of one of the kinds. Nothing checks its kind, or the type of its data. */
export type DeadJob<Jobs = Record<string, unknown>> = JobInfo &
  { [K in keyof Jobs]-?: { kind: K; data: Jobs[K] } }[keyof Jobs];

/** The options of work. */
export interface WorkOptions<Jobs = Record<string, unknown>> {
  /**
   * How many jobs run at once. The default is the consumer's weir.worker_in_flight, or else 1, as
   * in every named queue.
   */
  concurrency?: number;
  /**
   * The time limit of an attempt in milliseconds, by default an hour. The attempt then fails, and
   * no longer counts as running, even if its handler ignores the job's signal.
   */
  timeout?: number;
  /**
   * Is told of failed jobs and of trouble with the queue, with the job if the error concerns one.
   * That job has its data, or the text of a payload that is no JSON. By default, console.error
   * prints the errors.
   */
  onError?: (error: Error, job?: RunningJob) => void;
  /**
   * Gets each dead job of a named queue, in one of the workers that have it, and one at a time. If
   * it throws, it is called again later. timeout and stopTimeout count for it, too. With onDead, a
   * worker needs no handlers.
   */
  onDead?: (job: DeadJob<Jobs>) => unknown;
  /**
   * How many jobs the worker takes ahead of those that run, which makes short jobs much faster. A
   * stop returns them without using an attempt, but a crash costs each of them one. Other workers
   * and urgent jobs cannot overtake them. In a queue with a rate, no jobs are taken ahead.
   */
  prefetch?: number;
  /** Runs around each handler, which next calls. It has to wait for next, or return it. */
  hook?: (job: RunningJob, next: () => Promise<void>) => unknown;
  /** Limits for some kinds. Those of the empty kind count for the jobs that its handler gets. */
  byKind?: { [K in keyof Jobs | ""]?: KindOptions };
  /** Aborts the signal of a job that is cancelled. In a named queue, that is always so. */
  cancellable?: boolean;
}

/** The options of stop. */
export interface StopOptions {
  /**
   * Gives the stop a deadline, in milliseconds. No job begins after the stop, and those that still
   * run at the deadline are aborted. They all return to the queue without using an attempt.
   */
  stopTimeout?: number;
}

/** Runs jobs until it is stopped, or its connection is closed. */
export interface Worker {
  /**
   * Asks for no more jobs, and finishes those that the worker has or gets within about a second.
   * The options stopTimeout and prefetch change that. It fails if no server answers.
   */
  stop(options?: StopOptions): Promise<void>;
  /** Changes how many jobs run at once. If that is fewer, those that run still finish. */
  setConcurrency(concurrency: number): void;
}

/** The handler of a kind, with its limits. */
export interface Handler {
  run: (job: RunningJob) => unknown;
  options: KindOptions;
}

export const kindTypes: OptionTypes<KindOptions> = {
  attempts: "a whole number from 1",
  retryAfter: "a list of times",
  timeout: "a time above 0",
  check: "a function",
};

export const workTypes: OptionTypes<WorkOptions> = {
  concurrency: "a whole number from 1",
  timeout: "a time above 0",
  onError: "a function",
  onDead: "a function",
  prefetch: "a whole number from 0",
  hook: "a function",
  byKind: "an object",
  cancellable: "true or false",
};

export const stopTypes: OptionTypes<StopOptions> = { stopTimeout: "a time from 0" };
