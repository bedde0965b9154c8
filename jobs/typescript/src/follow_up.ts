import { addTypes, type JobOptions, onlyAddTakesChildren } from "./add_options.js";
import { jsonOf } from "./json.js";
import { checkOptions } from "./options.js";

/** The options of followUp. Its tenant is that of the job before it by default. */
export type FollowUpOptions = JobOptions;

/** The job that a handler has named with followUp. */
export interface FollowUp {
  /** As it was passed to followUp. */
  queue: unknown;
  /** As it was passed to followUp. */
  kind: string;
  /** As it was passed to followUp, after a way through JSON. */
  data: unknown;
  /** As they were passed to followUp, with the tenant. */
  options: FollowUpOptions;
}

export const oneResult =
  "a job has only one follow-up or result: for more jobs, call add with an idempotencyKey";

/** Checks a follow-up, and copies it so that later changes of its data do not count. */
export function checked({ queue, kind, data, options }: FollowUp, tenant: string): FollowUp {
  if (checkOptions<JobOptions & { children?: unknown }>(options, addTypes).children)
    throw onlyAddTakesChildren();
  if (typeof kind !== "string") throw new TypeError("followUp takes a queue, a kind and data");
  options = { ...options, tenant: options.tenant || tenant || "default" };
  return { queue, kind, data: JSON.parse(jsonOf(data)), options };
}
