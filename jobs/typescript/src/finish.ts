import { nuid } from "@nats-io/nats-core";
import { codes, RefusedError } from "./answer.js";
import type { Attempt } from "./attempt.js";
import { hasRate, pausesRetries, waitsAside } from "./consumer.js";
import { Expiry } from "./expiry.js";
import { answerOf, misfitDelay, MisfitError, misfitPause, PermanentError } from "./failure.js";
import { misfitDelayWithRate, PutOffError, putOffIn, reasonOf, RetryError } from "./failure.js";
import { names } from "./headers.js";
import type { RunningJob } from "./job.js";
import { normalPriority } from "./named.js";
import type { Pulls } from "./pulls.js";
import { endMessage, publishProgress } from "./record.js";
import type { Message, Requests } from "./requests.js";
import { parseOrNothing } from "./stored.js";
import { checkSubject, covers } from "./subjects.js";

/** Wraps what a handler has thrown, which can be any value. */
export interface Failure {
  error: unknown;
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
    checkSubject(a.result.subject);
    return { subject: a.result.subject, data: JSON.stringify(a.result.value ?? null) };
  });
  return { result, output };
}

/** Tells the server how jobs have ended. */
export class Answers {
  /** The troubles that were reported in this minute. */
  private readonly reported = new Set<string>();
  private forgotten = 0;
  private readonly expiry: Expiry;
  /** The ack subjects of short jobs that are done. */
  private readonly acks: string[] = [];
  private ackTimer?: ReturnType<typeof setTimeout>;

  constructor(
    private readonly q: Requests,
    private readonly pulls: Pulls,
    private readonly report: (error: Error, job: RunningJob) => void,
  ) {
    this.expiry = new Expiry(q);
  }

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
    if (!failure && (a.result || a.tracked)) {
      try {
        return await this.storeWithAck(a);
      } catch (error) {
        failure = { error };
      }
    }
    try {
      let data = "+ACK";
      if (failure) {
        a.nakked = true;
        const { error } = await this.reportFailure(a, failure.error);
        data = answerOf(a.judge(error), error);
        if (this.pulls.online) publishProgress(this.q, a);
      }
      await this.q.sendNow({ subject: a.reply, data });
    } catch (cause) {
      this.reportAbout(a, "may run again", cause);
    }
  }

  /** Tells onError of an error, and returns the one that decides about the job. */
  private async reportFailure(a: Attempt, error: unknown): Promise<Failure> {
    const { putsOff, attempts } = this.pulls.consumer;
    const { subject } = a.job;
    if (error instanceof MisfitError) return { error: await this.reportMisfit(a, error) };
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

  private async reportMisfit(a: Attempt, error: MisfitError): Promise<Error> {
    const { consumer } = this.pulls;
    const { message, misfit } = error;
    if (a.age < misfit.maxAge && waitsAside(consumer) && (await this.keepsForADay(a))) {
      const text = `${a.job.subject} is put off until it is ${misfit.inText} old: ${message}`;
      this.reportRarely(`kind ${a.job.kind}`, text, a);
      const delay = hasRate(consumer) ? misfitDelayWithRate(a.age) : misfitDelay(a.age);
      // Jobs that are due together would all go to the idle worker again.
      return new PutOffError(delay * (1 - Math.random() / 2), message);
    }
    const failure = misfit.permanent ? new PermanentError(message, { cause: error }) : error;
    this.reportAbout(a, "has failed", failure);
    if (misfit.permanent || pausesRetries(consumer)) return failure;
    return new RetryError(misfitPause(a.job.attempt), message);
  }

  private async keepsForADay(a: Attempt): Promise<boolean> {
    if (this.q.named) return true;
    const keeps = await this.expiry.keepsForADay((error) => {
      const what = "cannot wait for a newer worker: the stream's max_age is unknown";
      this.reportRarely("max_age", `${a.job.subject} ${what}: ${reasonOf(error)}`, a);
    });
    return keeps && !a.header.get("Nats-TTL");
  }

  private reportAbout({ job }: Attempt, what: string, cause: unknown): void {
    this.report(new Error(`${job.subject} ${what}: ${reasonOf(cause)}`, { cause }), job);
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
    this.report(new Error(text), a.job);
  }

  /**
   * Stores the result of a job or the record of its end, which also acknowledges it. If the job has
   * both, the record follows the result.
   */
  private async storeWithAck(a: Attempt): Promise<void> {
    const { result, output } = encode(a);
    const record = a.tracked ? this.recordOf(a, output) : undefined;
    if (record && !result) {
      record.header[names.ack] = a.reply;
      return this.storeRecord(record);
    }
    if (!result) return;
    const header: Record<string, string> = { [names.ack]: a.reply, [names.msgId]: nuid.next() };
    if (covers("queue.*.jobs.>", result.subject)) {
      header[names.priority] = normalPriority; // or the follow-up would come last
      const isOwn = covers(`${this.q.config.subject}.>`, result.subject);
      if (isOwn && this.q.named?.track) header[names.track] = "true";
    }
    const { error } = await this.store("result", { ...result, header });
    if (error || !record) return;
    await this.storeRecord(record).catch((cause: unknown) =>
      this.reportAbout(a, "is done, but its output is lost", cause),
    );
  }

  private recordOf(a: Attempt, output = "") {
    const record = endMessage(this.q, a.ref, {
      seq: a.job.seq,
      state: "done",
      attempts: a.job.attempt,
      data: parseOrNothing(a.m.string()), // the handler may have changed its copy
      progress: parseOrNothing(a.progress ?? ""),
      output: parseOrNothing(output),
    });
    const roomForHeaders = 1 << 10;
    const limit = (this.q.nc.info?.max_payload ?? Infinity) - roomForHeaders;
    const mayBeLarge = record.data.length * 3 > limit;
    if (mayBeLarge && new TextEncoder().encode(record.data).length > limit) {
      throw new PermanentError("cannot store the output: max_payload size exceeded");
    }
    return record;
  }

  /**
   * First expects no record. A cancel writes its own after it has deleted the job, so the ack of
   * the second try is refused then. Any other record is that of an earlier job.
   */
  private async storeRecord(record: Message): Promise<void> {
    const header = { ...record.header, [names.expectedSeq]: "0" };
    const { error } = await this.store("output", { ...record, header }, codes.subjectTaken);
    if (error?.err_code === codes.subjectTaken) await this.store("output", record);
  }

  /** The answer has an error if a cancel or another attempt has ended the job. */
  private async store(what: string, m: Message, ...more: number[]) {
    try {
      return await this.q.sendNow({ ...m, stored: true, expected: [codes.notPending, ...more] });
    } catch (cause) {
      const isRefused = cause instanceof RefusedError && cause.code === codes.tooLarge;
      const Kind = isRefused || reasonOf(cause).includes("max_payload") ? PermanentError : Error;
      throw new Kind(`cannot store the ${what}: ${reasonOf(cause)}`, { cause });
    }
  }
}
