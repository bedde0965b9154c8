import type { Named } from "./named.js";
import type { QueueConfig } from "./requests.js";

/** The codes of the server's errors that the library acts on. */
export const codes = {
  noPeers: 10005,
  unavailable: 10008,
  noConsumer: 10014,
  noMessage: 10037,
  noSequence: 10043,
  tooLarge: 10054,
  notDeleted: 10057,
  streamExists: 10058,
  noStream: 10059,
  otherStream: 10060,
  subjectTaken: 10071,
  noCluster: 10074,
  notStored: 10077,
  needsMaxBytes: 10113,
  tooManyPending: 10121,
  consumerExists: 10148,
  busy: 10167,
  noSchedules: 10188,
  badPattern: 10189,
  badTarget: 10190,
  badZone: 10223,
  notPending: 60001,
  ackTimeout: 60002,
  deniedLetters: 60012,
  notCancelled: 60017,
  cancelLater: 60018,
  cancelUncertain: 60019,
};

export interface Refusal {
  err_code: number;
  description: string;
}

/** The stream no longer has a message. The code depends on whether it has an older one. */
export const isGone = ({ err_code: code, description }: Refusal) =>
  code === codes.noSequence ||
  (code === codes.notDeleted && description.includes("no message found"));

export interface PendingJob {
  seq: number;
  subject?: string;
  deliveries: number;
  state: string;
  due?: string;
  attempts?: { ended: string }[];
}

export interface Letter {
  seq: number;
  subject: string;
  stream_seq: number;
  reason: string;
  deliveries: number;
}

export interface RawMessage {
  subject: string;
  seq: number;
  hdrs?: string;
  data?: string;
  time: string;
  next_run?: string;
  /** A finished job that waits for the queue's archive. */
  done?: boolean;
}

/** The configuration of a stream or a consumer. */
export interface Config {
  [key: string]: unknown;
  subjects?: string[];
  num_replicas?: number;
  ack_wait?: number;
  max_batch?: number;
  max_deliver?: number;
  filter_subject?: string;
  filter_subjects?: string[];
  metadata?: Record<string, string>;
}

/** The fields that the library reads from any of the server's answers. */
export interface Answer {
  error?: Refusal;
  seq?: number;
  duplicate?: boolean;
  purged?: number;
  streams?: string[] | null;
  message?: RawMessage;
  next_seq?: number;

  // The info of a stream or a consumer has these.
  config?: Config;
  paused?: boolean;
  total?: number;
  state?: { messages: number; subjects?: Record<string, number> };
  /** Only from Weir, about a consumer with options for jobs. */
  jobs?: { uncounted_naks?: boolean };

  // Requests about pending jobs have these.
  messages?: PendingJob[] | null;
  undelivered?: boolean;
  counts?: { waiting: number; running: number; retrying: number };
  retried?: number;

  // Requests about dead letters have these.
  letters?: Letter[] | null;
  up_to_seq?: number;
  returned?: number;
  failed?: { error: Refusal }[];

  /** The library sets this if an earlier try may have taken effect. */
  resent?: boolean;
}

/** An error in the server's answer. */
export class RefusedError extends Error {
  readonly code: number;

  constructor(refusal: Refusal, advice: string) {
    super(`${refusal.description} (error ${refusal.err_code})${advice && `: ${advice}`}`);
    this.code = refusal.err_code;
  }
}

export const isFull = ({ err_code: code, description }: Refusal) =>
  code === codes.notStored && description.includes("maximum");

/** Says what the user has to change after an error. */
export function adviceFor(refusal: Refusal, config: Required<QueueConfig>, named?: Named): string {
  return (named && adviceForNamed(refusal, named)) || advice(refusal.err_code, config);
}

function adviceForNamed(refusal: Refusal, { name }: Named): string {
  const code = refusal.err_code;
  const queue = `the queue ${JSON.stringify(name)}`;
  if (code === codes.noStream || code === codes.noConsumer) return `declare ${queue}`;
  return isFull(refusal) ? `${queue} is full, so run its jobs or raise its limit` : "";
}

function advice(code: number, { stream, consumer, subject, later }: Required<QueueConfig>): string {
  switch (code) {
    case codes.noStream:
      return `create the stream ${stream}, as queue.conf does`;
    case codes.noConsumer:
      return `create the consumer ${consumer} of the stream ${stream}, as queue.conf does`;
    case codes.otherStream:
    case codes.badTarget:
      return `the stream ${stream} needs the subjects ${subject}.> and ${later}.>`;
    case codes.noSchedules:
      return `set allow_msg_schedules: true in the stream ${stream}`;
    case codes.badPattern:
      return `write five or six fields such as "0 3 * * *"`;
    case codes.badZone:
      return "name a zone such as Europe/Berlin";
  }
  return "";
}
