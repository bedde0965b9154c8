import { createInbox, type Msg, nuid, type Subscription } from "@nats-io/nats-core";
import { Attempt, failed, type Job, PermanentError, reasonOf } from "./job.js";
import { checkOption } from "./options.js";
import type { ConsumerConfig, Message, Requests } from "./requests.js";
import { codes, denied, firstWait, isDenial, UnknownOutcomeError } from "./requests.js";
import { checkSubject } from "./subjects.js";

export interface WorkOptions {
  /** How many jobs run at once. The default is the consumer's weir.worker_in_flight, or else 1. */
  concurrency?: number;
  /**
   * The time limit of an attempt in milliseconds, by default an hour. The attempt then fails, and
   * no longer counts as running, even if its handler ignores the job's signal.
   */
  timeout?: number;
  /**
   * Is told of failed jobs and of trouble with the queue, with the job if the error concerns one.
   * By default, console.error prints the errors.
   */
  onError?: (error: Error, job?: Job) => void;
}

export interface Worker {
  /**
   * Asks for no more jobs, and finishes those that the worker has or gets within about a second.
   * Fails if no server answers.
   */
  stop(): Promise<void>;
}

export type AnyHandlers = Record<string, ((job: Job) => unknown) | undefined>;

// A worker asks for this many more jobs if the server keeps to the worker's limit. That saves a
// pull for each job.
const pullAhead = 256;
// From this many milliseconds, a job is worth waiting until its ack has arrived.
const confirmFrom = 100;
// A stop waits this long after its round for the end of a pull.
const lostAfter = 1000;
const ack = new TextEncoder().encode("+ACK");

function consumerAPI({ config }: Requests, verb: string): string {
  return `${config.api}.CONSUMER.${verb}.${config.stream}.${config.consumer}`;
}

export async function startWorker(
  requests: Requests,
  handlers: AnyHandlers,
  options: WorkOptions,
): Promise<Worker> {
  const { concurrency = 0, timeout = 0 } = options;
  checkOption("concurrency", concurrency, "a finite number");
  checkOption("timeout", timeout, "a finite number");
  checkOption("onError", options.onError, "a function");
  const inRange = Number.isInteger(concurrency) && concurrency >= 0 && timeout >= 0;
  if (Object.keys(handlers).length === 0 || !inRange) {
    throw new Error("a worker needs handlers, a whole concurrency and no negative options");
  }
  const { config = {}, jobs } = await requests.send({ subject: consumerAPI(requests, "INFO") });
  if (!jobs) await checkServer(requests);
  return new Puller(requests, new Map(Object.entries(handlers)), options, config);
}

/** Sends a request that only Weir answers. */
async function checkServer(requests: Requests): Promise<void> {
  const subject = consumerAPI(requests, "PENDING");
  try {
    await requests.send({ subject, data: '{"limit":1}' }, 2 * firstWait);
  } catch (cause) {
    if (!(cause instanceof UnknownOutcomeError)) throw cause;
    const why = "nats-server would ignore the delays of retries, and store results more than once";
    throw new Error(`a worker needs Weir, and this server does not answer ${subject}: ${why}`, {
      cause,
    });
  }
}

/**
 * The worker pulls by itself, because the client's consume keeps jobs in a buffer where nothing can
 * keep them alive, and drops them at a stop. It works in rounds of a second. All pulls expire with
 * their round, so the next round replaces any pull that was lost with a server or a connection.
 */
class Puller implements Worker {
  private readonly concurrency: number;
  private readonly timeout: number;
  private readonly round: number;
  private readonly ahead: number;
  private readonly maxBatch: number;
  private readonly prefix: string;
  private readonly onError: (error: Error, job?: Job) => void;
  private readonly sub: Subscription;
  private readonly timer: ReturnType<typeof setInterval>;
  /** The jobs that run, or are in backlog. */
  private readonly held = new Set<Attempt>();
  /** Jobs beyond the concurrency, as a restart of a server can bring. */
  private readonly backlog: Attempt[] = [];
  private limitTimer?: ReturnType<typeof setTimeout>;
  private roundEnd = 0;
  /** How many jobs this round's pulls may still bring. */
  private asked = 0;
  /** How many jobs this round has asked for. */
  private pulled = 0;
  /** How many jobs the pulls of this round and the last may still bring. */
  private open = 0;
  private settled?: () => void;
  private pullQueued = false;
  private connected = true;
  private trouble = "";
  /** Jobs wait in backlog until the pulls have ended. */
  private paused = false;
  private stopping?: Promise<void>;
  private idle?: () => void;
  private ended = false;

  constructor(
    private readonly requests: Requests,
    private readonly handlers: Map<string, AnyHandlers[string]>,
    options: WorkOptions,
    consumer: ConsumerConfig,
  ) {
    const limit = Number(consumer.metadata?.["weir.worker_in_flight"] ?? 0);
    this.concurrency = options.concurrency || limit || 1;
    this.timeout = options.timeout || 3600_000;
    this.round = Math.min(1000, (consumer.ack_wait || Infinity) / 3e6);
    this.ahead = limit > 0 && limit <= this.concurrency ? pullAhead : 0;
    this.maxBatch = consumer.max_batch || Infinity;
    this.prefix = `${requests.config.subject}.`;
    this.onError = options.onError ?? ((error) => console.error(error));
    if (limit > 0 && limit < this.concurrency) {
      const advice = `raise weir.worker_in_flight of the consumer ${requests.config.consumer}`;
      this.report(new Error(`only ${limit} jobs run at once: ${advice}`));
    }
    // The client has no public way to read the connection's prefix of inboxes.
    const { options: own } = requests.nc as { options?: { inboxPrefix?: string } };
    this.sub = requests.nc.subscribe(createInbox(own?.inboxPrefix), {
      callback: (error, m) => (error ? this.reportDenial(error) : this.receive(m)),
    });
    this.timer = setInterval(() => this.beginRound(), this.round);
    void this.watch();
    this.beginRound();
  }

  stop(): Promise<void> {
    return (this.stopping ??= this.drain());
  }

  private async drain(): Promise<void> {
    // The jobs of open pulls still run: in a cluster, a job can be on its way when a subscription
    // ends, and would lose an attempt. They run afterwards, because each answer would make the
    // server send another.
    this.paused = true;
    if (this.open > 0 && !this.requests.nc.isClosed()) {
      const wait = Math.max(this.roundEnd - performance.now(), 0) + lostAfter;
      await succeeds(() => new Promise((settled) => (this.settled = settled)), wait);
    }
    await succeeds(() => this.sub.drain());
    if (!this.requests.nc.isClosed()) this.sub.unsubscribe();
    this.paused = false;
    this.startBacklog();
    if (this.held.size > 0) await new Promise<void>((idle) => (this.idle = idle));
    clearInterval(this.timer);
    clearTimeout(this.limitTimer);
    this.ended = true;
    if (!(await succeeds(() => this.requests.nc.flush()))) {
      throw new Error("no server answers, so the last jobs may run again");
    }
  }

  private async watch(): Promise<void> {
    for await (const status of this.requests.nc.status()) {
      if (this.ended) return;
      if (status.type === "disconnect") this.connected = false;
      if (status.type === "error") this.reportDenial(status.error);
      if (status.type === "reconnect") this.connected = true;
    }
    clearInterval(this.timer);
    if (!this.stopping) this.report(new Error("the connection is closed, so the worker has ended"));
  }

  private get online(): boolean {
    const { nc } = this.requests;
    return this.connected && !nc.isClosed() && !nc.isDraining();
  }

  private beginRound(): void {
    const now = performance.now();
    this.roundEnd = now + this.round;
    this.asked = 0;
    if (!this.stopping) this.open = Math.min(this.open, this.pulled); // older pulls were lost
    this.pulled = 0;
    for (const job of this.held) {
      if (this.online && job.inProgress) this.requests.nc.publish(job.reply, "+WPI");
    }
    this.checkLimits();
    this.pull();
  }

  /** Fails the jobs whose time is up. One timer serves the limit that comes next. */
  private checkLimits(): void {
    const now = performance.now();
    let next = Infinity;
    for (const job of this.held) {
      if (job.finished || job.began === undefined) continue;
      const left = job.began + this.timeout - now;
      if (left > 0) {
        next = Math.min(next, left);
        continue;
      }
      const error = new Error(`the time limit of ${this.timeout / 1000}s has passed`);
      this.finish(job, { error });
      job.abort(error);
    }
    this.checkLimitsIn(next);
  }

  private checkLimitsIn(wait: number): void {
    if (wait > 2 * this.round) return; // a later round is early enough
    this.limitTimer ??= setTimeout(() => {
      this.limitTimer = undefined;
      this.checkLimits();
    }, Math.ceil(wait));
  }

  /** How many more jobs the worker can ask for. */
  private get free(): number {
    return this.concurrency + this.ahead - this.held.size - this.asked;
  }

  private pull(): void {
    const { free } = this;
    if (free <= this.ahead / 2 || this.stopping || this.backlog.length > 0 || !this.online) return;
    const batch = Math.min(free, this.maxBatch);
    const expires = Math.ceil(Math.max(this.roundEnd - performance.now(), 1)) * 1e6;
    const subject = consumerAPI(this.requests, "MSG.NEXT");
    const reply = this.sub.getSubject();
    this.requests.nc.publish(subject, JSON.stringify({ batch, expires }), { reply });
    this.asked += batch;
    this.pulled += batch;
    this.open += batch;
  }

  /** Notes that the pulls have brought n jobs, or have ended without them. */
  private settle(n: number): void {
    this.open = Math.max(this.open - n, 0);
    if (this.open === 0) this.settled?.();
  }

  private receive(m: Msg): void {
    if (!m.reply) return this.receiveStatus(m.headers);
    const job = new Attempt(m, this.prefix);
    this.held.add(job);
    this.asked = Math.max(this.asked - 1, 0);
    this.settle(1);
    if (this.paused || this.held.size > this.concurrency) this.backlog.push(job);
    else void this.run(job);
  }

  private startBacklog(): void {
    while (!this.paused && this.held.size - this.backlog.length < this.concurrency) {
      const next = this.backlog.shift();
      if (!next) return;
      void this.run(next);
    }
  }

  private receiveStatus(header: Msg["headers"]): void {
    const [code, description] = [header?.code, header?.description];
    this.settle(Number(header?.get("Nats-Pending-Messages")) || 0);
    if (code === 408 || description === "Leadership Change" || description === "Server Shutdown") {
      this.trouble = "";
      return;
    }
    const { consumer, stream } = this.requests.config;
    const status = `${code} ${description || "No Responders"}`;
    const text = `the consumer ${consumer} of the stream ${stream} delivers no jobs (${status})`;
    this.reportOnce(new Error(`${text}: if that lasts, see weir status, and that it exists`));
  }

  private async run(job: Attempt): Promise<void> {
    job.began = performance.now();
    this.checkLimitsIn(this.timeout);
    try {
      const handler = this.handlers.get(job.kind) ?? this.handlers.get("");
      if (!handler) throw this.noHandler(job);
      job.parse();
      await handler(job);
      this.finish(job, { result: resultOf(job) });
    } catch (error) {
      this.finish(job, { error });
    }
  }

  /** The error is not permanent, because a newer worker may have the handler. */
  private noHandler({ kind, subject }: Job): Error {
    const { prefix } = this;
    const text = `this worker has no handler for the kind "${kind}"`;
    const advice = `the subject does not begin with "${prefix}", so set the queue's option subject`;
    return new Error(subject.startsWith(prefix) ? text : `${text}: ${advice}`);
  }

  /** Answers a job, unless the time limit has done so, and gives its place to the next one. */
  private finish(job: Attempt, outcome: Outcome): void {
    if (job.finished) return;
    job.finished = true;
    const plain = !outcome.result && !("error" in outcome);
    if (plain && performance.now() - (job.began ?? 0) < confirmFrom && this.online) {
      this.requests.nc.publish(job.reply, ack); // without promises, which cost as much as the job
      return this.release(job);
    }
    void this.answer(job, outcome)
      .catch((cause: unknown) => {
        this.report(new Error(`${job.subject} may run again: ${reasonOf(cause)}`, { cause }), job);
      })
      .then(() => this.release(job));
  }

  private release(job: Attempt): void {
    this.held.delete(job);
    this.startBacklog();
    if (this.held.size === 0) this.idle?.();
    if (this.pullQueued || this.free <= this.ahead / 2) return;
    this.pullQueued = true;
    // Jobs that end together share one pull.
    void Promise.resolve().then(() => {
      this.pullQueued = false;
      this.pull();
    });
  }

  private async answer(job: Attempt, outcome: Outcome): Promise<void> {
    if (outcome.result) {
      try {
        await this.requests.send(outcome.result);
        return;
      } catch (cause) {
        outcome = { error: new Error(`cannot store the result: ${reasonOf(cause)}`, { cause }) };
      }
    }
    let data = "+ACK";
    if ("error" in outcome) {
      const cause = outcome.error;
      this.report(new Error(`${job.subject} has failed: ${reasonOf(cause)}`, { cause }), job);
      data = failed(cause);
      job.inProgress = false; // it would replace the delay of the retry with the ack wait
    }
    await this.requests.send({ subject: job.reply, data });
  }

  private reportDenial(error: Error): void {
    const own = [consumerAPI(this.requests, "MSG.NEXT"), "$JS.ACK.", this.sub.getSubject()];
    if (isDenial(error) && own.some((prefix) => error.message.includes(`"${prefix}`))) {
      this.reportOnce(denied(error));
    }
  }

  private reportOnce(error: Error): void {
    if (error.message !== this.trouble) this.report(error);
    this.trouble = error.message;
  }

  /** Calls onError later, so that an exception in it cannot leave a job unanswered. */
  private report(error: Error, job?: Job): void {
    queueMicrotask(() => this.onError(error, job));
  }
}

interface Outcome {
  result?: Message;
  error?: unknown;
}

function resultOf({ result, reply }: Attempt): Message | undefined {
  if (!result) return undefined;
  try {
    checkSubject(result.subject);
    return {
      subject: result.subject,
      data: JSON.stringify(result.value ?? null),
      header: { "Weir-Ack": reply, "Nats-Msg-Id": nuid.next() },
      stored: true,
      expected: codes.notPending, // another attempt has ended the job
    };
  } catch (cause) {
    throw new PermanentError(`invalid result: ${reasonOf(cause)}`, { cause });
  }
}

/** Bounds a call that waits for ever without a server. */
async function succeeds(call: () => Promise<void>, wait = firstWait): Promise<boolean> {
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
