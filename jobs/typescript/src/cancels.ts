import type { Attempt } from "./attempt.js";
import { reasonOf } from "./failure.js";
import { type Message, type Requests, UnknownOutcomeError } from "./requests.js";

// This often, a worker asks whether the queue still has its long jobs.
const lookEvery = 5000;
const mostSeqs = 10_000; // in one such request

/** What the cancels need of their worker. */
interface Cancellable {
  readonly held: ReadonlySet<Attempt>;
  cancel(a: Attempt): void;
  startBacklog(): void;
  report(error: Error): void;
}

/**
 * Tells a worker of cancelled jobs. An advisory may be about a queue with the same name behind a
 * leaf node, so its job only does not begin until the server has said more. It also asks about the
 * jobs that the worker has had for long, because an advisory can be lost or denied.
 */
export class Cancels {
  private readonly stops: (() => void)[];
  private earlier = new Set<Attempt>();
  private long = new Set<Attempt>();
  private asking?: Message;
  private isRunning = false;
  private isStopped = false;
  private hasReported = false;

  constructor(
    private readonly q: Requests,
    private readonly worker: Cancellable,
    mayListen: boolean,
  ) {
    const timer = setInterval(() => {
      this.long = this.earlier;
      this.earlier = new Set(worker.held);
      void this.run();
    }, lookEvery);
    const stopWatching = q.link.watch((status) => status ?? clearInterval(timer));
    this.stops = [() => clearInterval(timer), stopWatching];
    if (mayListen) this.stops.push(q.link.listen(q.cancelSubject, (seq) => this.hint(seq)));
  }

  stop(): void {
    this.isStopped = true;
    if (this.asking) this.asking.isOver = true;
    this.stops.forEach((stop) => stop());
  }

  private hint(seq: number): void {
    for (const a of this.worker.held) {
      if (!seq || a.finished || a.job.seq !== seq) continue;
      a.hints++;
      void this.run();
    }
  }

  private async run(): Promise<void> {
    if (this.isRunning) return;
    this.isRunning = true;
    const isDoubted = (a: Attempt) => (a.hints > 0 || this.long.has(a)) && !a.finished;
    while (!this.isStopped) {
      const doubted = [...this.worker.held].filter((a) => isDoubted(a) && a.job.seq > 0);
      if (doubted.length === 0) break;
      const hints = new Map(doubted.slice(0, mostSeqs).map((a) => [a, a.hints]));
      const gone = await this.findGone([...hints.keys()].map((a) => a.job.seq));
      for (const [a, settled] of hints) {
        this.long.delete(a);
        // A cancel frees a place, which another job that is gone must not take.
        a.hints += gone.has(a.job.seq) ? 1 : -settled;
      }
      for (const a of hints.keys()) if (gone.has(a.job.seq)) this.worker.cancel(a);
      this.worker.startBacklog();
    }
    this.isRunning = false;
  }

  /** Returns those sequences whose jobs have left the queue. */
  private async findGone(seqs: number[]): Promise<Set<number>> {
    try {
      this.asking = this.q.request("USE.ALIVE", { seqs });
      return new Set((await this.q.sendNow(this.asking)).gone);
    } catch (cause) {
      // The rounds report silent servers.
      if (!this.hasReported && !(cause instanceof UnknownOutcomeError)) {
        this.hasReported = true;
        this.worker.report(
          new Error(`the worker may miss a cancel: ${reasonOf(cause)}`, { cause }),
        );
      }
      return new Set();
    }
  }
}
