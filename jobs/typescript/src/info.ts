/**
 * Says where a job is.
 *
 * - waiting: was not delivered yet
 * - delayed: is not due yet
 * - waiting_for_children: is a parent whose children have not all ended
 * - running: is with a worker
 * - retrying: has failed or was put off, and will be delivered again
 * - given_up: will not run again, and has no dead letter, or none yet
 * - dead: has failed for good, and can be retried
 * - done: is tracked, and has succeeded
 * - cancelled: is tracked, and was cancelled or removed
 */
export type State =
  | "waiting"
  | "delayed"
  | "waiting_for_children"
  | "running"
  | "retrying"
  | "given_up"
  | "dead"
  | "done"
  | "cancelled";

/** The states that list takes. "ended" stands for the tracked jobs that are done or cancelled. */
export type ListedState = Exclude<State, "done" | "cancelled"> | "ended";

/** Describes a child to its parent. */
export interface ChildInfo<Output = unknown> {
  /** The name of its queue. */
  queue: string;
  /** As add has returned it. */
  ref: string;
  /** As its handler sees it. */
  tenant: string;
  /** As its handler sees it. */
  kind: string;
  /**
   * It is "gone" if it has left its queue without an outcome, as by clear, and "unknown" if its
   * queue does not answer.
   */
  state: State | "gone" | "unknown";
  /** Why it is dead. */
  reason?: string;
  /** What its handler has returned. Only the handler of its parent gets it. */
  output?: Output;
}

/** Describes a job. */
export interface JobInfo {
  /** As add has returned it. */
  ref: string;
  /** Where the job is. */
  state: State;
  /** As its handler sees it. */
  tenant: string;
  /** As its handler sees it. */
  kind: string;
  /** As its handler sees it. */
  key: string;
  /** As its handler sees it. */
  id: string;
  /** Its last number in the queue. */
  seq: number;
  /** Is missing if it is not JSON, or the job has ended with over 64 KiB. */
  data: unknown;
  /** Is empty once the job is done or cancelled. */
  headers: Record<string, string>;
  /** Is missing once the job is done or cancelled. */
  priority?: string;
  /** How many attempts have begun. */
  attempts: number;
  /** Of its last failure. */
  reason?: string;
  /** The top of the stack of that failure. */
  stack?: string;
  /** When it was stored in the queue, or has left it. */
  time: Date;
  /** When a delayed or retrying job is due. */
  due?: Date;
  /** It has progress and output. */
  tracked: boolean;
  /** The last value of setProgress. */
  progress?: unknown;
  /** What its handler has returned. */
  output?: unknown;
  /** Is missing without one. */
  group?: string;
  /** As its handler sees it. */
  addedAt: Date;
  /** The job that waits for this one, and the name of its queue. */
  parent?: { queue: string; ref: string };
  /** Those of a parent that has not ended. Only get has them. */
  children?: ChildInfo[];
}

/** A job or a repeat in the server's answer. */
export interface Described {
  ref: string;
  state: State;
  seq: number;
  time: string;
  tenant?: string;
  kind?: string;
  key?: string;
  id?: string;
  headers?: Record<string, string>;
  priority?: string;
  attempts?: number;
  reason?: string;
  stack?: string;
  due?: string;
  tracked?: boolean;
  data?: unknown;
  progress?: unknown;
  output?: unknown;
  group?: string;
  added?: string;
  parent?: JobInfo["parent"];
  children?: ChildInfo[];
  /** The fields that have not fitted. */
  omitted?: string[];
  repeat?: {
    name: string;
    every?: number;
    cron?: string;
    zone?: string;
    skip_unfinished?: boolean;
    start?: string;
    end?: string;
  };
}

export function infoOf(job: Described): JobInfo {
  const {
    ref,
    state,
    tenant = "",
    kind = "",
    key = "",
    id = "",
    seq = 0,
    data,
    headers = {},
  } = job;
  const { attempts = 0, tracked = false } = job;
  const time = new Date(job.time);
  const info: JobInfo = {
    ref,
    state,
    tenant,
    kind,
    key,
    id,
    seq,
    data,
    headers,
    attempts,
    time,
    addedAt: new Date(job.added ?? job.time),
    tracked,
  };
  if (job.group) info.group = job.group;
  if (job.parent) info.parent = job.parent;
  if (job.children) info.children = job.children;
  if (job.priority) info.priority = job.priority;
  if (job.reason) info.reason = job.reason;
  if (job.stack) info.stack = job.stack;
  if (job.due) info.due = new Date(job.due);
  if ("progress" in job) info.progress = job.progress;
  if ("output" in job) info.output = job.output;
  return info;
}
