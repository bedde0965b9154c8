import { describe, describeEnded, type Found, type JobInfo } from "./info.js";
import { readDead, withProgress } from "./info.js";
import { readRecord } from "./record.js";
import { Ref } from "./ref.js";
import type { Requests } from "./requests.js";
import { deadLetters, letters, read, refOfStored, repeats, scan, type Stored } from "./stored.js";

export async function get(q: Requests, text: string): Promise<JobInfo | undefined> {
  const ref = Ref.parse(text);
  const found = ref && (await find(q, ref));
  return found && withProgress(q, found);
}

/**
 * Looks in the order in which jobs move, so it cannot miss one. The second look into the queue
 * finds a dead job that was retried meanwhile. It searches only the dead letters since a time.
 */
export async function find(q: Requests, ref: Ref, since?: string): Promise<Found | undefined> {
  const unfinished = await findInQueue(q, ref);
  if (unfinished) return unfinished;
  const record = await readRecord(q, ref, "end");
  const ended = record && describeEnded(record.stream, record.m);
  // If a job with this ref has ended, an earlier dead one does not count.
  const dead = await findDead(q, ref, ended?.time ?? since);
  return dead ?? ended ?? (ref.shared ? undefined : findInQueue(q, ref));
}

/** Returns an unfinished job with its state. */
export async function findInQueue(q: Requests, ref: Ref): Promise<Found | undefined> {
  for (let looks = 1; ; looks++) {
    const m = await findMessage(q, ref);
    if (!m) return undefined;
    const found = describe(q, m);
    if (found.info.state === "delayed") return found;
    const query = { from_seq: m.seq, limit: 1, trace: true };
    const { messages, undelivered } = await q.ask(q.consumerAPI("PENDING"), query);
    if (messages?.[0]?.seq === m.seq) return describe(q, m, messages[0]);
    if (undelivered) return found;
    if (looks === 1) continue; // it has probably ended between the two requests
    found.info.state = "given_up";
    return found;
  }
}

export async function findMessage(q: Requests, ref: Ref): Promise<Stored | undefined> {
  const { stream, subject, later } = q.config;
  const isIt = (m: Stored) => !m.done && !repeats(m) && ref.names(refOfStored(q, m));
  const query = ref.seq ? { seq: ref.seq } : { last_by_subj: ref.laterSubject(later) };
  const first = await read(q, stream, query);
  if (first && isIt(first)) return first;
  if (ref.seq) return undefined;
  for await (const m of scan(q, stream, 0, ref.subject(subject))) {
    if (isIt(m)) return m;
  }
  return undefined;
}

/** Returns the last dead job with a ref. */
async function findDead(q: Requests, ref: Ref, since?: string): Promise<Found | undefined> {
  const stream = (await deadLetters(q))?.stream;
  if (!stream) return undefined;
  const from = since ? (await read(q, stream, { start_time: since }))?.seq : 0;
  if (from === undefined) return undefined;
  const selection = ref.seq ? { seq: ref.seq } : { subject: ref.subject(q.config.subject) };
  let last;
  for await (const letter of letters(q, stream, from, selection)) {
    const found = await readDead(q, stream, letter);
    if (found && ref.names(found.ref)) last = found;
  }
  return last;
}
