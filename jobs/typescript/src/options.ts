const isTime = (value: unknown) => Number.isFinite(value) && (value as number) >= 0;
const isText = (value: unknown) => typeof value === "string";

const types = {
  text: isText,
  "a finite number": Number.isFinite,
  "a whole number from 0": (value: unknown) => Number.isSafeInteger(value) && isTime(value),
  "a time from 0": isTime,
  "a list of times": (value: unknown) => Array.isArray(value) && value.every(isTime),
  "a list of texts": (value: unknown) => Array.isArray(value) && value.every(isText),
  "true or false": (value: unknown) => typeof value === "boolean",
  "an object": (value: unknown) => typeof value === "object" && !Array.isArray(value),
  "a function": (value: unknown) => typeof value === "function",
  "a valid Date": (value: unknown) => value instanceof Date && !Number.isNaN(value.getTime()),
};

/** Refuses an option of another type, which would often count as not set. */
export function checkOption(name: string, value: unknown, type: keyof typeof types): void {
  if (value !== undefined && value !== null && !types[type](value)) {
    throw new TypeError(`the option ${name} has to be ${type}`);
  }
}

/** Checks several options. */
export function checkOptions<T>(options: T, want: { [K in keyof T]?: keyof typeof types }): void {
  asOptions(options);
  for (const name in want) checkOption(name, options[name], want[name] ?? "text");
}

/** Returns options that are an object. Any other value would count as no options. */
export function asOptions<T>(options: T): T {
  if (typeof options !== "object") throw new TypeError("the options have to be an object");
  return options;
}
