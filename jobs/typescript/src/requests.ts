import { headers, type NatsConnection } from "@nats-io/nats-core";
import { checkOption } from "./options.js";
import { checkSubject } from "./subjects.js";

/** Names the parts of a queue. The defaults fit the manual's queue.conf. */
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
}

// This bounds the repeats of a request. It is well within the two minutes for which a stream
// remembers the id of a message by default. All times are in milliseconds.
const patience = 30_000;
export const firstWait = 2000; // for the first answer
const laterWait = 5000; // for the answer to a repeat
const pause = 100;

/** The codes of the server's errors that the library acts on. */
export const codes = {
  unavailable: 10008,
  noConsumer: 10014,
  noMessage: 10037,
  noStream: 10059,
  otherStream: 10060,
  subjectTaken: 10071,
  busy: 10167,
  noSchedules: 10188,
  badPattern: 10189,
  badTarget: 10190,
  badZone: 10223,
  notPending: 60001,
  ackTimeout: 60002,
};

export interface StoredMessage {
  seq: number;
  hdrs?: string;
  data?: string;
  done?: boolean;
}

export interface ConsumerConfig {
  ack_wait?: number;
  max_batch?: number;
  metadata?: Record<string, string>;
}

/** The fields that the library reads from any of the server's answers. */
interface Answer {
  error?: { err_code: number; description: string };
  seq?: number;
  purged?: number;
  streams?: string[] | null;
  message?: StoredMessage;
  config?: ConsumerConfig;
  /** Only from Weir, about a consumer with options for jobs. */
  jobs?: object;
}

export interface Message {
  subject: string;
  data?: string;
  header?: Record<string, string>;
  /** A stream should have the subject. */
  stored?: boolean;
  /** The code of an error that is an answer like any other. */
  expected?: number;
}

// Errors are told apart by their names, because a program can have two copies of the client.
const named = <N extends string>(error: unknown, name: N): error is Error & { name: N } =>
  error instanceof Error && error.name === name;

export const isDenial = (error: unknown) => named(error, "PermissionViolationError");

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

/** Sends requests until they are answered, so each has to be safe to repeat. */
export class Requests {
  readonly config: Required<QueueConfig>;

  constructor(
    readonly nc: NatsConnection,
    config: QueueConfig,
  ) {
    for (const name of ["stream", "consumer", "subject", "later", "api"] as const) {
      checkOption(name, config[name], "text");
    }
    this.config = {
      stream: config.stream || "JOBS",
      consumer: config.consumer || "workers",
      subject: config.subject || "jobs",
      later: config.later || "later",
      api: config.api || "$JS.API",
    };
  }

  /** Sends a request of JetStream's API about the queue's stream. */
  api(verb: string, body: object, expected?: number): Promise<Answer> {
    const subject = `${this.config.api}.${verb}.${this.config.stream}`;
    return this.send({ subject, data: JSON.stringify(body), expected });
  }

  async send(m: Message, repeatFor = patience): Promise<Answer> {
    checkSubject(m.subject);
    const end = Date.now() + repeatFor;
    let mayLackStream = m.stored;
    for (let wait = firstWait; ; wait = laterWait) {
      let answer: Answer | undefined;
      let failure: Error | undefined;
      try {
        answer = await this.try(m, wait);
      } catch (error) {
        if (named(error, "ClosedConnectionError")) throw unanswered(m, error);
        if (!named(error, "TimeoutError") && !named(error, "RequestError")) throw error;
        if (isDenial(error.cause)) {
          const wasSent = error.cause.message.includes("Subscription to");
          throw wasSent ? unanswered(m, denied(error.cause)) : denied(error.cause);
        }
        failure = error;
      }
      if (answer) {
        if (!answer.error || answer.error.err_code === m.expected) return answer;
        const { err_code: code, description } = answer.error;
        failure = new Error(`${description} (error ${code})${this.advice(code)}`);
        if (![codes.unavailable, codes.busy, codes.ackTimeout].includes(code)) throw failure;
      }
      if (mayLackStream && named(failure?.cause, "NoResponders")) {
        mayLackStream = false; // one look is enough
        if (await this.lacksStream(m.subject)) {
          const advice = "create the stream, or add that to its subjects";
          throw new Error(`no stream has the subject ${m.subject}: ${advice}`);
        }
      }
      if (Date.now() > end) throw unanswered(m, failure);
      await new Promise((resume) => setTimeout(resume, pause));
    }
  }

  private async try(m: Message, timeout: number): Promise<Answer> {
    const header = m.header && headers();
    for (const name in m.header) header?.set(name, m.header[name] ?? "");
    const reply = await this.nc.request(m.subject, m.data, { timeout, headers: header });
    return reply.data.length > 0 ? reply.json<Answer>() : {}; // the answer to an ack is empty
  }

  /** Tells a missing stream from one that has no leader at the moment. */
  private lacksStream(subject: string): Promise<boolean> {
    const names = { subject: `${this.config.api}.STREAM.NAMES`, data: JSON.stringify({ subject }) };
    return this.try(names, firstWait).then(
      (answer) => !answer.error && !answer.streams?.length,
      () => false,
    );
  }

  /** Says what the user has to change after an error. */
  private advice(code: number): string {
    const { stream, consumer, subject, later } = this.config;
    switch (code) {
      case codes.noStream:
        return `: create the stream ${stream}, as queue.conf does`;
      case codes.noConsumer:
        return `: create the consumer ${consumer} of the stream ${stream}, as queue.conf does`;
      case codes.otherStream:
      case codes.badTarget:
        return `: the stream ${stream} needs the subjects ${subject}.> and ${later}.>`;
      case codes.noSchedules:
        return `: set allow_msg_schedules: true in the stream ${stream}`;
      case codes.badPattern:
        return `: write five or six fields such as "0 3 * * *", with weekdays from 0 to 6`;
      case codes.badZone:
        return ": name a zone such as Europe/Berlin";
    }
    return "";
  }
}
