import type { Msg } from "@nats-io/nats-core";
import { judge, MisfitError, otherType, PermanentError, PutOffError } from "./failure.js";
import type { Verdict } from "./failure.js";
import { checked, type FollowUp, type FollowUpOptions, oneResult } from "./follow_up.js";
import { type HeaderReader, names, noHeaders, usersHeaders } from "./headers.js";
import type { ChildInfo } from "./info.js";
import type { KindOptions, RunningJob } from "./job.js";
import { reasonOf } from "./reason.js";
import { isTracked, Ref } from "./ref.js";
import { split, textOf } from "./subjects.js";

export type Delivery = Pick<Msg, "subject" | "reply" | "string"> & {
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
  childrenOf(attempt: Attempt): Promise<ChildInfo[]>;
}

export const stopped = () => new PutOffError(0, "the worker has stopped");

const carriageReturn = 13;
const lineFeed = 10;
const trackName = new TextEncoder().encode(names.track);

/**
 * Looks for the header of a tracked job in the bytes of a message, because the client takes a sixth
 * of a short job's time to parse the headers. It has no public way to read these bytes.
 */
function mayHaveTrackHeader(m: Delivery): boolean {
  const { _rdata: bytes } = m as { _rdata?: Uint8Array };
  if (!bytes) return true;
  for (let i = 0; i < bytes.length; i++) {
    if (bytes[i] !== lineFeed) continue;
    if (bytes[i + 1] === carriageReturn) return false; // the headers have ended
    let same = 0;
    while (same < trackName.length && bytes[i + 1 + same] === trackName[same]) same++;
    if (same === trackName.length) return true;
  }
  return false;
}

const noOptions: KindOptions = {};

/**
 * A delivery of a job, with all that its worker and its handler note about it. It reads headers and
 * creates signals on demand, because each costs as much as a short job.
 */
export class Attempt {
  readonly job: View;
  readonly kind: string;
  readonly reply: string;
  /** Its index in Held. */
  place = 0;
  options = noOptions;
  result?: { subject: string; value: unknown };
  followUp?: FollowUp;
  output?: unknown;
  /** As JSON. */
  progress?: string;
  progressIsNew = false;
  progressSent = -Infinity;
  /** Is unset while the job waits for a place. */
  began?: number;
  deadline = Infinity;
  finished = false;
  isCancelled = false;
  /** When the server last showed that it has the job. */
  confirmed = 0;
  /** Counts the signs of a cancel that the server has not confirmed or denied yet. */
  hints = 0;
  /** "In progress" would replace the delay of the retry with the ack wait. */
  nakked = false;
  private readonly view: View;
  private readonly hasOwnSubject: boolean;
  private hasData = false;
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
    const job = (this.view = new View(this, subject, textOf(tenant), textOf(kind), textOf(last)));
    this.kind = job.kind;
    this.job = new Proxy(job, withOwnGetters);
    // In an operator's queue, another program may have chosen such a key.
    if (last.startsWith("~") && (host.isNamed || !this.ref.shared)) job.key = "";
  }

  /**
   * Reads a number of the ack subject, whose longer form has a domain and an account before it. It
   * is 0 if an import from another account hides that subject.
   */
  number(index: number): number {
    const tokens = this.reply.split(".");
    return Number(tokens[(tokens.length === 9 ? 4 : 6) + index] ?? 0);
  }

  get header(): HeaderReader {
    return this.m.headers ?? noHeaders;
  }

  get ref(): Ref {
    return (this.name ??= Ref.of(this.job.subject, this.host.prefix, this.header, this.job.seq));
  }

  get tracked(): boolean {
    const mayBe = this.hasOwnSubject || this.host.isNamed;
    if (!mayBe || !mayHaveTrackHeader(this.m)) return false;
    return this.header.get(names.track) !== "" && isTracked(this.header, this.ref);
  }

  /** An ack is not enough for the job, once its handler has succeeded. */
  get endsByRequest(): boolean {
    return this.followUp !== undefined || this.tracked;
  }

  /** In milliseconds. It is huge if the ack subject is hidden. */
  get age(): number {
    return Date.now() - this.number(3) / 1e6;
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

  /** Returns the job for onError, with its data also if it has not begun. */
  get reported(): RunningJob {
    try {
      if (!this.hasData) this.readData();
    } catch {
      // The data is then the payload's text.
    }
    return this.job;
  }

  private readData(): void {
    const text = this.m.string();
    this.hasData = true;
    try {
      this.view.data = JSON.parse(text);
    } catch (cause) {
      this.view.data = text;
      throw new PermanentError(`unreadable payload: ${reasonOf(cause)}`, { cause });
    }
  }

  /** Reads the data, and throws if the handler should not get it. */
  parse(): void {
    this.readData();
    try {
      if (this.options.check?.(this.view.data) === false) throw new Error("it fails the check");
    } catch (cause) {
      throw new MisfitError(`unreadable payload: ${reasonOf(cause)}`, otherType, { cause });
    }
  }

  setProgress(value: unknown): void {
    if (!this.tracked || this.finished) return;
    this.progress = JSON.stringify(value) ?? "null";
    this.progressIsNew = true;
    if (performance.now() - this.progressSent >= 1000) this.host.sendProgress(this);
  }
}

/** The job as its handler sees it. */
class View implements RunningJob {
  data: unknown;
  readonly #of: Attempt;

  constructor(
    of: Attempt,
    readonly subject: string,
    readonly tenant: string,
    readonly kind: string,
    public key: string,
  ) {
    this.#of = of;
  }

  get attempt(): number {
    return this.#of.number(0);
  }

  get seq(): number {
    return this.#of.number(1);
  }

  get id(): string {
    return textOf(this.#of.ref.id);
  }

  get ref(): string {
    return this.#of.ref.toString();
  }

  get headers(): Record<string, string> {
    return usersHeaders(this.#of.header);
  }

  get group(): string {
    return textOf(this.#of.header.get(names.group).split(".")[1] ?? "");
  }

  get addedAt(): Date {
    return new Date(this.#of.header.get(names.added) || this.#of.number(3) / 1e6);
  }

  // These two are getters, because functions of its own would slow each job down.
  get children(): RunningJob["children"] {
    return <Output>() => this.#of.host.childrenOf(this.#of) as Promise<ChildInfo<Output>[]>;
  }

  get followUp(): RunningJob["followUp"] {
    return (queue, kind, data, options: FollowUpOptions = {}) => {
      if (this.#of.followUp) throw new Error(oneResult);
      this.#of.followUp = checked({ queue, kind, data, options }, this.tenant);
    };
  }

  get lastAttempt(): boolean {
    return this.attempt >= Math.min(this.#of.attempts || Infinity, this.#of.host.ceiling);
  }

  get signal(): AbortSignal {
    return this.#of.signal;
  }

  get stopping(): AbortSignal {
    return this.#of.stopping;
  }

  setResult = (subject: string, value: unknown): void => {
    this.#of.result = { subject, value };
  };

  setProgress = (value: unknown): void => this.#of.setProgress(value);
}

const getters = Object.getOwnPropertyNames(View.prototype).filter((name) => name !== "constructor");

/**
 * Shows a job's getters as its own members, so that `{ ...job }` copies them. Defining them on each
 * job would make an empty job a third slower.
 */
const withOwnGetters: ProxyHandler<View> = {
  get: (job, name) => Reflect.get(job, name),
  ownKeys: (job) => [...new Set([...Reflect.ownKeys(job), ...getters])],
  getOwnPropertyDescriptor(job, name) {
    const own = Reflect.getOwnPropertyDescriptor(job, name);
    if (own || !getters.includes(String(name))) return own;
    return { get: () => Reflect.get(job, name), enumerable: true, configurable: true };
  },
};
