import type { Letter, PendingJob } from "./answer.js";
import { names, usersHeaders } from "./headers.js";
import { parseRecord, readRecord } from "./record.js";
import { isTracked, Ref } from "./ref.js";
import type { Requests } from "./requests.js";
import { jobSubject, parseOrNothing, read, type Stored } from "./stored.js";
import { split, textOf } from "./subjects.js";

/**
 * Says where a job is.
 *
 * - waiting: was not delivered yet
 * - delayed: is not due yet
 * - running: is with a worker
 * - retrying: has failed or was put off, and will be delivered again
 * - given_up: will not run again, and has no dead letter, or none yet
 * - dead: has failed for good, and can be retried
 * - done: is tracked, and has succeeded
 * - cancelled: is tracked, and was cancelled or removed
 */
export type State =
  "waiting" | "delayed" | "running" | "retrying" | "given_up" | "dead" | "done" | "cancelled";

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
}

/** A job with the place of its message. */
export interface Found {
  info: JobInfo;
  ref: Ref;
  stream: string;
  at: number;
  /** The server's time of that message, with all its digits. */
  time: string;
}

/** Returns the job of a message in the queue, with what the consumer knows if it was delivered. */
export function describe(q: Requests, m: Stored, pending?: PendingJob): Found {
  const found = newFound(q, q.config.stream, m, jobSubject(m), m.seq);
  const { info } = found;
  if (m.header.get(names.schedule)) {
    info.state = "delayed";
    info.due = m.nextRun;
  }
  if (!pending) return found;
  const ended = pending.attempts?.at(-1)?.ended;
  info.state = stateOf(pending);
  info.attempts = pending.deliveries;
  if (info.state === "retrying" && pending.due) info.due = new Date(pending.due);
  if (ended) info.reason = ended.replace(/^.*?: /, "");
  return found;
}

export function stateOf({ state }: PendingJob): State {
  if (state === "in_flight") return "running";
  return state === "given_up" ? state : "retrying";
}

function newFound(q: Requests, stream: string, m: Stored, subject: string, seq: number): Found {
  const ref = Ref.of(subject, q.config.subject, m.header, seq);
  const [tenant, kind, last] = split(subject, q.config.subject);
  const info: JobInfo = {
    ref: ref.toString(),
    state: "waiting",
    tenant: textOf(tenant),
    kind: textOf(kind),
    key: textOf(ref.shared ? last : ref.key),
    id: textOf(ref.id),
    seq,
    data: parseOrNothing(m.text),
    headers: usersHeaders(m.header),
    priority: m.header.get(names.priority) || undefined,
    attempts: 0,
    time: new Date(m.time),
    tracked: isTracked(m.header, ref),
  };
  return { info, ref, stream, at: m.seq, time: m.time };
}

/** Returns the job of a dead letter, unless the letter has left. */
export async function readDead(q: Requests, stream: string, letter: Letter) {
  const m = await read(q, stream, { seq: letter.seq });
  if (!m) return undefined;
  const found = newFound(q, stream, m, letter.subject, letter.stream_seq);
  found.info.state = "dead";
  found.info.attempts = letter.deliveries;
  found.info.reason = letter.reason;
  return found;
}

/** Returns the job of the record of its end. */
export function describeEnded(stream: string, m: Stored): Found {
  const { ref: name, seq, state, attempts = 0, data, progress, output } = parseRecord(m);
  const ref = Ref.parse(name);
  if (!ref || !state) throw new Error(`${m.subject} is not the record of a job`);
  const info: JobInfo = {
    ref: name,
    state,
    tenant: textOf(ref.tenant),
    kind: textOf(ref.kind),
    key: textOf(ref.key),
    id: textOf(ref.id),
    seq,
    data,
    headers: {},
    attempts,
    time: new Date(m.time),
    tracked: true,
    progress,
    output,
  };
  return { info, ref, stream, at: m.seq, time: m.time };
}

/** Returns the info of a job, with the progress of a tracked job that has begun. */
export async function withProgress(q: Requests, { info, ref }: Found): Promise<JobInfo> {
  const hasEnded = info.state === "done" || info.state === "cancelled";
  if (!info.tracked || info.attempts === 0 || hasEnded) return info;
  const stored = await readRecord(q, ref, "progress");
  const record = stored && parseRecord(stored.m);
  // With another sequence, the record is that of an earlier job with this ref.
  return record?.seq === info.seq ? { ...info, progress: record.progress } : info;
}
