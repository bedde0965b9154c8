import { type Entry, Line } from "./bundle.js";
import { asOptions, checkOption } from "./options.js";
import { Ref } from "./ref.js";
import type { Requests } from "./requests.js";
import { token, tokensOf } from "./subjects.js";

/** The options that a job and a repeated job have in common. */
export interface CommonOptions {
  /** Such as a customer; "default" by default. */
  tenant?: string;
  /** One of the queue's priorities; "normal" by default. */
  priority?: string;
  /** The most attempts of the job, up to those of the queue. */
  attempts?: number;
  /**
   * Texts that travel beside the data, such as the context of a trace. Names keep their case, and
   * may not begin with "Nats-" or "Weir-".
   */
  headers?: Record<string, string>;
}

/** The options of add. Without them, a job runs now. */
export interface AddOptions extends CommonOptions {
  /**
   * Makes the job unique. While the queue has a job with the same tenant, kind and key, add adds
   * nothing and reports a duplicate.
   */
  key?: string;
  /** The job runs after this many milliseconds. */
  delay?: number;
  /** The job runs at this time. */
  at?: Date;
  /**
   * Makes it safe to repeat the call. Within the queue's duplicate window, add adds no second job
   * with the same tenant, kind and id, even if the first is done.
   */
  jobId?: string;
  /** Keeps the job's progress and output, so that wait can be called. */
  track?: boolean;
}

/** The outcome of add. */
export interface Added {
  /** The number by which weir jobs knows the job now; 0 for a duplicate. */
  seq: number;
  /** The key or the id was taken, so nothing was added. */
  duplicate: boolean;
  /**
   * Names the job until its end, for calls such as get, wait and cancel. For a duplicate, it names
   * the earlier job, unless that has the same jobId and another key.
   */
  ref: string;
}

/** One job for addMany. */
export interface Item<T> {
  /** As in add. */
  data: T;
  /** As in add. */
  options?: AddOptions;
}

/** Describes a job to a hook. */
export interface Adding {
  /** As it was passed to add, or "default". */
  readonly tenant: string;
  /** As it was passed to add. */
  readonly kind: string;
  /** As it was passed to add, or empty. */
  readonly key: string;
  /** As it was passed to add. */
  readonly data: unknown;
  /** The hook may change them before it calls next. */
  headers: Record<string, string>;
}

/** Runs around each add, and around each job of addMany. next stores the job. */
export type AddHook = (job: Adding, next: () => Promise<Added>) => Promise<Added>;

export function refOfOptions(kind: string, { tenant, key, jobId }: AddOptions): Ref {
  checkOption("tenant", tenant, "text");
  checkOption("key", key, "text");
  checkOption("jobId", jobId, "text");
  const keyToken = key ? token(key) : "";
  const id = jobId ? token(jobId) : "";
  return new Ref(tenant ? token(tenant) : "default", token(kind), keyToken, id);
}

/** Checks the types of the options that a job and a repeated job have in common. */
export function commonOf({ priority, attempts, headers }: CommonOptions) {
  checkOption("priority", priority, "text");
  checkOption("attempts", attempts, "a whole number from 0");
  checkOption("headers", headers, "an object");
  return { priority, attempts, headers };
}

/** Returns the line of options in a bundle, which is empty for a plain job. */
function lineOf(options: AddOptions): string {
  const { key, jobId, delay, at, track } = options;
  checkOption("key", key, "text");
  checkOption("jobId", jobId, "text");
  checkOption("delay", delay, "a finite number");
  checkOption("at", at, "a valid Date");
  checkOption("track", track, "true or false");
  if (key || jobId) token(`${key} ${jobId}`); // throws for half of a character
  const own = { key, id: jobId, delay: delay && Math.ceil(delay), at, track };
  const line = JSON.stringify({ ...own, ...commonOf(options) });
  return line === "{}" ? "" : line;
}

function entryOf(
  q: Requests,
  kind: string,
  { data, options }: Item<unknown>,
  settle: Entry["settle"],
): Entry {
  const line = options === undefined ? "" : lineOf(asOptions(options));
  const subject = q.jobAPI("USE.ADD") + tokensOf(options?.tenant, kind);
  return { subject, options: line, data: JSON.stringify(data) ?? "null", settle };
}

/** Gives a job to the line of a batch, or else to that of its tenant and kind. */
export function add(q: Requests, kind: string, item: Item<unknown>, batch?: Line): Promise<Added> {
  return new Promise((succeed, fail) => {
    const entry = entryOf(q, kind, item, (outcome) =>
      outcome.status === "fulfilled" ? succeed(outcome.value) : fail(outcome.reason),
    );
    (batch ?? Line.shared(q, entry.subject)).put(entry);
  });
}

/** Takes no promise for each job, which would cost more than all else. */
export function addMany(q: Requests, kind: string, items: readonly Item<unknown>[]) {
  return new Promise<PromiseSettledResult<Added>[]>((end) => {
    const outcomes = new Array<PromiseSettledResult<Added>>(items.length);
    const batch = new Line(q);
    let open = items.length;
    if (open === 0) end(outcomes);
    items.forEach((item, i) => {
      const settle: Entry["settle"] = (outcome) => {
        outcomes[i] = outcome;
        if (--open === 0) end(outcomes);
      };
      try {
        batch.put(entryOf(q, kind, item, settle));
      } catch (reason) {
        settle({ status: "rejected", reason });
      }
    });
  });
}

export async function addWithHook(
  q: Requests,
  hook: AddHook,
  kind: string,
  { data, options = {} }: Item<unknown>,
  batch?: Line,
): Promise<Added> {
  const { tenant, key, headers } = asOptions(options);
  checkOption("headers", headers, "an object");
  const names = { tenant: tenant || "default", kind, key: key ?? "" };
  const job: Adding = { ...names, data, headers: { ...headers } };
  return hook(job, () =>
    add(q, kind, { data, options: { ...options, headers: job.headers } }, batch),
  );
}
