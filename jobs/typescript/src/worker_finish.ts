import { nuid } from "@nats-io/nats-core";
import { sentOptions } from "./add_options.js";
import { codeOf, codes } from "./answer.js";
import { answerOf, misfitDelay, MisfitError, misfitPause, PermanentError } from "./failure.js";
import { misfitDelayWithRate, PutOffError, putOffIn, RetryError } from "./failure.js";
import { type FollowUp, oneResult } from "./follow_up.js";
import { names } from "./headers.js";
import type { RunningJob } from "./job.js";
import { reasonOf } from "./reason.js";
import { firstWait, type Message, plainMessage, type Requests } from "./requests.js";
import { checkSubject, covers, token, tokensOf } from "./subjects.js";
import type { Attempt } from "./worker_attempt.js";
import type { Pulls } from "./worker_pull.js";

/** Wraps what a handler has thrown, which can be any value. */
export interface Failure {
  error: unknown;
  /** The handler or its hook has thrown it, and not the library. */
  isHandlers?: boolean;
}

export const countedNaks = "this consumer cannot put jobs off: set weir.retry_after on it";

const ack = new TextEncoder().encode("+ACK");

/** Returns the result and the output of a job that is done, as JSON. Either may be missing. */
export function encode(a: Attempt) {
  const write = <T>(what: string, writer: () => T): T => {
    try {
      return writer();
    } catch (cause) {
      throw new PermanentError(`invalid ${what}: ${reasonOf(cause)}`, { cause });
    }
  };
  const output = write("output", () => (a.tracked ? JSON.stringify(a.output) : undefined));
  const result = write("result", () => {
    if (!a.result) return undefined;
    if (a.followUp) throw new Error(oneResult);
    checkSubject(a.result.subject);
    return { subject: a.result.subject, data: JSON.stringify(a.result.value) ?? "null" };
  });
  return { result, output };
}

/** Tells the server how jobs have ended. */
export class Answers {
  /** The troubles that were reported in this minute. */
  private readonly reported = new Set<string>();
  private forgotten = 0;
  /** The ack subjects of short jobs that are done. */
  private readonly acks: string[] = [];
  private ackTimer?: ReturnType<typeof setTimeout>;

  constructor(
    private readonly q: Requests,
    private readonly pulls: Pulls,
    private readonly report: (error: Error, job: RunningJob) => void,
  ) {}

  /**
   * Acknowledges a short job without a confirmation. Up to mayWait acks wait for those of the next
   * jobs, but no longer than the next timer. Otherwise each job that was taken ahead would cost a
   * write to the socket, which doubles its time.
   */
  ack(a: Attempt, mayWait: number): void {
    if (mayWait === 0 && this.acks.length === 0) return this.q.nc.publish(a.reply, ack);
    if (this.acks.push(a.reply) > mayWait) return this.sendAcks();
    this.ackTimer ??= setTimeout(() => {
      this.ackTimer = undefined;
      this.sendAcks();
    });
  }

  sendAcks(): void {
    for (const subject of this.acks.splice(0)) {
      if (!this.q.nc.isClosed() && !this.q.nc.isDraining()) this.q.nc.publish(subject, ack);
    }
  }

  /** Waits for the server's confirmation, and never fails. */
  async answer(a: Attempt, failure?: Failure): Promise<void> {
    if (!failure && (a.result || a.endsByRequest)) {
      try {
        return await (a.endsByRequest ? this.end(a) : this.storeResult(a));
      } catch (error) {
        failure = { error };
      }
    }
    try {
      let data = "+ACK";
      if (failure) {
        a.nakked = true;
        const { error } = this.reportFailure(a, failure.error);
        data = answerOf(a.judge(error), error, failure.isHandlers);
        await this.sendProgress(a);
      }
      await this.q.sendNow(plainMessage(a.reply, data));
    } catch (cause) {
      this.reportAbout(a, "may run again", cause);
    }
  }

  /** Tells onError of an error, and returns the one that decides about the job. */
  private reportFailure(a: Attempt, error: unknown): Failure {
    const { puts_off: putsOff } = this.pulls.info;
    const attempts = this.pulls.info.attempts || Infinity;
    const { subject } = a.job;
    if (error instanceof MisfitError) return { error: this.reportMisfit(a, error) };
    if (putOffIn(error)) {
      const text = `${subject} is put off, and uses an attempt: ${countedNaks}`;
      if (!putsOff) this.reportRarely("put off", text, a);
      return { error };
    }
    this.reportAbout(a, "has failed", error);
    if (a.attempts > attempts && a.attempts !== a.options.attempts) {
      const text = `${subject} gets only the ${attempts} attempts of its queue: raise those`;
      this.reportRarely("attempts", text, a);
    }
    return { error };
  }

  private reportMisfit(a: Attempt, error: MisfitError): Error {
    const { info } = this.pulls;
    const { message, misfit } = error;
    if (a.age < misfit.maxAge && info.waits_aside && !a.header.get("Nats-TTL")) {
      const text = `${a.job.subject} is put off until it is ${misfit.inText} old: ${message}`;
      this.reportRarely(`kind ${a.job.kind}`, text, a);
      const delay = info.has_rate ? misfitDelayWithRate(a.age) : misfitDelay(a.age);
      // Jobs that are due together would all go to the idle worker again.
      return new PutOffError(delay * (1 - Math.random() / 2), message);
    }
    const failure = misfit.permanent ? new PermanentError(message, { cause: error }) : error;
    this.reportAbout(a, "has failed", failure);
    if (misfit.permanent || info.pauses_retries) return failure;
    return new RetryError(misfitPause(a.job.attempt), message);
  }

  private reportAbout(a: Attempt, what: string, cause: unknown): void {
    this.report(new Error(`${a.job.subject} ${what}: ${reasonOf(cause)}`, { cause }), a.reported);
  }

  /** Reports a trouble once a minute, however many jobs have it. */
  private reportRarely(trouble: string, text: string, a: Attempt): void {
    const mostTroubles = 100;
    if (Date.now() - this.forgotten > 60_000) {
      this.reported.clear();
      this.forgotten = Date.now();
    }
    if (this.reported.has(trouble) || this.reported.size >= mostTroubles) return;
    this.reported.add(trouble);
    this.report(new Error(text), a.reported);
  }

  /** Stores a job's progress if it has a new one. It tries once, so a value can be lost. */
  sendProgress(a: Attempt): Promise<unknown> | undefined {
    if (!a.progressIsNew || !this.pulls.online) return undefined;
    a.progressIsNew = false;
    a.progressSent = performance.now();
    const body = `{${namesOf(a)},"progress":${a.progress}}`;
    const m = this.q.message(this.q.jobAPI("USE.PROGRESS"), body);
    if (this.fits(m)) return this.q.try(m, firstWait).catch(() => undefined);
    const text = `${a.job.subject} continues, but its progress is not stored: it is too large`;
    return void this.reportRarely("progress", text, a);
  }

  private fits(m: Message): boolean {
    const roomForHeaders = 8 << 10;
    return m.data.length + roomForHeaders <= (this.q.nc.info?.max_payload ?? Infinity);
  }

  /** Tells an ordered queue that no handler has a cancelled job, or its group would wait. */
  freeGroup(a: Attempt): void {
    if (this.pulls.info.ordered && this.pulls.online) this.q.nc.publish(a.reply, "+TERM");
  }

  /** Returns the value of the header that names a follow-up. */
  private placeOf({ queue, kind, options }: FollowUp): string {
    // The class of the queue may be that of another copy of the package.
    const to = (queue as { requests?: Requests } | undefined)?.requests;
    this.q.checkReaches(to);
    return token(to.name) + tokensOf(options.tenant, kind);
  }

  /** Acknowledges a job, and stores its output and its result or follow-up in the same step. */
  private async end(a: Attempt): Promise<void> {
    const { result, output } = encode(a);
    let fields = `"id":"${nuid.next()}",${namesOf(a)}`;
    if (output) fields += `,"output":${output}`;
    if (result) fields += `,"result":${result.data}`;
    const { followUp } = a;
    if (followUp) {
      fields += `,"result":${JSON.stringify(followUp.data)}`;
      fields += `,"follow_up":${JSON.stringify(sentOptions(followUp.options))}`;
    }
    const subject = this.q.jobAPI("USE.END");
    const progress = a.progress ? `,"progress":${a.progress}` : "";
    let m = this.q.message(subject, `{${fields}${progress}}`);
    if (progress && !this.fits(m)) {
      await this.sendProgress(a);
      m = this.q.message(subject, `{${fields}}`);
    }
    if (result) m.header = { ...m.header, [names.result]: result.subject };
    if (followUp) m.header = { ...m.header, [names.followUp]: this.placeOf(followUp) };
    const what = result ? `result on ${result.subject}` : followUp ? "follow-up" : "output";
    const answer = await this.store(what, m);
    if (!answer?.changed) this.freeGroup(a);
    if (answer?.lost) this.reportAbout(a, "is done, but its output is lost", answer.lost);
  }

  /** Stores the result of a job that is not tracked, which also acknowledges it. */
  private async storeResult(a: Attempt): Promise<void> {
    const { result } = encode(a);
    if (!result) return;
    const { subject, data } = result;
    const header: Record<string, string> = { [names.ack]: a.reply, [names.msgId]: nuid.next() };
    if (covers("queue.*.jobs.>", subject)) header[names.priority] = "normal"; // or it comes last
    const isOwn = covers(`${this.q.config.subject}.>`, subject);
    if (isOwn && this.pulls.info.track) header[names.track] = "true";
    const stored = await this.store(`result on ${subject}`, plainMessage(subject, data, header));
    if (!stored) this.freeGroup(a);
  }

  /** Returns nothing if a cancel or another attempt has ended the job. */
  private async store(what: string, m: Message) {
    try {
      return await this.q.sendNow(m);
    } catch (cause) {
      if (codeOf(cause) === codes.notPending) return undefined;
      const Kind = codeOf(cause) === codes.tooLarge ? PermanentError : Error;
      throw new Kind(`cannot store the ${what}: ${reasonOf(cause)}`, { cause });
    }
  }
}

/** Returns the fields of a request that name a job. Refs have no character that JSON escapes. */
const namesOf = (a: Attempt) => `"ref":"${a.ref.toString()}","seq":${a.job.seq}`;
