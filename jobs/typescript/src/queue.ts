import type { NatsConnection } from "@nats-io/nats-core";
import type { AddHook, AddOptions, Item, RefOptions } from "./add.js";
import { add, addMany, addWithHook, refOfOptions } from "./add.js";
import { refTypes } from "./add_options.js";
import type { ClearDeadOptions, ClearOptions, PauseOptions } from "./admin.js";
import { clear, clearDead, remove, retry, retryAll } from "./admin.js";
import type { Added } from "./bundle.js";
import { declare, open, type OpenOptions, type Settings } from "./declare.js";
import { Child, type ChildOptions } from "./flow.js";
import type { JobInfo, ListedState } from "./info.js";
import type { JobHandlers } from "./job.js";
import { checkOptions, refuseOptions } from "./options.js";
import type { CountOptions, Counts, ListOptions, Page } from "./read.js";
import { count, get, list } from "./read.js";
import { checkRef } from "./ref.js";
import type { RemoveOptions, Repeat, RepeatOptions } from "./repeat.js";
import { listRepeats, repeat } from "./repeat.js";
import { type QueueConfig, Requests } from "./requests.js";
import { checkSubject, token, tokensOf } from "./subjects.js";
import { wait, type WaitOptions } from "./wait.js";
import { startWorker } from "./worker.js";
import type { Worker, WorkOptions } from "./worker_options.js";

/** Keeps the compiler from inferring K from the handlers, so that it notices a missing one. */
type Stated<K> = [K][K extends unknown ? 0 : never];

/**
 * A stream of jobs with its consumer. Jobs maps each kind of job to the type of its data:
 * `await Queue.declare<{ email: Email }>(nc, "mail")`. A queue never closes its connection.
 */
export class Queue<Jobs extends object = Record<string, unknown>> {
  private requests: Requests;
  private hook?: AddHook;
  /** Does not exist. It tells the compiler the kinds of the queue that job.followUp gets. */
  typeOfJobs?(jobs: Jobs): void;

  /** Returns a queue that an operator has created, as with queue.conf. It sends nothing. */
  constructor(nc: NatsConnection, config: QueueConfig = {}) {
    this.requests = new Requests(nc, config);
  }

  /**
   * Returns the queue with a name. It creates the queue if that is missing, and gives it the
   * settings. Each instance of a program can call it at its start, because an unchanged declaration
   * writes nothing. The last declaration of a setting counts, and one that it leaves out stays as
   * it is. No declaration deletes a job, or ends an operator's pause or alarms.
   */
  static async declare<Jobs extends object = Record<string, unknown>>(
    nc: NatsConnection,
    name: string,
    settings: Settings = {},
  ): Promise<Queue<Jobs>> {
    const queue = new Queue<Jobs>(nc);
    queue.requests = await declare(nc, name, settings);
    return queue;
  }

  /**
   * Returns a named queue that another program has declared, and changes nothing. It fails if
   * the queue does not exist.
   */
  static async open<Jobs extends object = Record<string, unknown>>(
    nc: NatsConnection,
    name: string,
    options: OpenOptions = {},
  ): Promise<Queue<Jobs>> {
    const queue = new Queue<Jobs>(nc);
    queue.requests = await open(nc, name, options);
    return queue;
  }

  /** Returns the same queue with a hook, which runs inside any earlier one. repeat calls none. */
  withAddHook(hook: AddHook): Queue<Jobs> {
    if (typeof hook !== "function") throw new TypeError("a hook has to be a function");
    const queue = new Queue<Jobs>(this.requests.nc);
    const outer = this.hook;
    queue.requests = this.requests;
    queue.hook = outer ? (job, next) => outer(job, () => hook(job, next)) : hook;
    return queue;
  }

  /**
   * Stores a job. If no server answers, it tries again for 30 seconds, and stores the job once.
   * Adds that are made in the same turn share a request.
   */
  add<K extends keyof Jobs & string>(kind: K, data: Jobs[K], options?: AddOptions): Promise<Added> {
    if (this.hook) return addWithHook(this.requests, this.hook, kind, { data, options });
    return add(this.requests, kind, { data, options });
  }

  /**
   * Describes a job of this queue for the option children of add, and sends nothing. The parent can
   * be in any declared queue.
   */
  child<K extends keyof Jobs & string>(kind: K, data: Jobs[K], options: ChildOptions = {}): Child {
    return new Child(this.requests, kind, data, options);
  }

  /**
   * Adds jobs, and returns an outcome for each. It is not atomic: if a job fails, the others are
   * stored, and an AddManyError has the outcomes. The jobs keep their order unless a hook waits
   * before it calls next, or a request has to be repeated in a queue that is not ordered.
   */
  async addMany<K extends keyof Jobs & string>(
    kind: K,
    items: readonly Item<Jobs[K]>[],
    options?: never,
  ): Promise<PromiseFulfilledResult<Added>[]> {
    refuseOptions(options, "give each item its own");
    return addMany(this.requests, this.hook, kind, items);
  }

  /**
   * Declares a job that the servers add again and again. Each tenant has its own names. Declaring
   * the job again unchanged keeps its next run, so each instance of a program can call repeat when
   * it starts. A changed declaration replaces the earlier one.
   */
  repeat<K extends keyof Jobs & string>(
    name: string,
    kind: K,
    data: Jobs[K],
    options: RepeatOptions,
  ): Promise<void> {
    return repeat(this.requests, name, kind, data, options);
  }

  /** Lists the repeated jobs of all tenants, sorted by tenant and name. */
  repeats(): Promise<Repeat[]> {
    return listRepeats(this.requests);
  }

  /** Ends a repeated job, and says whether there was one. Jobs that it has added still run. */
  async removeRepeat(name: string, options: RemoveOptions = {}): Promise<boolean> {
    const { tenant } = checkOptions(options, { tenant: "text" });
    checkSubject(this.requests.config.later + tokensOf(tenant, name));
    return remove(this.requests, "ADMIN.REMOVE", name, { tenant, repeat: name });
  }

  /** Removes the job with a key if it is not due yet, and says whether there was one. */
  async removeDelayed(
    kind: keyof Jobs & string,
    key: string,
    options: RemoveOptions = {},
  ): Promise<boolean> {
    const { tenant } = checkOptions(options, { tenant: "text" });
    const ref = `${tokensOf(tenant, kind).slice(1)}.${token(key)}`;
    checkSubject(ref);
    return remove(this.requests, "ADMIN.REMOVE", ref, { ref, state: "delayed" });
  }

  /**
   * Starts a worker. It fails if it cannot read the consumer. All later trouble goes to onError,
   * and the work continues until stop is called or the connection is closed. It needs a handler for
   * each kind, unless you name those that it runs: `queue.work<"email">(...)`.
   */
  work<K extends keyof Jobs = keyof Jobs>(
    handlers: JobHandlers<Pick<Jobs, Stated<K>>>,
    options?: WorkOptions<Jobs>,
  ): Promise<Worker>;
  /** The same, for code that is generic in Jobs. */
  work(handlers: JobHandlers<Jobs>, options?: WorkOptions): Promise<Worker>;
  /** Starts a worker that only handles dead jobs. */
  work(
    handlers: Record<string, never>,
    options: WorkOptions<Jobs> & Required<Pick<WorkOptions<Jobs>, "onDead">>,
  ): Promise<Worker>;
  /** Starts a worker. */
  async work(handlers: object, options: object = {}): Promise<Worker> {
    return startWorker(this.requests, handlers, options);
  }

  /**
   * Returns the ref of the job with a key or an idempotencyKey. A job that was added with both is
   * found by its key.
   */
  ref(kind: keyof Jobs & string, options: RefOptions): string {
    return refOfOptions(kind, checkOptions(options, refTypes)).toString();
  }

  /** Returns the subject of a kind's jobs. With it, setResult adds to an operator's queue. */
  subject(kind: keyof Jobs & string, tenant?: string): string {
    return this.requests.config.subject + tokensOf(tenant, kind);
  }

  /**
   * Returns the job with a ref, if the queue knows it. A job that is not tracked is forgotten when
   * it is done or cancelled.
   */
  get(ref: string): Promise<JobInfo | undefined> {
    return get(this.requests, ref);
  }

  /**
   * Waits for the end of a tracked job, and returns its output, which is what its handler has
   * returned. Otherwise it fails with a JobFailedError, a JobCancelledError or a NoJobError. Any
   * number of programs can wait, also after the job's end. Nothing checks the type of the output.
   */
  wait<Output = unknown>(ref: string, options: WaitOptions = {}): Promise<Output> {
    return wait(this.requests, ref, options) as Promise<Output>;
  }

  /** Counts the jobs by their states. It may see a job twice that is just leaving the queue. */
  count(options: CountOptions = {}): Promise<Counts> {
    return count(this.requests, options);
  }

  /**
   * Returns a page of the jobs in a state, in the order in which they were stored. A page of large
   * jobs has fewer than its limit.
   */
  list(state: ListedState, options: ListOptions = {}): Promise<Page> {
    return list(this.requests, state, options);
  }

  /**
   * Deletes a job, and says whether there was one. If an unfinished job is removed, no worker has
   * it or will get it. A running job stays, and the call fails with a JobRunningError. It also
   * deletes a dead job, and the record of a tracked job that has ended.
   */
  async remove(ref: string): Promise<boolean> {
    return remove(this.requests, "ADMIN.REMOVE", ref, { ref: checkRef(ref) });
  }

  /**
   * Deletes an unfinished job even if it runs, and says whether there was one. The job's signal is
   * aborted with a JobCancelledError, and its result and output are not stored.
   */
  async cancel(ref: string): Promise<boolean> {
    return remove(this.requests, "ADMIN.CANCEL", ref, { ref: checkRef(ref) });
  }

  /**
   * Ends the wait of a job that is delayed or retrying, or gives a dead job all its attempts again.
   * It also runs a parent whose missing children are all gone. It says whether it has done one of
   * these, and fails if another job has taken the key of a dead one.
   */
  retry(ref: string): Promise<boolean> {
    return retry(this.requests, ref);
  }

  /**
   * Does as retry with all jobs in a state, and counts them. Dead jobs whose keys are taken stay
   * where they are. So do those that cannot return for another reason, and the call then fails.
   */
  async retryAll(state: "retrying" | "dead", options?: never): Promise<number> {
    refuseOptions(options, "list the jobs that you mean, and retry each");
    return retryAll(this.requests, state);
  }

  /**
   * Deletes all unfinished jobs, and counts them. That cancels those that run. Dead jobs stay, and
   * so do the repeats unless the options say otherwise. Tracked jobs are forgotten.
   */
  clear(options: ClearOptions): Promise<number> {
    return clear(this.requests, options);
  }

  /** Deletes the dead jobs, and counts them. */
  clearDead(options: ClearDeadOptions): Promise<number> {
    return clearDead(this.requests, options);
  }

  /**
   * Keeps all workers from getting jobs until resume is called. Those that they have still run, and
   * jobs can still be added.
   */
  async pause(options: PauseOptions = {}): Promise<void> {
    const { until } = checkOptions(options, { until: "a valid Date" });
    await this.requests.ask("ADMIN.PAUSE", { paused: true, until });
  }

  /** Ends a pause. */
  async resume(options?: never): Promise<void> {
    refuseOptions(options, "it is for the whole queue");
    await this.requests.ask("ADMIN.PAUSE");
  }
}
