import type { ChildInfo, Described, ListedState } from "./info.js";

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
  ordered?: boolean;
  has_rate?: boolean;
  puts_off?: boolean;
  waits_aside?: boolean;
  pauses_retries?: boolean;
  tells_cancels?: boolean;
  warnings?: string[];
}

type Counted = ListedState | "total_done" | "total_dead";

export interface AddedJob {
  ref?: string;
  seq?: number;
  duplicate?: boolean;
  error?: Refusal;
  children?: AddedJob[];
}

/** The fields that the library reads from any of the server's answers. */
export interface Answer {
  error?: Refusal;
  queue?: QueueInfo;
  added?: AddedJob[];
  job?: Described;
  jobs?: Described[];
  counts?: Partial<Record<Counted, number>> & {
    paused?: boolean;
    paused_until?: string;
    more_delayed?: boolean;
  };
  children?: ChildInfo[];
  lease?: string;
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
