import type { AddOptions, CommonOptions } from "./add.js";
import type { OptionTypes } from "./options.js";
import { token } from "./subjects.js";

export const refTypes = { tenant: "text", key: "text", idempotencyKey: "text" } as const;

export const commonTypes: OptionTypes<CommonOptions> = {
  tenant: "text",
  priority: 'the name of a priority, such as "high"',
  attempts: "a whole number from 1",
  headers: "an object",
  group: "text",
};

export const addTypes: OptionTypes<AddOptions> = {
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
export function sentOptions(options: AddOptions): object {
  const { key, idempotencyKey: id, group, at, replace } = options;
  const { track, priority, attempts, headers } = options;
  if (key || id || group) token(`${key} ${id} ${group}`); // throws for half of a character
  const delay = options.delay && Math.ceil(options.delay);
  return { key, id, group, delay, at, replace, track, priority, attempts, headers };
}
