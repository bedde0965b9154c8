import { type Described, infoOf, type JobInfo } from "./info.js";
import { complete } from "./read.js";
import { reasonOf } from "./reason.js";
import { firstWait, type Message, type Requests } from "./requests.js";

// After this time, the answer to a poll counts as lost. The server sends one within 7 seconds.
const pollWait = 10_000;
// This keeps a lease of 15 seconds alive.
const renewEvery = 3000;
const pauseAfterTrouble = 1000;

/** What the dead jobs need of their worker. */
interface DeadHost {
  onDead(job: JobInfo): unknown;
  report(error: Error): void;
  /** The time limit of a call, and its error. */
  timeout: number;
  timeLimit(): Error;
}

/** Gives dead jobs to onDead, one at a time. */
export class DeadJobs {
  private readonly poll: Message;
  private handling?: Promise<void>;
  private endCall?: (error: Error) => void;
  private trouble = "";

  constructor(
    private readonly q: Requests,
    private readonly worker: DeadHost,
  ) {
    this.poll = { ...q.request("USE.DEAD"), wait: pollWait };
    void this.run();
  }

  /** Waits for a handler that runs. The job of an open poll comes again when its lease ends. */
  async stop(): Promise<void> {
    this.poll.isOver = true;
    await this.handling;
  }

  /** Stops waiting for the handler that runs, whose job comes again. */
  abort(error: Error): void {
    this.endCall?.(error);
  }

  private get isOver(): boolean {
    return Boolean(this.poll.isOver) || this.q.nc.isClosed() || this.q.nc.isDraining();
  }

  private async run(): Promise<void> {
    while (!this.isOver) {
      try {
        const { job, lease = "" } = await this.q.sendNow(this.poll);
        this.trouble = "";
        if (job && !this.isOver) await (this.handling = this.handle(job, lease));
      } catch (cause) {
        if (this.isOver) return;
        if (reasonOf(cause) !== this.trouble) this.report("gets no jobs", cause);
        this.trouble = reasonOf(cause);
        await new Promise((resume) => setTimeout(resume, pauseAfterTrouble));
      }
    }
  }

  /** Never fails. */
  private async handle(job: Described, lease: string): Promise<void> {
    const { q, worker } = this;
    const handled = (state: string) => q.request("USE.HANDLED", { lease, state });
    let renewal: Promise<unknown> | undefined;
    const renew = () => (renewal = q.try(handled("running"), firstWait).catch(() => undefined));
    const renewals = setInterval(renew, renewEvery); // the next one repeats one that fails
    const aborted = new Promise((_, fail) => (this.endCall = fail));
    const limit = setTimeout(() => this.abort(worker.timeLimit()), worker.timeout);
    let state = "done";
    try {
      await Promise.race([aborted, this.call(job)]);
    } catch (cause) {
      state = "retrying";
      this.report(`has failed for ${job.ref}, and will be called again`, cause);
    }
    clearInterval(renewals);
    clearTimeout(limit);
    await renewal; // it would replace the wait before the next call
    await q.sendNow(handled(state)).catch((cause: unknown) => {
      this.report(`may be called again for ${job.ref}`, cause);
    });
  }

  private async call(job: Described): Promise<void> {
    if (!(await complete(this.q, job))) throw new Error("the job has moved while it was read");
    await this.worker.onDead(infoOf(job));
  }

  private report(what: string, cause: unknown): void {
    this.worker.report(new Error(`onDead ${what}: ${reasonOf(cause)}`, { cause }));
  }
}
