import { JobCancelledError } from "./failure.js";
import { find } from "./get.js";
import type { Found } from "./info.js";
import { checkOptions } from "./options.js";
import { Ref } from "./ref.js";
import { denied, isDenial, type Requests } from "./requests.js";

/** The options of wait. */
export interface WaitOptions {
  /** Ends the wait, and not the job, as `AbortSignal.timeout(10_000)` does after ten seconds. */
  signal?: AbortSignal;
}

/** wait fails with this if the job has failed for good. */
export class JobFailedError extends Error {
  override name = "JobFailedError";
}

/** wait fails with this if the queue does not know the job. */
export class NoJobError extends Error {
  override name = "NoJobError";
}

// This is the first wait after news, which arrive just before the server has stored them.
const soon = 4;
// A job may be between two places for so long, as between the queue and its record.
const settleFor = 2000;
const longestTimer = 2 ** 31 - 1;

export const clearedSubject = (q: Requests) => `${q.config.tracked}.cleared`;

export async function wait(q: Requests, text: string, options: WaitOptions): Promise<unknown> {
  checkOptions(options, { signal: "an object" });
  options.signal?.throwIfAborted();
  const ref = Ref.parse(text);
  const info = ref && (await new Waiter(q, ref).wait(options.signal))?.info;
  if (!info) {
    const why = "it was cleared, was not tracked, or has ended too long ago";
    throw new NoJobError(`${text.slice(0, 200)}: the queue has no such job: ${why}`);
  }
  if (info.state === "done") return info.output;
  if (info.state === "cancelled") throw new JobCancelledError(`${text}: the job was cancelled`);
  throw new JobFailedError(`${text}: the job has failed: ${info.reason ?? "it was given up"}`);
}

/**
 * Looks for its job when there is news of it. News can be lost with a server, so it also looks
 * after times that grow fourfold.
 */
class Waiter {
  /** Of the job when it was last seen. */
  private seq = 0;
  /** The wait that follows news that have not been looked into. */
  private news?: number;
  /** Its dead letter is not older. */
  private since?: string;
  private wake?: () => void;
  private ended = false;

  constructor(
    private readonly q: Requests,
    private ref: Ref,
  ) {}

  /** Returns the job when it has ended, or nothing if the queue does not know it. */
  async wait(signal?: AbortSignal): Promise<Found | undefined> {
    const { q, ref } = this;
    const subjects = [q.advisory("MSG_TERMINATED"), q.advisory("MAX_DELIVERIES")];
    subjects.push(clearedSubject(q));
    if (ref.mayBeTracked) subjects.push(ref.recordSubject(q.config.tracked, "end"));
    const stops: (() => void)[] = [];
    try {
      return await new Promise((succeed, fail) => {
        const abort = () => fail(signal?.reason);
        signal?.addEventListener("abort", abort);
        stops.push(() => signal?.removeEventListener("abort", abort));
        stops.push(q.link.watch((s) => (!s || s.type === "reconnect") && this.tell(1000)));
        const listener = (seq: number, error?: Error) => {
          if (error) fail(isDenial(error) ? denied(error) : error);
          else if (!seq || !this.seq || seq === this.seq) this.tell(soon);
        };
        for (const subject of subjects) stops.push(q.link.listen(subject, listener));
        this.follow().then(succeed, fail);
      });
    } finally {
      this.ended = true;
      this.wake?.();
      stops.forEach((stop) => stop());
    }
  }

  private tell(wait: number): void {
    this.news = Math.min(this.news ?? wait, wait);
    this.wake?.();
  }

  private async follow(): Promise<Found | undefined> {
    let unsettled: number | undefined; // since when the job is between two places
    for (let wait = 1000; !this.ended;) {
      const isFirst = this.seq === 0;
      const found = await this.look();
      if (isFirst && found?.info.state === "running") wait = soon; // its news may have just passed
      if (found && found.stream !== this.q.config.stream) return found;
      if (found && found.info.state !== "given_up") unsettled = undefined;
      else if (unsettled === undefined) [unsettled, wait] = [performance.now(), soon];
      else if (performance.now() - unsettled > settleFor) {
        this.since = undefined; // the last look trusts no clock
        return found ?? this.look();
      }
      // A delayed job gets another sequence when it is due.
      const due = found?.info.state === "delayed" ? Number(found.info.due) - Date.now() : 0;
      const isDueFirst = due > 0 && due < wait;
      if (this.news === undefined) await this.sleep(isDueFirst ? due : wait);
      if (this.news === undefined) {
        wait = isDueFirst ? 25 * soon : wait * (wait < 1000 ? 3 : 4);
        continue;
      }
      await new Promise((resume) => setTimeout(resume, soon));
      [wait, this.news] = [this.news, undefined];
    }
    return undefined;
  }

  private sleep(time: number): Promise<void> {
    return new Promise((resume) => {
      const timer = setTimeout(resume, this.ended ? 0 : Math.min(time, longestTimer));
      this.wake = () => {
        clearTimeout(timer);
        resume();
      };
    });
  }

  private async look(): Promise<Found | undefined> {
    const found = await find(this.q, this.ref, this.since);
    if (!found) return undefined;
    if (!found.info.tracked && found.info.state !== "dead") {
      throw new Error(`cannot wait for ${found.info.ref}: add the job with the option track`);
    }
    this.ref = found.ref; // and not the next job with its key
    this.seq = found.info.seq;
    // The clock of another server may differ.
    this.since = new Date(found.info.time.getTime() - 1000).toISOString();
    return found;
  }
}
