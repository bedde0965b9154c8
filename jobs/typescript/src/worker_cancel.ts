import { reasonOf } from "./reason.js";
import { type Message, type Requests, UnknownOutcomeError } from "./requests.js";
import type { Attempt } from "./worker_attempt.js";

// This often, a worker asks whether the queue still has the jobs that wait in it. At each
// looksForLong of these looks, it also asks about those that run.
const lookEvery = 400;
const looksForLong = 12;
const mostSeqs = 10_000; // in one such request
// A delivery or a confirmation lets a job begin for this many milliseconds, in a worker that hears
// no advisories.
const sureFor = 100;

/** What the cancels need of their worker. */
interface Cancellable {
  readonly held: Iterable<Attempt>;
  readonly prefetch: number;
  /** A cancel aborts a handler. */
  readonly isCancellable: boolean;
  readonly isStopping: boolean;
  cancel(a: Attempt): void;
  startBacklog(): void;
  report(error: Error): void;
}

/**
 * Tells a worker of cancelled jobs. An advisory may be about a queue with the same name behind a
 * leaf node, so its job only does not begin until the server has said more. It also asks about the
 * jobs that the worker has had for long, because an advisory can be lost.
 */
export class Cancels {
  /** The worker listens to the advisories. */
  private readonly hears: boolean;
  private readonly stops: (() => void)[];
  private looks = 0;
  /** The jobs to ask about although they have no hint. */
  private readonly due = new Set<Attempt>();
  private asking?: Message;
  private isRunning = false;
  private isStopped = false;
  private hasReported = false;

  constructor(
    private readonly q: Requests,
    private readonly worker: Cancellable,
    mayListen: boolean,
  ) {
    const timer = setInterval(() => this.look(), lookEvery);
    const stopWatching = q.link.watch((status) => {
      if (!status) clearInterval(timer);
      // The advisories between these two are lost.
      if (status?.type === "disconnect" || status?.type === "reconnect") this.hint(() => true);
    });
    this.stops = [() => clearInterval(timer), stopWatching];
    this.hears = mayListen && (worker.isCancellable || worker.prefetch > 0);
    if (!this.hears) return;
    this.stops.push(q.link.listen(q.cancelSubject, (seq) => this.hint((a) => a.job.seq === seq)));
  }

  /**
   * Says whether the next job may begin, and asks about the whole backlog if that job is due for a
   * confirmation. It is due early, so that it mostly need not wait. The answer makes the worker look
   * again.
   */
  allows(next: Attempt, backlog: Attempt[], now: number): boolean {
    const age = now - next.confirmed;
    if (this.hears || age <= sureFor / 2 || next.job.seq === 0) return true;
    if (!this.asking) {
      for (const a of backlog) this.due.add(a);
      void this.run();
    }
    return age <= sureFor;
  }

  stop(): void {
    this.isStopped = true;
    if (this.asking) this.asking.isOver = true;
    this.stops.forEach((stop) => stop());
  }

  private look(): void {
    const takesRunning = ++this.looks % looksForLong === 0;
    const old = performance.now() - lookEvery;
    for (const a of this.worker.held) {
      if (a.confirmed < old && (takesRunning || a.began === undefined)) this.due.add(a);
    }
    void this.run();
  }

  /** Says whether the worker would do anything about a cancel of the job. */
  private minds(a: Attempt): boolean {
    return !a.finished && (this.worker.isCancellable || a.began === undefined) && a.job.seq > 0;
  }

  private hint(isMeant: (a: Attempt) => boolean): void {
    const jobs = [...this.worker.held].filter((a) => isMeant(a) && this.minds(a));
    for (const a of jobs) a.hints++;
    if (jobs.length > 0) void this.run();
  }

  private async run(): Promise<void> {
    if (this.isRunning) return;
    this.isRunning = true;
    const isDoubted = (a: Attempt) => (a.hints > 0 || this.due.has(a)) && this.minds(a);
    while (!this.isStopped) {
      const doubted = [...this.worker.held].filter(isDoubted);
      if (doubted.length === 0) break;
      const hints = new Map(doubted.slice(0, mostSeqs).map((a) => [a, a.hints]));
      const gone = await this.findGone([...hints.keys()].map((a) => a.job.seq));
      if (!gone) continue;
      const now = performance.now();
      for (const [a, settled] of hints) {
        this.due.delete(a);
        a.confirmed = now;
        // A cancel frees a place, which another job that is gone must not take.
        a.hints += gone.has(a.job.seq) ? 1 : -settled;
      }
      for (const a of hints.keys()) if (gone.has(a.job.seq) && this.minds(a)) this.worker.cancel(a);
      this.worker.startBacklog();
    }
    this.due.clear();
    this.isRunning = false;
  }

  /** Returns those sequences whose jobs have left the queue, or nothing if it has to ask again. */
  private async findGone(seqs: number[]): Promise<Set<number> | undefined> {
    try {
      this.asking = this.q.request("USE.ALIVE", { seqs });
      return new Set((await this.q.sendNow(this.asking)).gone);
    } catch (cause) {
      // The rounds report silent servers. A stop must not wait for them for ever.
      const isSilent = cause instanceof UnknownOutcomeError;
      const isEnding = this.worker.isStopping || this.q.nc.isClosed() || this.q.nc.isDraining();
      if (isSilent && !isEnding) return undefined;
      if (!this.hasReported && !isSilent) {
        this.hasReported = true;
        this.worker.report(
          new Error(`the worker may miss a cancel: ${reasonOf(cause)}`, { cause }),
        );
      }
      return new Set();
    } finally {
      this.asking = undefined;
    }
  }
}
