import { adviceFor } from "./advice.js";

const isTime = (value: unknown) => Number.isFinite(value) && (value as number) >= 0;
const isCount = (value: unknown) => Number.isSafeInteger(value) && isTime(value);
const isText = (value: unknown) => typeof value === "string";
const isList = (value: unknown, isEntry: (entry: unknown) => boolean) =>
  Array.isArray(value) && value.every(isEntry);
/** An array, a Date or a Map would count as empty. */
const isObject = (value: unknown) => Object.prototype.toString.call(value) === "[object Object]";

const types = {
  anything: () => true,
  text: isText,
  'the name of a priority, such as "high"': isText,
  "a finite number": Number.isFinite,
  "a whole number from 0": isCount,
  "a whole number from 1": (value: unknown) => isCount(value) && value !== 0,
  "a time from 0": isTime,
  "a time above 0": (value: unknown) => isTime(value) && value !== 0,
  "a list": Array.isArray,
  "a list of times": (value: unknown) => isList(value, isTime),
  "a list of texts": (value: unknown) => isList(value, isText),
  "true or false": (value: unknown) => typeof value === "boolean",
  "an object": isObject,
  "an AbortSignal": (value: unknown) => typeof (value as AbortSignal).aborted === "boolean",
  "a function": (value: unknown) => typeof value === "function",
  "a valid Date": (value: unknown) => value instanceof Date && !Number.isNaN(value.getTime()),
};

/** Has the type of each option of a call. */
export type OptionTypes<T> = { readonly [K in keyof T]-?: keyof typeof types };

/** Refuses an option of another type, which would often count as not set. */
export function checkOption(name: string, value: unknown, type: keyof typeof types): void {
  if (value !== undefined && value !== null && !types[type](value)) {
    throw new TypeError(`the option ${name} has to be ${type}`);
  }
}

/** Refuses options that a call does not have, and those of other types. */
export function checkOptions<T extends object>(options: T, want: OptionTypes<NoInfer<T>>): T {
  if (!isObject(options)) throw new TypeError("the options have to be an object");
  for (const name in options) {
    if (!Object.hasOwn(want, name)) {
      const advice = adviceFor(name) ?? `it has only ${Object.keys(want).join(", ")}`;
      throw new TypeError(`this call has no option ${name}: ${advice}`);
    }
    checkOption(name, options[name], want[name]);
  }
  return options;
}

/** Is for a call without options, which a program might take for one with a narrower effect. */
export function refuseOptions(options: unknown, advice: string): void {
  if (isObject(options) || isText(options))
    throw new TypeError(`this call has no options: ${advice}`);
}
