import type { OptionTypes } from "./options.js";
import { token } from "./subjects.js";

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
  /** Needs an ordered queue. The jobs of a tenant's group run one after the other. */
  group?: string;
}

/** The options of a job without children. */
export interface JobOptions extends CommonOptions {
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
   * with the same tenant, kind and idempotencyKey, even if the first is done or removed.
   */
  idempotencyKey?: string;
  /** Keeps the job's progress and output, so that wait can be called. */
  track?: boolean;
  /**
   * Needs a key. The job takes the place of one with that key that no worker has, with its own data
   * and time. If that job runs, this one runs afterwards.
   */
  replace?: boolean;
}

export const refTypes = { tenant: "text", key: "text", idempotencyKey: "text" } as const;

export const commonTypes: OptionTypes<CommonOptions> = {
  tenant: "text",
  priority: 'the name of a priority, such as "high"',
  attempts: "a whole number from 1",
  headers: "an object",
  group: "text",
};

export const addTypes: OptionTypes<JobOptions & { children?: unknown }> = {
  ...commonTypes,
  ...refTypes,
  delay: "a finite number",
  at: "a valid Date",
  track: "true or false",
  replace: "true or false",
  children: "a list",
};

export const onlyAddTakesChildren = () =>
  new TypeError("only add takes children: call it for each flow");

/** Returns the options of a job as a request has them. */
export function sentOptions(options: JobOptions): object {
  const { key, idempotencyKey: id, group, at, replace } = options;
  const { track, priority, attempts, headers } = options;
  if (key || id || group) token(`${key} ${id} ${group}`); // throws for half of a character
  const delay = options.delay && Math.ceil(options.delay);
  return { key, id, group, delay, at, replace, track, priority, attempts, headers };
}
