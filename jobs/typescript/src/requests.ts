import { headers, type NatsConnection, type PermissionViolationError } from "@nats-io/nats-core";
import { type Answer, codeOf, codes, RefusedError } from "./answer.js";
import { names } from "./headers.js";
import { Link, LostError } from "./link.js";
import { checkOptions } from "./options.js";
import { reasonOf } from "./reason.js";
import { checkSubject } from "./subjects.js";

/** Names the parts of a queue that an operator has created. The defaults fit queue.conf. */
export interface QueueConfig {
  /** "JOBS" by default. */
  stream?: string;
  /** "workers" by default. */
  consumer?: string;
  /** How the subjects of jobs begin; "jobs" by default. */
  subject?: string;
  /** How the subjects of delayed and repeated jobs begin; "later" by default. */
  later?: string;
  /** The prefix of JetStream's API, for a domain or an import; "$JS.API" by default. */
  api?: string;
  /** How the subjects of the records of tracked jobs begin; "tracked" by default. */
  tracked?: string;
}

// This bounds the repeats of a request. It is well within the two minutes for which a queue
// remembers the id of a request. All times are in milliseconds.
const patience = 30_000;
export const firstWait = 2000; // for the first answer
const laterWait = 5000; // for the answer to a repeat
export const slowWait = 20_000;
const pause = 100;
// Beside these waits, a request and those before it may take as long as on a line of 1 Mbit/s.
const timePerByte = 0.008;
// A queue may never have answered for so long, before its servers are in doubt.
const doubtAfter = 6000;

const tooOld =
  "the library needs Weir 0.11.0 or later on all servers, and neither an older one nor nats-server answers";
const nobody =
  "no JetStream gets the request: it needs Weir 0.11.0 or later, and behind a leaf node " +
  "a domain for the queue's JetStream, whose prefix such as $JS.hub.API is the queue's option api";

// A restart of a server can cause these errors.
const passing = [codes.unavailable, codes.busy, codes.ackTimeout];

/** Begins the name of a named queue's stream. */
export const namedPrefix = "QUEUE_";

const encoder = new TextEncoder();

/** A request that is safe to repeat. */
export interface Message {
  subject: string;
  data: Uint8Array;
  header?: Record<string, string>;
  /** For each answer, if the server takes longer than usual. */
  wait?: number;
  /** The most that its answer has, if that can be much. */
  answerSize?: number;
  /** It outlasts any outage of a queue that has answered before. */
  isEndless?: boolean;
  /** Its caller has left, so it is not repeated. */
  isOver?: boolean;
}

export const plainMessage = (
  subject: string,
  data: string,
  header?: Message["header"],
): Message => ({ subject, data: encoder.encode(data), header });

// Errors are told apart by their names, because a program can have two copies of the client.
const named = <N extends string>(error: unknown, name: N): error is Error & { name: N } =>
  error instanceof Error && error.name === name;

export const isDenial = (error: unknown): error is PermissionViolationError =>
  named(error, "PermissionViolationError");

export const denied = (cause: Error) =>
  new Error(`${cause.message}: allow that subject in the user's permissions`, { cause });

/** A call got no answer, so it may have taken effect. */
export class UnknownOutcomeError extends Error {
  override name = "UnknownOutcomeError";
}

function unanswered({ subject }: Message, cause?: Error): Error {
  const text = `no answer on ${subject}, so the outcome is unknown: ${cause?.message}`;
  return new UnknownOutcomeError(text, { cause });
}

/** Puts a text before an error, whose outcome stays unknown if it was. */
export function within(text: string, cause: unknown): Error {
  const Kind = cause instanceof UnknownOutcomeError ? UnknownOutcomeError : Error;
  return new Kind(`${text}: ${cause instanceof Error ? cause.message : reasonOf(cause)}`, {
    cause,
  });
}

function checkConnection(nc: NatsConnection | undefined): void {
  const cure = 'use connect of "weir-jobs/node"';
  if (typeof nc?.request !== "function") {
    throw new TypeError(`a queue needs a connection first: ${cure}, and Queue.declare(nc, name)`);
  }
  // Only that client has the method. Its errors have other names, so no request would be repeated.
  if ("jetstream" in nc) {
    throw new TypeError(`a connection of the package nats 2 does not work: ${cure}`);
  }
}

/** Sends the requests of one queue until they are answered. */
export class Requests {
  readonly config: Required<QueueConfig>;
  /** The prefixes of an operator's queue. Is empty for a named one. */
  readonly layout: string;
  /** Is known only of a named queue. */
  isOrdered = false;
  readonly isNamed: boolean;
  private shared?: Link;

  constructor(
    readonly nc: NatsConnection,
    config: QueueConfig,
    /** Is empty for an operator's queue. */
    readonly name = "",
  ) {
    this.isNamed = name !== "";
    checkConnection(nc);
    checkOptions(config, {
      stream: "text",
      consumer: "text",
      subject: "text",
      later: "text",
      api: "text",
      tracked: "text",
    });
    this.config = {
      stream: config.stream || "JOBS",
      consumer: config.consumer || "workers",
      subject: config.subject || "jobs",
      later: config.later || "later",
      api: config.api || "$JS.API",
      tracked: config.tracked || "tracked",
    };
    const { subject, later, tracked } = this.config;
    this.layout = this.isNamed ? "" : `${subject} ${later} ${tracked}`;
  }

  get link(): Link {
    return (this.shared ??= Link.of(this.nc, `${this.config.api} ${this.config.stream}`));
  }

  /** Refuses a queue that a request to this one cannot name. */
  checkReaches(other: Requests | undefined): asserts other {
    if (other?.isNamed && other.config.api === this.config.api) return;
    throw new TypeError("a child or a follow-up needs a declared queue in the same JetStream");
  }

  /** Returns the subject of a request about jobs, such as "USE.OPEN". */
  jobAPI(verb: string): string {
    return `${this.config.api}.JOB.${verb}.${this.config.stream}.${this.config.consumer}`;
  }

  get pullSubject(): string {
    return `${this.config.api}.CONSUMER.MSG.NEXT.${this.config.stream}.${this.config.consumer}`;
  }

  /** The subject of the advisory about a job that has left the queue unfinished. */
  get cancelSubject(): string {
    const { stream, consumer } = this.config;
    return `$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.${stream}.${consumer}`;
  }

  /** Returns a request about the queue's jobs. */
  message(subject: string, data: string): Message {
    // Servers assume the default prefixes, unless the stream's name is that of a named queue.
    const isAssumed =
      this.layout === "jobs later tracked" && !this.config.stream.startsWith(namedPrefix);
    const header = this.isNamed || isAssumed ? undefined : { [names.layout]: this.layout };
    return plainMessage(subject, data, header);
  }

  request(verb: string, body?: object): Message {
    return this.message(this.jobAPI(verb), JSON.stringify(body) ?? "");
  }

  ask(verb: string, body?: object, answerSize?: number): Promise<Answer> {
    return this.send({ ...this.request(verb, body), answerSize });
  }

  /** Waits until the queue has room for another request, and sends it. */
  async send(m: Message): Promise<Answer> {
    const began = Date.now();
    const places = Link.placesFor(m.data, m.answerSize);
    await this.link.take(places);
    return this.sendAdmitted(m, began, places);
  }

  /**
   * Sends a request that has taken its places, and releases them. The wait for them counts for its
   * patience only while no request is answered.
   */
  async sendAdmitted(m: Message, began: number, places: number): Promise<Answer> {
    try {
      const left = Math.max(began, this.link.answered) + patience - Date.now();
      if (left < 0) throw unanswered(m, new Error("no server answers the requests before it"));
      return await this.sendNow(m, left);
    } finally {
      this.link.release(places);
    }
  }

  /** Does not wait for room, so that a worker's answers never wait behind adds. */
  async sendNow(m: Message, repeatFor = patience): Promise<Answer> {
    const { link, nc } = this;
    const end = Date.now() + repeatFor;
    let onlineSince = Date.now();
    let server = nc.info;
    let mayLackStream = Boolean(m.header?.[names.ack]);
    checkSubject(m.subject);
    this.checkSize(m);
    for (let wait = firstWait; ; wait = laterWait) {
      let failure: Error;
      try {
        return await this.try(m, m.wait ?? wait);
      } catch (error) {
        failure = passingFailure(m, error);
      }
      if (nc.info?.client_id !== server?.client_id) {
        onlineSince = Date.now();
        server = nc.info;
      }
      if (mayLackStream && isUnheard(failure)) {
        mayLackStream = false; // one look is enough
        await this.checkStream(m.subject);
      }
      if (!link.isHeard && Date.now() - onlineSince > doubtAfter) await this.checkServers(m);
      const isOverdue = Date.now() > end && !(m.isEndless && link.isHeard);
      if (isOverdue || m.isOver) throw unanswered(m, failure);
      await new Promise((resume) => setTimeout(resume, pause));
    }
  }

  /** Gives the client's refusal of a large message the code that a stream would give it. */
  private checkSize({ data, header = {} }: Message): void {
    let size = data.length;
    for (const name in header) size += `NATS/1.0\r\n${name}: ${header[name]}\r\n\r\n`.length;
    if (size > (this.nc.info?.max_payload ?? Infinity)) {
      throw new RefusedError({
        err_code: codes.tooLarge,
        description: "max_payload size exceeded",
      });
    }
  }

  /** Sends a request once. */
  async try(m: Message, wait: number): Promise<Answer> {
    const { link } = this;
    const header = m.header && headers();
    // Each name comes once, and set would first search for it.
    for (const name in m.header) header?.append(name, m.header[name] ?? "");
    link.bytes += m.data.length;
    try {
      const timeout = Math.round(wait + link.bytes * timePerByte);
      const reply = await link.untilReconnect(
        this.nc.request(m.subject, m.data, { timeout, headers: header }),
      );
      link.isHeard = true;
      const answer = reply.data.length > 0 ? reply.json<Answer>() : {}; // that to an ack is empty
      if (!passing.includes(answer.error?.err_code ?? 0)) link.answered = Date.now();
      if (answer.error) throw new RefusedError(answer.error);
      return answer;
    } finally {
      link.bytes -= m.data.length;
    }
  }

  /** Throws if the connection works, and yet the simplest request about jobs gets no answer. */
  private async checkServers(m: Message): Promise<void> {
    if (!(await succeeds(() => this.nc.flush()))) return;
    try {
      await this.try(this.request("USE.OPEN"), firstWait);
    } catch (error) {
      if (this.link.isHeard) return;
      if (isUnheard(error)) throw unanswered(m, new Error(nobody));
      if (named(error, "TimeoutError")) throw unanswered(m, new Error(tooOld));
    }
  }

  /** Tells a missing stream from one that has no leader at the moment. */
  private async checkStream(subject: string): Promise<void> {
    const query = plainMessage(`${this.config.api}.STREAM.NAMES`, JSON.stringify({ subject }));
    const answer = await this.try(query, firstWait).catch(() => undefined);
    if (answer && !answer.streams?.length) {
      const advice = "create the stream, or add that to its subjects";
      throw new Error(`no stream has the subject ${subject}: ${advice}`);
    }
  }
}

const isUnheard = (error: unknown) => error instanceof Error && named(error.cause, "NoResponders");

/** Returns an error if a repeat may cure it, and throws all others. */
function passingFailure(m: Message, error: unknown): Error {
  if (error instanceof LostError || passing.includes(codeOf(error))) return error as Error;
  if (named(error, "ClosedConnectionError")) throw unanswered(m, error);
  if (!named(error, "TimeoutError") && !named(error, "RequestError")) throw error;
  if (isDenial(error.cause)) {
    const wasSent = error.cause.operation === "subscription";
    throw wasSent ? unanswered(m, denied(error.cause)) : denied(error.cause);
  }
  return error;
}

/** Bounds a call that waits for ever without a server. */
export async function succeeds(call: () => Promise<void>, wait = firstWait): Promise<boolean> {
  let timer;
  const late = new Promise<boolean>((end) => (timer = setTimeout(end, wait, false)));
  try {
    return await Promise.race([call().then(() => true), late]);
  } catch {
    return false;
  } finally {
    clearTimeout(timer);
  }
}
