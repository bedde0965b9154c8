import type { Msg } from "@nats-io/nats-core";
import { judge, MisfitError, PermanentError, PutOffError, reasonOf } from "./failure.js";
import type { Verdict } from "./failure.js";
import { type HeaderReader, names, noHeaders, usersHeaders } from "./headers.js";
import type { KindOptions, RunningJob } from "./job.js";
import { isTracked, Ref } from "./ref.js";
import { split, textOf } from "./subjects.js";

export type Delivery = Pick<Msg, "subject" | "reply" | "json" | "string"> & {
  headers?: HeaderReader;
};

/** What an attempt needs of its worker. */
export interface Host {
  /** How the subjects of jobs begin. */
  readonly prefix: string;
  /** A job of a named queue can be tracked without a subject of its own. */
  readonly isNamed: boolean;
  /** The consumer's attempts. */
  readonly ceiling: number;
  readonly isStopping: boolean;
  sendProgress(attempt: Attempt): void;
}

export const stopped = () => new PutOffError(0, "the worker has stopped");

const noOptions: KindOptions = {};

/**
 * A delivery of a job, with all that its worker and its handler note about it. It reads headers and
 * creates signals on demand, because each costs as much as a short job.
 */
export class Attempt {
  readonly job: View;
  readonly reply: string;
  options = noOptions;
  result?: { subject: string; value: unknown };
  output?: unknown;
  /** As JSON. */
  progress?: string;
  progressIsNew = false;
  progressSent = -Infinity;
  /** Is unset while the job waits for a place. */
  began?: number;
  deadline = Infinity;
  finished = false;
  /** "In progress" would replace the delay of the retry with the ack wait. */
  nakked = false;
  private readonly hasOwnSubject: boolean;
  private name?: Ref;
  private aborter?: AbortController;
  private stopper?: AbortController;

  constructor(
    readonly m: Delivery,
    readonly host: Host,
  ) {
    const { subject } = m;
    const [tenant, kind, last] = split(subject, host.prefix);
    this.reply = m.reply ?? "";
    this.hasOwnSubject = last !== "";
    this.job = new View(this, subject, textOf(tenant), textOf(kind), textOf(last));
    // The last five tokens of an ack subject are numbers. An import from another account hides it.
    const tokens = this.reply.split(".");
    const first = tokens.length === 9 ? 4 : 6;
    this.job.attempt = Number(tokens[first] ?? 0);
    this.job.seq = Number(tokens[first + 1] ?? 0);
    if (last.startsWith("~") && !this.ref.shared) this.job.key = "";
  }

  get header(): HeaderReader {
    return this.m.headers ?? noHeaders;
  }

  get ref(): Ref {
    return (this.name ??= Ref.of(this.job.subject, this.host.prefix, this.header, this.job.seq));
  }

  get tracked(): boolean {
    const mayBe = this.hasOwnSubject || this.host.isNamed;
    return mayBe && this.header.get(names.track) !== "" && isTracked(this.header, this.ref);
  }

  /** In milliseconds. It is huge if the ack subject is hidden. */
  get age(): number {
    const tokens = this.reply.split(".");
    return Date.now() - Number(tokens[tokens.length === 9 ? 7 : 9] ?? 0) / 1e6;
  }

  /** The attempts of the job or its kind, or 0. */
  get attempts(): number {
    const own = Math.floor(Number(this.header.get(names.attempts)));
    return own > 0 ? own : (this.options.attempts ?? 0);
  }

  get signal(): AbortSignal {
    return (this.aborter ??= new AbortController()).signal;
  }

  get stopping(): AbortSignal {
    this.stopper ??= new AbortController();
    if (this.host.isStopping) this.noteStop();
    return this.stopper.signal;
  }

  abort(reason: Error): void {
    (this.aborter ??= new AbortController()).abort(reason);
  }

  noteStop(): void {
    this.stopper?.abort(stopped());
  }

  judge(error: unknown): Verdict {
    return judge(error, this.job.attempt, this.attempts, this.options.retryAfter);
  }

  /** Reads the data, and throws if the handler should not get it. */
  parse(): void {
    try {
      this.job.data = this.m.json();
    } catch (cause) {
      throw new PermanentError(`unreadable payload: ${reasonOf(cause)}`, { cause });
    }
    try {
      if (this.options.check?.(this.job.data) === false) throw new Error("it fails the check");
    } catch (cause) {
      throw new MisfitError(`unreadable payload: ${reasonOf(cause)}`, true, { cause });
    }
  }

  setProgress(value: unknown): void {
    if (!this.tracked || this.finished) return;
    this.progress = JSON.stringify(value) ?? "null";
    this.progressIsNew = true;
    if (performance.now() - this.progressSent >= 1000) this.host.sendProgress(this);
  }
}

/** The job as its handler sees it. All its members are its own, so `{ ...job }` copies them. */
class View implements RunningJob {
  data: unknown;
  seq = 0;
  attempt = 0;
  declare readonly id: string;
  declare readonly ref: string;
  declare readonly headers: Record<string, string>;
  declare readonly lastAttempt: boolean;
  declare readonly signal: AbortSignal;
  declare readonly stopping: AbortSignal;
  readonly #of: Attempt;

  static readonly #onDemand = Object.entries<(a: Attempt) => unknown>({
    id: (a) => textOf(a.ref.id),
    ref: (a) => a.ref.toString(),
    headers: (a) => usersHeaders(a.header),
    lastAttempt: (a) => a.job.attempt >= Math.min(a.attempts || Infinity, a.host.ceiling),
    signal: (a) => a.signal,
    stopping: (a) => a.stopping,
  }).map(([name, read]) => ({
    name,
    descriptor: {
      enumerable: true,
      get(this: View) {
        return read(this.#of);
      },
    },
  }));

  constructor(
    of: Attempt,
    readonly subject: string,
    readonly tenant: string,
    readonly kind: string,
    public key: string,
  ) {
    this.#of = of;
    for (const { name, descriptor } of View.#onDemand) {
      Object.defineProperty(this, name, descriptor);
    }
  }

  setResult = (subject: string, value: unknown): void => {
    this.#of.result = { subject, value };
  };

  setProgress = (value: unknown): void => this.#of.setProgress(value);
}
