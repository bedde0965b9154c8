import type { Msg } from "@nats-io/nats-core";
import { textOf } from "./subjects.js";

/** One attempt to run a job. */
export interface Job<T = unknown> {
  /** The parsed JSON. Nothing checks that it has the type T. */
  readonly data: T;
  readonly subject: string;
  /** The tokens of the subject, as text; empty if it lacks them. */
  readonly tenant: string;
  readonly kind: string;
  readonly key: string;
  /** The number by which weir jobs knows the job. */
  readonly seq: number;
  /** Counted from 1. */
  readonly attempt: number;
  /** Is aborted at the job's time limit. */
  readonly signal: AbortSignal;
  /**
   * Names a value to store as JSON on a subject of any stream. If the handler returns, the server
   * stores it together with the ack, so a job has one result even if it runs twice. Use token for
   * parts of the subject that come from users.
   */
  setResult(subject: string, value: unknown): void;
}

/**
 * A function for each kind of job. If it throws, the job is tried again as the consumer says, and
 * the error's message is the reason. The handler of the empty kind gets the jobs without another.
 * Only with that handler can a kind be left out.
 */
export type Handlers<Jobs> =
  (EachKind<Jobs> & Partial<OtherKinds<Jobs>>) | (Partial<EachKind<Jobs>> & OtherKinds<Jobs>);

type EachKind<Jobs> = { [K in keyof Jobs]-?: (job: Job<Jobs[K]>) => unknown };
type OtherKinds<Jobs> = { "": (job: Job<"" extends keyof Jobs ? Jobs[""] : unknown>) => unknown };

/** A failure that no retry can cure, so the job is given up at once. */
export class PermanentError extends Error {
  override name = "PermanentError";
}

/** A failure after which the job waits for delay milliseconds. The attempt counts. */
export class RetryError extends Error {
  override name = "RetryError";

  constructor(
    readonly delay: number,
    message?: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

export class Attempt implements Job {
  data: unknown;
  readonly subject: string;
  readonly tenant: string = "";
  readonly kind: string = "";
  readonly key: string = "";
  result?: { subject: string; value: unknown };
  began?: number; // unset while the job waits for a place
  finished = false;
  inProgress = true; // until its nak
  readonly #m: Msg;
  #controller?: AbortController; // created on demand, because it costs as much as a short job

  /** The prefix ends with a dot. */
  constructor(m: Msg, prefix: string) {
    this.#m = m;
    this.subject = m.subject;
    const { subject } = this;
    if (!subject.startsWith(prefix)) return;
    const tenantEnd = tokenEnd(subject, prefix.length);
    const kindEnd = tokenEnd(subject, tenantEnd + 1);
    this.tenant = textOf(subject.slice(prefix.length, tenantEnd));
    this.kind = textOf(subject.slice(tenantEnd + 1, kindEnd));
    this.key = textOf(subject.slice(kindEnd + 1));
  }

  get reply(): string {
    return this.#m.reply ?? "";
  }

  get attempt(): number {
    return this.#number(0);
  }

  get seq(): number {
    return this.#number(1);
  }

  get signal(): AbortSignal {
    return (this.#controller ??= new AbortController()).signal;
  }

  setResult = (subject: string, value: unknown): void => {
    this.result = { subject, value };
  };

  parse(): void {
    try {
      this.data = this.#m.json();
    } catch (cause) {
      throw new PermanentError(`unreadable payload: ${reasonOf(cause)}`, { cause });
    }
  }

  abort(reason: Error): void {
    (this.#controller ??= new AbortController()).abort(reason);
  }

  /** Reads a number of the ack subject, whose longer form has a domain and an account before it. */
  #number(index: number): number {
    const tokens = this.reply.split(".");
    return Number(tokens[(tokens.length === 9 ? 4 : 6) + index] ?? 0);
  }
}

function tokenEnd(subject: string, start: number): number {
  const dot = subject.indexOf(".", start);
  return dot < 0 ? subject.length : dot;
}

/** Returns as much of an error's text as the server keeps. A handler can throw any value. */
export function reasonOf(error: unknown): string {
  try {
    const own = error instanceof PermanentError || error instanceof RetryError;
    if (own && !error.message) return "the handler gave no reason";
    return String((error instanceof Error && error.message) || error).slice(0, 512);
  } catch {
    return "an error without a text";
  }
}

/** Returns the answer that tells the server of an error. */
export function failed(error: unknown): string {
  const reason = reasonOf(error);
  if (error instanceof PermanentError) return `+TERM ${reason}`;
  if (!(error instanceof RetryError) || !Number.isFinite(error.delay)) {
    return `-NAK ${JSON.stringify({ reason })}`;
  }
  // The server takes 0 for no delay of its own.
  return `-NAK ${JSON.stringify({ reason, delay: `${Math.max(Math.ceil(error.delay), 1)}ms` })}`;
}
