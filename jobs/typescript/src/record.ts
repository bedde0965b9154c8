import { nuid } from "@nats-io/nats-core";
import type { Attempt } from "./attempt.js";
import { names } from "./headers.js";
import type { Ref } from "./ref.js";
import type { Requests } from "./requests.js";
import { parseOrNothing, read, type Stored, trackedStream } from "./stored.js";

/**
 * A tracked job has up to two records, of its progress and of its end. While it is in the queue or
 * dead, the queue has its state.
 */
export interface JobRecord {
  ref: string;
  /** Of the job in its queue. */
  seq: number;
  state?: "done" | "cancelled";
  attempts?: number;
  data?: unknown;
  progress?: unknown;
  output?: unknown;
}

// This leaves most of a message to the output.
const maxRecordedData = 64 << 10;

export function endMessage(q: Requests, ref: Ref, end: Omit<JobRecord, "ref">) {
  const isLarge = (JSON.stringify(end.data)?.length ?? 0) > maxRecordedData;
  const record = { ref: ref.toString(), ...end, data: isLarge ? undefined : end.data };
  const header: Record<string, string> = { [names.msgId]: nuid.next() };
  const subject = ref.recordSubject(q.config.tracked, "end");
  return { subject, header, data: JSON.stringify(record), stored: true };
}

/** Stores a new value without waiting for the server, so a value can be lost. */
export function publishProgress(q: Requests, a: Attempt): void {
  if (!a.progressIsNew) return;
  a.progressIsNew = false;
  a.progressSent = performance.now();
  const record = `{"ref":"${a.ref.toString()}","seq":${a.job.seq},"progress":${a.progress}}`;
  try {
    q.nc.publish(a.ref.recordSubject(q.config.tracked, "progress"), record);
  } catch {
    // The value is larger than a message, and the next may not be.
  }
}

/** Returns the message of a job's record with its stream, if there is one. */
export async function readRecord(q: Requests, ref: Ref, which: "progress" | "end") {
  const stream = ref.mayBeTracked && (await trackedStream(q));
  if (!stream) return undefined;
  const m = await read(q, stream, { last_by_subj: ref.recordSubject(q.config.tracked, which) });
  return m && { stream, m };
}

export function parseRecord(m: Stored): JobRecord {
  const record = parseOrNothing(m.text) as JobRecord | undefined;
  if (typeof record?.ref !== "string") throw new Error(`${m.subject} is not the record of a job`);
  return record;
}
