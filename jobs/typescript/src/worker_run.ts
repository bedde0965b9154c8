import type { Msg } from "@nats-io/nats-core";
import type { QueueInfo } from "./answer.js";
import { JobCancelledError, MisfitError, PutOffError, unknownKind } from "./failure.js";
import { names } from "./headers.js";
import type { ChildInfo } from "./info.js";
import type { RunningJob } from "./job.js";
import { checkOption, checkOptions } from "./options.js";
import { children } from "./read.js";
import { firstWait, type Requests, succeeds } from "./requests.js";
import { Attempt, type Host, stopped } from "./worker_attempt.js";
import { Cancels } from "./worker_cancel.js";
import { DeadJobs } from "./worker_dead.js";
import { Answers, countedNaks, type Failure } from "./worker_finish.js";
import { Held } from "./worker_held.js";
import type { Handler, StopOptions, Worker, WorkOptions } from "./worker_options.js";
import { stopTypes } from "./worker_options.js";
import { lostAfter, type Puller, Pulls } from "./worker_pull.js";

export const defaultTimeout = 3600_000;
// From this many milliseconds, a job is worth waiting until its ack has arrived.
const confirmFrom = 100;
const longestTimer = 2 ** 31 - 1;

export const timeLimit = (limit: number) =>
  new Error(`the time limit of ${limit / 1000}s has passed`);

export const tooFewInFlight = (most: number, consumer: string) =>
  `only ${most} jobs run at once: raise weir.worker_in_flight of the consumer ${consumer}`;

/** Gives the jobs of one worker their places, runs them, and ends them. */
export class Runner implements Worker, Puller, Host {
  concurrency: number;
  readonly hasHandlers: boolean;
  readonly prefetch: number;
  readonly prefix: string;
  readonly isNamed: boolean;
  readonly isCancellable: boolean;
  /** The jobs that run, or are in backlog. */
  readonly held = new Held();
  /** The jobs that have not begun. */
  private readonly backlog: Attempt[] = [];
  /** How many of the held jobs have ended. */
  private answering = 0;
  private readonly timeout: number;
  private readonly pulls: Pulls;
  private readonly answers: Answers;
  private readonly cancels: Cancels;
  private readonly dead?: DeadJobs;
  private limitTimer?: ReturnType<typeof setTimeout>;
  private limitTimerEnd = Infinity;
  private stopTimer?: ReturnType<typeof setTimeout>;
  /** A late round has just sent "in progress", which has to leave before a handler blocks. */
  private flushing = false;
  private stopState?: "ending pulls" | "ending jobs" | "ended";
  private stopping?: Promise<void>;
  private overdue = false;
  private giveUp?: (inTime: false) => void;
  private idle?: () => void;

  constructor(
    private readonly q: Requests,
    private readonly handlers: Map<string, Handler>,
    private readonly options: WorkOptions,
    info: QueueInfo,
  ) {
    this.concurrency = options.concurrency || info.per_worker || 1;
    this.prefetch = options.prefetch ?? 0;
    this.timeout = options.timeout || defaultTimeout;
    this.hasHandlers = handlers.size > 0;
    this.prefix = q.config.subject;
    this.isNamed = q.isNamed;
    this.pulls = new Pulls(q, this, info);
    this.answers = new Answers(q, this.pulls, (error, job) => this.report(error, job));
    this.isCancellable = options.cancellable || q.isNamed;
    this.cancels = new Cancels(q, this, Boolean(info.tells_cancels));
    this.pulls.beginRound();
    if (!options.onDead) return;
    this.dead = new DeadJobs(q, {
      onDead: options.onDead,
      report: (error) => this.report(error),
      timeout: Math.min(this.timeout, longestTimer),
      timeLimit: () => timeLimit(this.timeout),
    });
  }

  setConcurrency(concurrency: number): void {
    checkOption("concurrency", concurrency ?? 0, "a whole number from 1");
    const { info } = this.pulls;
    if (info.per_worker && info.per_worker < concurrency) {
      this.report(new Error(tooFewInFlight(info.per_worker, this.q.config.consumer)));
    }
    this.concurrency = concurrency;
    this.pulls.setInfo(info);
    this.startBacklog();
    this.pulls.pullSoon();
  }

  async childrenOf({ header, job }: Attempt): Promise<ChildInfo[]> {
    return header.get(names.children) ? children(this.q, job.ref, job.seq) : [];
  }

  get ceiling(): number {
    return this.pulls.info.attempts || Infinity;
  }

  get isStopping(): boolean {
    return this.stopState !== undefined;
  }

  /** How many jobs the worker has beyond those that it wants. */
  private get surplus(): number {
    return this.held.size - this.answering - this.pulls.capacity;
  }

  /** Calls onError later, so that an exception in it cannot leave a job unanswered. */
  report(error: Error, job?: RunningJob): void {
    const { onError } = this.options;
    queueMicrotask(() => (onError ? onError(error, job) : console.error(error)));
  }

  sendProgress(a: Attempt): void {
    void this.answers.sendProgress(a);
  }

  beginRound(late: number): void {
    const { online, info } = this.pulls;
    if (late > (info.ack_wait || Infinity) && this.held.size > 0) {
      const text = `the program was blocked for ${Math.round(late / 1000)}s`;
      this.report(new Error(`${text}, which is longer than the ack wait, so jobs may run twice`));
    }
    if (online && !this.isStopping && info.puts_off && this.surplus > 0) {
      // The pull that has brought them has ended.
      this.handBack(this.surplus, new PutOffError(0, "the worker has no room"));
    }
    for (const a of this.held) {
      if (online && !a.nakked) this.q.nc.publish(a.reply, "+WPI");
      if (!a.finished) this.sendProgress(a);
    }
    this.checkLimits();
    if (this.backlog.length === 0) return;
    this.flushing = true;
    setTimeout(() => {
      this.flushing = false;
      this.startBacklog();
    });
  }

  receive(m: Msg): void {
    const a = new Attempt(m, this);
    a.confirmed = performance.now();
    this.held.add(a);
    this.backlog.push(a);
    if (this.surplus > 0) this.pulls.distrustLimit();
    this.startBacklog();
  }

  /** Begins no job while a round is overdue, so that handlers that block do not add up. */
  startBacklog(): void {
    // Other workers get the jobs that were taken ahead, and this one could not answer them.
    if (this.prefetch > 0 && this.q.nc.isClosed()) {
      for (const a of this.backlog.splice(0)) this.held.delete(a);
    }
    if (this.flushing || (this.isStopping && !this.beginsJobsInStop)) return;
    while (this.backlog.length > 0 && this.held.size - this.backlog.length < this.concurrency) {
      const now = performance.now();
      const first = this.backlog.findIndex((a) => a.hints === 0); // others are in doubt
      const next = this.backlog[first];
      if (now > this.pulls.roundEnd || !next) return;
      if (!this.cancels.allows(next, this.backlog, now)) return;
      if (first === 0) this.backlog.shift();
      else this.backlog.splice(first, 1);
      void this.run(next, now);
      if (this.isStopping && !this.beginsJobsInStop) return; // the handler has called stop
    }
  }

  private async run(a: Attempt, now: number): Promise<void> {
    const { job } = a;
    const handler = this.handlers.get(a.kind) ?? this.handlers.get("");
    if (handler) a.options = handler.options;
    a.began = now;
    a.deadline = now + (a.options.timeout || this.timeout);
    this.checkLimitsAt(a.deadline, now);
    let failure: Failure | undefined;
    let isHandlers = false;
    try {
      if (!handler) throw this.noHandler(job);
      a.parse();
      isHandlers = true;
      const { hook } = this.options;
      if (hook) await hook(job, async () => void (a.output = await handler.run(job)));
      else a.output = await handler.run(job);
    } catch (error) {
      failure = { error, isHandlers };
      await Promise.resolve(); // so that a backlog of such jobs cannot fill the stack
    }
    if (a.isCancelled) this.answers.freeGroup(a);
    this.finish(a, failure);
  }

  private noHandler({ kind, subject }: RunningJob): Error {
    const prefix = `${this.prefix}.`;
    const text = `this worker has no handler for the kind "${kind}"`;
    const advice = `the subject does not begin with "${prefix}", so set the queue's option subject`;
    return new MisfitError(subject.startsWith(prefix) ? text : `${text}: ${advice}`, unknownKind);
  }

  /** Fails the jobs whose time is up. One timer serves the limit that comes next. */
  private checkLimits(): void {
    const now = performance.now();
    for (const a of this.held) {
      if (a.finished) continue;
      if (a.deadline > now) this.checkLimitsAt(a.deadline, now);
      else this.interrupt(a, timeLimit(a.options.timeout || this.timeout));
    }
  }

  private checkLimitsAt(deadline: number, now: number): void {
    const isForALaterRound = deadline - now > 2 * this.pulls.round;
    if (isForALaterRound || deadline >= this.limitTimerEnd) return;
    clearTimeout(this.limitTimer);
    this.limitTimerEnd = deadline;
    const check = () => {
      this.limitTimerEnd = Infinity;
      this.checkLimits();
    };
    this.limitTimer = setTimeout(check, Math.ceil(deadline - now));
  }

  private interrupt(a: Attempt, error: Error): void {
    this.finish(a, { error });
    a.abort(error);
  }

  /** Ends a job that the server no longer has. */
  cancel(a: Attempt): void {
    if (a.finished || !this.held.has(a)) return;
    a.finished = true;
    a.isCancelled = true;
    if (a.began === undefined) {
      this.backlog.splice(this.backlog.indexOf(a), 1);
      this.answers.freeGroup(a);
    }
    a.abort(new JobCancelledError("the job was cancelled"));
    this.release(a);
  }

  /** Answers a job, unless that was done, and gives its place to the next one. */
  private finish(a: Attempt, failure?: Failure): void {
    if (a.finished) return;
    a.finished = true;
    const isPlain = !failure && !a.result && !a.endsByRequest;
    if (isPlain && performance.now() - (a.began ?? 0) < confirmFrom && this.pulls.online) {
      // This takes no promises, which cost as much as the job.
      this.held.delete(a);
      const sharesAWrite = this.pulls.pullSoon();
      const isLast = this.backlog.length === 0;
      this.answers.ack(a, sharesAWrite || isLast ? 0 : this.prefetch / 3);
      return this.release(a);
    }
    this.answering++;
    void this.answers.answer(a, failure).then(() => {
      this.answering--;
      this.release(a);
    });
  }

  private release(a: Attempt): void {
    this.held.delete(a);
    this.startBacklog();
    if (this.held.size === 0) this.idle?.();
    this.pulls.pullSoon();
  }

  /** Returns the last n jobs of the backlog to the queue. */
  private handBack(n: number, error: Error): void {
    const jobs = this.backlog.splice(Math.max(this.backlog.length - n, 0));
    for (const a of jobs) this.finish(a, { error });
  }

  async stop(options?: StopOptions): Promise<void> {
    const timeout = checkOptions(options ?? {}, stopTypes).stopTimeout ?? undefined;
    if (timeout !== undefined && this.stopState !== "ended") {
      this.stopTimer ??= setTimeout(() => this.passDeadline(), Math.min(timeout, longestTimer));
      if (!this.pulls.info.puts_off) {
        const text = "the stop runs the jobs that have not begun, and those that its deadline ends";
        this.report(new Error(`${text} use an attempt: ${countedNaks}`));
      }
    }
    this.returnBacklog();
    return (this.stopping ??= this.drain());
  }

  /**
   * While pulls are open, jobs neither run nor return, because each answer would make the server
   * send another.
   */
  private get beginsJobsInStop(): boolean {
    return this.stopState === "ending jobs" && !this.returnsJobs;
  }

  private get returnsJobs(): boolean {
    const wantsTo = this.stopTimer !== undefined || this.prefetch > 0;
    return this.overdue || (wantsTo && Boolean(this.pulls.info.puts_off));
  }

  private returnBacklog(): void {
    if (this.stopState === "ending jobs" && this.returnsJobs) this.handBack(Infinity, stopped());
  }

  /** Aborts the jobs, and then bounds the wait for open pulls and for confirmations. */
  private passDeadline(): void {
    this.overdue = true;
    this.dead?.abort(stopped());
    for (const a of this.held) {
      if (a.began !== undefined && !a.finished) this.interrupt(a, stopped());
    }
    this.returnBacklog();
    this.stopTimer = setTimeout(() => this.giveUp?.(false), lostAfter + firstWait);
  }

  private async drain(): Promise<void> {
    this.stopState = "ending pulls";
    const gaveUp = new Promise<false>((giveUp) => (this.giveUp = giveUp));
    const ended = Promise.all([this.endJobs(), this.dead?.stop()]);
    const inTime = await Promise.race([ended.then(() => true), gaveUp]);
    this.stopState = "ended";
    clearTimeout(this.limitTimer);
    clearTimeout(this.stopTimer);
    this.answers.sendAcks();
    this.pulls.end();
    this.cancels.stop();
    if (!inTime || !(await succeeds(() => this.q.nc.flush()))) {
      throw new Error("no server answers, so the last jobs may run again");
    }
  }

  private async endJobs(): Promise<void> {
    const drained = this.pulls.drain();
    for (const a of this.held) a.noteStop();
    await drained;
    if (this.stopState === "ended") return;
    this.stopState = "ending jobs";
    this.returnBacklog();
    this.startBacklog();
    if (this.held.size > 0) await new Promise<void>((idle) => (this.idle = idle));
  }
}
