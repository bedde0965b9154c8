import { type Requests, UnknownOutcomeError } from "./requests.js";

// For so many milliseconds after an unanswered request, jobs do not wait for another.
const askAgainAfter = 5000;
// So many requests take about a minute. They then count as a missing permission, which is silent
// behind a leaf node or an import.
const mostUnanswered = 10;
const twoDays = 48 * 3600e9; // in nanoseconds, as max_age

/** What a worker knows of its stream's max_age. */
export class Expiry {
  private nextRead = 0;
  private reading?: Promise<void>;
  private mayExpire = false;
  /** mayExpire is from an answer, which stays until the next one. */
  private isAnswered = false;
  private unanswered = 0;

  constructor(private readonly q: Requests) {}

  /**
   * Says whether a job can outlast its wait for a newer worker, and its retries after that.
   * Otherwise it could expire without a dead letter. report gets an error if jobs fail for it.
   */
  async keepsForADay(report: (error: unknown) => void): Promise<boolean> {
    if (Date.now() > this.nextRead) {
      this.nextRead = Infinity;
      this.reading = this.read(report);
    }
    await this.reading;
    return !this.mayExpire;
  }

  /** Tries once, because a job holds its place in the worker meanwhile. */
  private async read(report: (error: unknown) => void): Promise<void> {
    const { api, stream } = this.q.config;
    try {
      const info = await this.q.sendNow({ subject: `${api}.STREAM.INFO.${stream}` }, 0);
      this.noteAnswer(Number(info.config?.max_age || Infinity) < twoDays);
    } catch (error) {
      if (error instanceof UnknownOutcomeError) {
        this.nextRead = Date.now() + askAgainAfter;
        if (this.isAnswered || ++this.unanswered < mostUnanswered) return;
        this.mayExpire = true;
      } else {
        this.noteAnswer(true);
      }
      report(error);
    }
  }

  private noteAnswer(mayExpire: boolean): void {
    this.nextRead = Date.now() + 60_000;
    this.isAnswered = true;
    this.mayExpire = mayExpire;
  }
}
