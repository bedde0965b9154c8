import { type Answer, codes, type Letter, type PendingJob } from "./answer.js";
import { readConsumer } from "./consumer.js";
import { type HeaderReader, names, parseHeaders } from "./headers.js";
import { Ref } from "./ref.js";
import type { Requests } from "./requests.js";

/** A message that was read from a stream. */
export interface Stored {
  subject: string;
  seq: number;
  header: HeaderReader;
  text: string;
  time: string;
  nextRun?: Date;
  /** A finished job that waits for the queue's archive. */
  done: boolean;
}

function fromBase64(text = ""): string {
  const binary = atob(text);
  const bytes = new Uint8Array(binary.length);
  for (let i = 0; i < bytes.length; i++) bytes[i] = binary.charCodeAt(i);
  return new TextDecoder().decode(bytes);
}

/** Returns nothing for a text that is not JSON, as another program may have stored. */
export function parseOrNothing(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Returns the message of a stream that a query selects, if there is one. */
export async function read(q: Requests, stream: string, query: object) {
  const { message: m } = await q.api("STREAM.MSG.GET", stream, query, codes.noMessage);
  if (!m) return undefined;
  const stored: Stored = {
    subject: m.subject,
    seq: m.seq,
    header: parseHeaders(fromBase64(m.hdrs)),
    text: fromBase64(m.data),
    time: m.time,
    nextRun: m.next_run ? new Date(m.next_run) : undefined,
    done: Boolean(m.done),
  };
  return stored;
}

/** Returns the last message on a subject of the queue's stream. */
export function last(q: Requests, subject: string): Promise<Stored | undefined> {
  return read(q, q.config.stream, { last_by_subj: subject });
}

export function repeats(m: Stored): boolean {
  const pattern = m.header.get(names.schedule);
  return pattern !== "" && !pattern.startsWith("@at ");
}

/** Returns the subject that a job has, or will have when it is due. */
export function jobSubject(m: Stored): string {
  return m.header.get(names.schedule) ? m.header.get(names.target) : m.subject;
}

export function refOfStored(q: Requests, m: Stored): Ref {
  return Ref.of(jobSubject(m), q.config.subject, m.header, m.seq);
}

/** Yields the messages that match one of the filters, in their order from a sequence on. */
export async function* scan(q: Requests, stream: string, from: number, ...filters: string[]) {
  const next = async (filter: string, seq: number) => {
    const m = await read(q, stream, { next_by_subj: filter, seq });
    return m ? [{ filter, m }] : [];
  };
  const heads = (await Promise.all(filters.map((filter) => next(filter, from)))).flat();
  for (;;) {
    const first = heads.sort((a, b) => a.m.seq - b.m.seq).shift();
    if (!first) return;
    yield first.m;
    heads.push(...(await next(first.filter, first.m.seq + 1)));
  }
}

/** Narrows a selection to this queue, because queues can share a stream of dead letters. */
export function ownLetters({ config }: Requests, selection: object = {}): object {
  return { ...selection, stream: config.stream, consumer: config.consumer };
}

/** Yields the queue's dead letters that a selection chooses, from a sequence of their stream on. */
export async function* letters(
  q: Requests,
  stream: string,
  from: number,
  selection?: object,
): AsyncGenerator<Letter> {
  for (let page: Answer = { next_seq: from }; page.next_seq !== undefined;) {
    const range = { from_seq: page.next_seq, up_to_seq: page.up_to_seq };
    const data = JSON.stringify({ letters: ownLetters(q, selection), ...range });
    page = await q.scan({ subject: `${q.config.api}.STREAM.MSG.GET.${stream}`, data });
    yield* page.letters ?? [];
  }
}

/** Yields the jobs that were delivered and are not finished, from a sequence on. */
export async function* pending(q: Requests, from: number): AsyncGenerator<PendingJob, void> {
  for (let page: Answer = { next_seq: from }; page.next_seq !== undefined;) {
    page = await q.ask(q.consumerAPI("PENDING"), { from_seq: page.next_seq, limit: 1000 });
    yield* page.messages ?? [];
  }
}

/** Returns the info of a stream, whose total counts the subjects that match a filter. */
export function countSubjects(q: Requests, stream: string, filter: string): Promise<Answer> {
  const beyondAll = 1 << 30; // so that the server lists none
  return q.api("STREAM.INFO", stream, { subjects_filter: filter, offset: beyondAll });
}

async function streamWith(q: Requests, subject: string): Promise<string | undefined> {
  return (await q.ask(`${q.config.api}.STREAM.NAMES`, { subject })).streams?.[0];
}

/** Returns where the queue's dead letters are, if it has any. */
export async function deadLetters(q: Requests) {
  if (q.named) return { stream: q.named.deadStream, subject: q.named.deadSubject };
  const subject = (await readConsumer(q)).metadata["weir.dead_letter"];
  const stream = subject && (await streamWith(q, subject));
  return stream ? { stream, subject } : undefined;
}

/** Returns the stream with the records of tracked jobs, if there is one. */
export async function trackedStream(q: Requests): Promise<string | undefined> {
  return q.named?.trackedStream ?? streamWith(q, `${q.config.tracked}.>`);
}
