import { nuid } from "@nats-io/nats-core";
import { codes } from "./answer.js";
import { names, setHeaders } from "./headers.js";
import { type Named, normalPriority } from "./named.js";
import { asOptions, checkOption } from "./options.js";
import { Ref } from "./ref.js";
import type { Message, QueueConfig, Requests } from "./requests.js";
import { last, refOfStored, type Stored, trackedStream } from "./stored.js";
import { checkSubject, token } from "./subjects.js";

/** The options that a job and a repeated job have in common. */
export interface CommonOptions {
  /** Such as a customer; "default" by default. */
  tenant?: string;
  /** One of the queue's priorities; "normal" by default. */
  priority?: string;
  /** The most attempts of the job, up to those of the queue. */
  attempts?: number;
  /**
   * Texts that travel beside the data, such as the context of a trace. Names keep their case, and
   * may not begin with "Nats-" or "Weir-".
   */
  headers?: Record<string, string>;
}

/** The options of add. Without them, a job runs now. */
export interface AddOptions extends CommonOptions {
  /**
   * Makes the job unique. While the queue has a job with the same tenant, kind and key, add adds
   * nothing and reports a duplicate.
   */
  key?: string;
  /** The job runs after this many milliseconds. */
  delay?: number;
  /** The job runs at this time. */
  at?: Date;
  /**
   * Makes it safe to repeat the call. Within the queue's duplicate window, add adds no second job
   * with the same tenant, kind and id, even if the first is done.
   */
  jobId?: string;
  /** Keeps the job's progress and output, so that wait can be called. */
  track?: boolean;
}

/** The outcome of add. */
export interface Added {
  /** The number by which weir jobs knows the job now; 0 for a duplicate. */
  seq: number;
  /** The key or the id was taken, so nothing was added. */
  duplicate: boolean;
  /**
   * Names the job until its end, for calls such as get, wait and cancel. For a duplicate, it names
   * the earlier job, unless that has the same jobId and another key.
   */
  ref: string;
}

/** One job for addMany. */
export interface Item<T> {
  /** As in add. */
  data: T;
  /** As in add. */
  options?: AddOptions;
}

/** Describes a job to a hook. */
export interface Adding {
  /** As it was passed to add, or "default". */
  readonly tenant: string;
  /** As it was passed to add. */
  readonly kind: string;
  /** As it was passed to add, or empty. */
  readonly key: string;
  /** As it was passed to add. */
  readonly data: unknown;
  /** The hook may change them before it calls next. */
  headers: Record<string, string>;
}

/** Runs around each add, and around each job of addMany. next stores the job. */
export type AddHook = (job: Adding, next: () => Promise<Added>) => Promise<Added>;

const maxId = 200;
const expected = [codes.subjectTaken];

export function refOfOptions(kind: string, { tenant, key, jobId }: AddOptions): Ref {
  checkOption("tenant", tenant, "text");
  checkOption("key", key, "text");
  checkOption("jobId", jobId, "text");
  const keyToken = key ? token(key) : "";
  const id = jobId ? token(jobId) : "";
  return new Ref(tenant ? token(tenant) : "default", token(kind), keyToken, id);
}

interface Place {
  config: Pick<Required<QueueConfig>, "stream" | "subject" | "later">;
  named?: Named;
}

/** Returns the headers that a job and a repeated job have in common. */
export function headerOf({ config, named }: Place, options: CommonOptions, track = false) {
  const { attempts, headers } = options;
  const priority = options.priority || (named && normalPriority);
  checkOption("priority", options.priority, "text");
  checkOption("attempts", attempts, "a whole number from 0");
  checkOption("headers", headers, "an object");
  // The subjects of a named queue already say which stream has them.
  const header: Record<string, string> = named ? {} : { "Nats-Expected-Stream": config.stream };
  if (priority) {
    if (!/^[\w-]+$/.test(priority)) throw new Error("a priority has only letters, digits, - and _");
    named?.checkJob(priority, attempts ?? 0);
    header[names.priority] = priority;
  }
  if (attempts) header[names.attempts] = String(attempts);
  if (track || named?.track) header[names.track] = "true";
  if (headers) setHeaders(header, headers);
  return header;
}

/** Returns the message of a job, and its ref without a sequence. */
export function messageOf(q: Place, kind: string, data: unknown, options: AddOptions) {
  const { delay, track } = asOptions(options);
  let { at } = options;
  const payload = JSON.stringify(data ?? null);
  const { tenant, kind: kindToken, key, id: chosen } = refOfOptions(kind, options);
  checkOption("delay", delay, "a finite number");
  checkOption("at", at, "a valid Date");
  checkOption("track", track, "true or false");
  if (delay && at) throw new Error("a job has either a delay or a time");
  if (delay && delay > 0) at = new Date(Date.now() + delay);
  if (chosen.length > maxId) throw new Error(`an id has at most ${maxId} bytes when it is escaped`);
  // The filters of an operator's queue may count on plain jobs sharing the subject of their kind.
  const shared = !q.named && !key && !chosen && !track;
  const ref = new Ref(tenant, kindToken, key, chosen || nuid.next(), shared ? 0 : undefined);
  const header = headerOf(q, options, track);
  header[names.msgId] = chosen ? `${tenant}.${kindToken}.${chosen}` : ref.id;
  if (chosen || at) header[names.id] = ref.id; // a schedule's job does not get its Nats-Msg-Id
  if (chosen || key) header[names.expectedSeq] = "0";
  let subject = ref.subject(q.config.subject);
  checkSubject(subject);
  if (at) {
    header[names.schedule] = `@at ${at.toISOString()}`;
    header[names.target] = subject;
    subject = ref.laterSubject(q.config.later);
  }
  return { ref, m: { subject, header, data: payload, stored: true, expected } satisfies Message };
}

export async function add(
  q: Requests,
  kind: string,
  data: unknown,
  options: AddOptions,
): Promise<Added> {
  const { ref, m } = messageOf(q, kind, data, options);
  const { config } = q;
  if (options.track && !q.named && !(await trackedStream(q))) {
    throw new Error(`a tracked job needs a stream with the subjects ${config.tracked}.>`);
  }
  if (ref.key) {
    // The publish checks only its own subject for the key, because a wildcard would make the
    // server search all subjects. A job moves from later to now, so this order cannot miss it.
    const holders = [ref.laterSubject(config.later)];
    if (m.header[names.schedule]) holders.push(ref.subject(config.subject));
    for (const subject of holders) {
      const held = await last(q, subject);
      if (held && !held.done) return duplicateOf(q, held);
    }
  }
  // A finished job stays on its subject until the queue's archive has it, so the second try expects
  // that job, and the third that it has left. If all are refused, another job has taken the key.
  for (let tries = 0; tries < 3; tries++) {
    const { error, seq = 0, duplicate, resent } = await q.send(m);
    const hasTakenId = error ? !ref.key : duplicate && options.jobId && !resent;
    if (hasTakenId) return { seq: 0, duplicate: true, ref: ref.toString() };
    if (!error) {
      const bySeq = ref.shared && !m.header[names.id];
      const name = bySeq ? new Ref(ref.tenant, ref.kind, "", ref.id, seq) : ref;
      return { seq, duplicate: false, ref: name.toString() };
    }
    const held = await last(q, m.subject);
    if (held && !held.done) return duplicateOf(q, held);
    m.header[names.expectedSeq] = String(held?.seq ?? 0);
  }
  return { seq: 0, duplicate: true, ref: new Ref(ref.tenant, ref.kind, ref.key, "").toString() };
}

function duplicateOf(q: Requests, held: Stored): Added {
  return { seq: 0, duplicate: true, ref: refOfStored(q, held).toString() };
}
