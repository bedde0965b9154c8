import type { Msg, PermissionViolationError, Status, Subscription } from "@nats-io/nats-core";
import { createInbox } from "@nats-io/nats-core";
import type { QueueInfo } from "./answer.js";
import { denied, isDenial, type Requests, succeeds } from "./requests.js";

// A worker asks for this many more jobs if the server keeps to the worker's limit. That saves a
// pull for each job.
const pullAhead = 256;
// Pulls may go unanswered for this many milliseconds before the worker reports it.
const silentAfter = 5000;
// A worker that gets jobs reads its consumer again this often.
const rereadEvery = 10_000;
// A stop waits this long after its round for the end of a pull.
export const lostAfter = 1000;

/** What the pulls need of their worker. */
export interface Puller {
  readonly concurrency: number;
  readonly prefetch: number;
  readonly hasHandlers: boolean;
  readonly held: { readonly size: number };
  receive(m: Msg): void;
  /** Is called before each round's pull. The round begins so many milliseconds late. */
  beginRound(late: number): void;
  report(error: Error): void;
}

/**
 * A worker pulls by itself, because the client's consume keeps jobs in a buffer where nothing can
 * keep them alive, and drops them at a stop. It works in rounds of a second. All pulls expire with
 * their round, so the next round replaces any pull that was lost with a server or a connection.
 */
export class Pulls {
  readonly round: number;
  roundEnd = Infinity;
  private ahead = 0;
  private readonly sub: Subscription;
  private readonly timer: ReturnType<typeof setInterval>;
  private readonly stopWatching: () => void;
  /** How many jobs this round's pulls may still bring. */
  private asked = 0;
  /** How many jobs this round has asked for. */
  private pulled = 0;
  /** How many jobs the pulls of this round and the last may still bring. */
  private open = 0;
  /** The time of the rounds that have ended since the last answer to a pull. */
  private silent = 0;
  private gotJobs = false;
  private consumerRead = performance.now();
  private settled?: () => void;
  private queued = false;
  private connected = true;
  private stopping = false;
  private trouble = "";

  constructor(
    private readonly q: Requests,
    private readonly worker: Puller,
    public info: QueueInfo,
  ) {
    this.round = Math.min(1000, (info.ack_wait || Infinity) / 3);
    this.setInfo(info);
    // The client has no public way to read the connection's prefix of inboxes.
    const { options: own } = q.nc as { options?: { inboxPrefix?: string } };
    this.sub = q.nc.subscribe(createInbox(own?.inboxPrefix), {
      callback: (error, m) => (error ? this.reportDenial(error) : this.receive(m)),
    });
    this.timer = setInterval(() => this.beginRound(), this.round);
    this.stopWatching = q.link.watch((status) => this.noteStatus(status));
  }

  get online(): boolean {
    return this.connected && !this.q.nc.isClosed() && !this.q.nc.isDraining();
  }

  /** The server's rate limits deliveries, so jobs that wait here could begin all at once. */
  private get prefetch(): number {
    return this.info.has_rate ? 0 : this.worker.prefetch;
  }

  /** How many jobs the worker wants to have. */
  get capacity(): number {
    return this.worker.concurrency + this.prefetch;
  }

  /** The worker has got more jobs than it wants, so the consumer's limit may have been raised. */
  distrustLimit(): void {
    this.ahead = 0;
  }

  /** Also takes note of a changed concurrency. */
  setInfo(info: QueueInfo): void {
    this.info = info;
    this.ahead = info.per_worker && info.per_worker <= this.capacity ? pullAhead : 0;
  }

  private noteStatus(status?: Status): void {
    if (status?.type === "disconnect") this.connected = false;
    if (status?.type === "error") this.reportDenial(status.error);
    if (status?.type === "reconnect") this.connected = true;
    if (status) return;
    clearInterval(this.timer);
    this.roundEnd = Infinity;
    if (this.stopping) return;
    this.worker.report(new Error("the connection is closed, so the worker has ended"));
  }

  beginRound(): void {
    const now = performance.now();
    const late = Math.max(now - this.roundEnd, 0);
    this.noteSilence();
    this.roundEnd = now + this.round;
    this.asked = 0;
    if (!this.stopping) this.open = Math.min(this.open, this.pulled); // older pulls were lost
    this.pulled = 0;
    this.worker.beginRound(late);
    this.pull();
    if (this.gotJobs && now - this.consumerRead >= rereadEvery) void this.followConsumer();
  }

  /** Learns of changed attempts and limits. */
  private async followConsumer(): Promise<void> {
    this.gotJobs = false;
    this.consumerRead = Infinity;
    try {
      this.setInfo((await this.q.ask("USE.OPEN")).queue ?? {});
    } catch {
      // The rounds report a missing server or consumer.
    }
    this.consumerRead = performance.now();
  }

  private noteSilence(): void {
    const wasSilent = this.silent >= silentAfter;
    if (!this.stopping && (this.pulled > 0 || !this.connected)) this.silent += this.round;
    if (wasSilent || this.silent < silentAfter) return;
    const text = `no server has answered the worker of the stream ${this.q.config.stream} for 5s`;
    const advice = "with a ping interval of 5s, its connection leaves a silent server sooner";
    this.worker.report(new Error(`${text}: ${advice}`));
  }

  /** How many jobs to ask for now. */
  private get wanted(): number {
    const { held, hasHandlers } = this.worker;
    if (!hasHandlers) return 0;
    const free = this.capacity + this.ahead - held.size - this.asked;
    // With a third, two pulls are on their way while the jobs of another run.
    const tooFew = this.ahead ? this.ahead / 2 : Math.floor(this.prefetch / 3);
    return free > tooFew && held.size <= this.capacity ? free : 0;
  }

  /** Jobs that end together share one pull. It says whether one is about to leave. */
  pullSoon(): boolean {
    if (this.queued || this.wanted === 0) return this.queued;
    this.queued = true;
    void Promise.resolve().then(() => {
      this.queued = false;
      this.pull();
    });
    return true;
  }

  private pull(): void {
    const batch = Math.min(this.wanted, this.info.max_batch || Infinity);
    if (batch === 0 || this.stopping || !this.online) return;
    const expires = Math.ceil(Math.max(this.roundEnd - performance.now(), 1)) * 1e6;
    const reply = this.sub.getSubject();
    this.q.nc.publish(this.q.pullSubject, JSON.stringify({ batch, expires }), { reply });
    this.asked += batch;
    this.pulled += batch;
    this.open += batch;
  }

  /** Notes that the pulls have brought n jobs, or have ended without them. */
  private settle(n: number): void {
    this.silent = 0;
    this.open = Math.max(this.open - n, 0);
    if (this.open === 0) this.settled?.();
  }

  private receive(m: Msg): void {
    if (!m.reply) return this.receiveStatus(m.headers);
    this.asked = Math.max(this.asked - 1, 0);
    this.gotJobs = true;
    this.settle(1);
    this.worker.receive(m);
  }

  private receiveStatus(header: Msg["headers"]): void {
    const { code, description } = header ?? {};
    this.settle(Number(header?.get("Nats-Pending-Messages")) || 0);
    if (code === 408 || description === "Leadership Change" || description === "Server Shutdown") {
      this.trouble = "";
      return;
    }
    const { consumer, stream } = this.q.config;
    const status = `${code} ${description || "No Responders"}`;
    const text = `the consumer ${consumer} of the stream ${stream} delivers no jobs (${status})`;
    this.reportOnce(new Error(`${text}: if that lasts, see weir status, and that it exists`));
  }

  reportDenial(error: Error): void {
    const { q } = this;
    const own = [q.pullSubject, "$JS.ACK.", this.sub.getSubject(), q.jobAPI("USE.PROGRESS")];
    if (!isDenial(error)) return;
    const { subject } = error as PermissionViolationError;
    if (own.some((prefix) => subject.startsWith(prefix))) this.reportOnce(denied(error));
  }

  private reportOnce(error: Error): void {
    if (error.message !== this.trouble) this.worker.report(error);
    this.trouble = error.message;
  }

  /**
   * Stops pulling, and waits until the server has ended the open pulls. In a cluster, a job can be
   * on its way when a subscription ends, and would lose an attempt. The rounds go on.
   */
  async drain(): Promise<void> {
    this.stopping = true;
    if (this.open > 0 && !this.q.nc.isClosed()) {
      const wait = Math.min(Math.max(this.roundEnd - performance.now(), 0), this.round) + lostAfter;
      await succeeds(() => new Promise((settled) => (this.settled = settled)), wait);
    }
    await succeeds(() => this.sub.drain());
    if (!this.q.nc.isClosed()) this.sub.unsubscribe();
  }

  end(): void {
    clearInterval(this.timer);
    this.stopWatching();
  }
}
