import type { State } from "./info.js";

/** The codes of the server's errors that the library acts on. */
export const codes = {
  unavailable: 10008,
  tooLarge: 10054,
  busy: 10167,
  notPending: 60001,
  ackTimeout: 60002,
  cancelUncertain: 60019,
  running: 60022,
};

export interface Refusal {
  err_code: number;
  description: string;
}

/** What a worker needs to know of its queue. job-requests.md describes the fields. */
export interface QueueInfo {
  attempts?: number;
  ack_wait?: number;
  max_batch?: number;
  per_worker?: number;
  track?: boolean;
  has_rate?: boolean;
  puts_off?: boolean;
  waits_aside?: boolean;
  pauses_retries?: boolean;
  tells_cancels?: boolean;
  warnings?: string[];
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
  /** The fields that have not fitted. */
  omitted?: string[];
  repeat?: {
    name: string;
    every?: number;
    cron?: string;
    zone?: string;
    skip_unfinished?: boolean;
  };
}

type Counted = "waiting" | "delayed" | "running" | "retrying" | "given_up" | "dead" | "ended";

/** The fields that the library reads from any of the server's answers. */
export interface Answer {
  error?: Refusal;
  queue?: QueueInfo;
  added?: { ref?: string; seq?: number; duplicate?: boolean; error?: Refusal }[];
  job?: Described;
  jobs?: Described[];
  counts?: Partial<Record<Counted, number>> & { paused?: boolean };
  gone?: number[];
  streams?: string[] | null;
  changed?: number;
  next?: string;
  lost?: string;
}

/** An error in the server's answer. */
export class RefusedError extends Error {
  readonly code: number;

  constructor(refusal: Refusal) {
    super(`${refusal.description} (error ${refusal.err_code})`);
    this.code = refusal.err_code;
  }
}

/** Returns the server's code of an error, or 0. */
export const codeOf = (error: unknown) => (error instanceof RefusedError ? error.code : 0);
