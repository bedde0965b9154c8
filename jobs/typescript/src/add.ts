import { addTypes, type JobOptions, onlyAddTakesChildren, sentOptions } from "./add_options.js";
import { type Added, type Entry, Line } from "./bundle.js";
import { addFlow, type Child } from "./flow.js";
import { jsonOf } from "./json.js";
import { checkOptions, type OptionTypes } from "./options.js";
import { reasonOf } from "./reason.js";
import { Ref } from "./ref.js";
import type { Requests } from "./requests.js";
import { token, tokensOf } from "./subjects.js";

/** The options of add. Without them, a job runs now. */
export interface AddOptions extends JobOptions {
  /**
   * Make the job the root of a flow, which is stored whole or not at all. It runs once they have
   * ended. All jobs of a flow are tracked, and none has a key.
   */
  children?: readonly Child[];
}

/** addMany fails with this if a job was not stored, or may not have been. The others are stored. */
export class AddManyError extends Error {
  override name = "AddManyError";
  /** Has for each item what add would have returned or thrown. */
  readonly outcomes: PromiseSettledResult<Added>[];

  constructor(outcomes: PromiseSettledResult<Added>[]) {
    const failed = outcomes.filter((outcome) => outcome.status === "rejected");
    const cause: unknown = failed[0]?.reason;
    const first = cause instanceof Error ? cause.message : reasonOf(cause);
    super(`${failed.length} of ${outcomes.length} jobs have failed, the first with: ${first}`, {
      cause,
    });
    this.outcomes = outcomes;
  }
}

/** One job for addMany. */
export interface Item<T> {
  /** As in add. */
  data: T;
  /** As in add. addMany refuses children. */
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

/**
 * Runs around each add, and around each job of addMany. next stores the job. Of a flow, it sees the
 * root, and the headers that it sets go to all jobs.
 */
export type AddHook = (job: Adding, next: () => Promise<Added>) => Promise<Added>;

/** The options that name a job. */
export type RefOptions = Pick<AddOptions, "tenant" | "key" | "idempotencyKey">;

const itemTypes: OptionTypes<Item<unknown>> = { data: "anything", options: "an object" };

export function refOfOptions(kind: string, { tenant, key, idempotencyKey }: RefOptions): Ref {
  const keyToken = key ? token(key) : "";
  const id = idempotencyKey ? token(idempotencyKey) : "";
  return new Ref(tenant ? token(tenant) : "default", token(kind), keyToken, id);
}

/** Returns the line of options in a bundle, which is empty for a plain job. */
function lineOf(options: AddOptions): string {
  if (checkOptions(options, addTypes).children) throw onlyAddTakesChildren();
  const line = JSON.stringify(sentOptions(options));
  return line === "{}" ? "" : line;
}

function entryOf(
  q: Requests,
  kind: string,
  { data, options }: Item<unknown>,
  settle: Entry["settle"],
): Entry {
  const line = options === undefined ? "" : lineOf(options);
  const subject = q.jobAPI("USE.ADD") + tokensOf(options?.tenant, kind);
  return { subject, options: line, data: jsonOf(data), settle };
}

/** Gives a job to the line of a batch, or else to that of its tenant and kind. */
export function add(q: Requests, kind: string, item: Item<unknown>, batch?: Line): Promise<Added> {
  if (item.options?.children && !batch) return addFlow(q, kind, item.data, item.options);
  return new Promise((succeed, fail) => {
    const entry = entryOf(q, kind, item, (outcome) =>
      outcome.status === "fulfilled" ? succeed(outcome.value) : fail(outcome.reason),
    );
    (batch ?? Line.shared(q, entry.subject)).put(entry);
  });
}

export async function addMany(
  q: Requests,
  hook: AddHook | undefined,
  kind: string,
  items: readonly Item<unknown>[],
): Promise<PromiseFulfilledResult<Added>[]> {
  if (!Array.isArray(items)) throw new TypeError("addMany takes a kind and a list of items");
  for (const item of items) {
    const hasData = typeof item === "object" && item !== null && "data" in item;
    if (!hasData) throw new TypeError("each item has to be an object with data");
    checkOptions<Item<unknown>>(item, itemTypes);
  }
  const batch = new Line(q);
  const outcomes = await (hook
    ? Promise.allSettled(items.map((item) => addWithHook(q, hook, kind, item, batch)))
    : addPlain(q, kind, items, batch));
  if (outcomes.every((outcome) => outcome.status === "fulfilled")) return outcomes;
  throw new AddManyError(outcomes);
}

/** Takes no promise for each job, which would cost more than all else. */
function addPlain(q: Requests, kind: string, items: readonly Item<unknown>[], batch: Line) {
  return new Promise<PromiseSettledResult<Added>[]>((end) => {
    const outcomes = new Array<PromiseSettledResult<Added>>(items.length);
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
  const { tenant, key, headers } = checkOptions(options, addTypes);
  const names = { tenant: tenant || "default", kind, key: key ?? "" };
  const job: Adding = { ...names, data, headers: { ...headers } };
  return hook(job, () => {
    const hooked = { ...options, headers: job.headers };
    if (!options.children || batch) return add(q, kind, { data, options: hooked }, batch);
    const set = Object.entries(job.headers).filter(([name, value]) => headers?.[name] !== value);
    return addFlow(q, kind, data, hooked, Object.fromEntries(set));
  });
}
