import { checkOptions } from "./options.js";

/** Describes waits that grow, in milliseconds. */
export interface BackoffOptions {
  /** The wait after the first failure. */
  first: number;
  /** Each wait is so many times the one before it; 2 by default. */
  factor?: number;
  /** The waits grow up to this one, which is then repeated. */
  longest: number;
}

// A queue takes so many waits.
const mostWaits = 100;

/** Returns waits for the retryAfter of a queue or a kind. The 100th is the longest in any case. */
export function backoff(options: BackoffOptions): number[] {
  const time = "a time above 0";
  checkOptions(options, { first: time, factor: "a finite number", longest: time });
  const { first, factor = 2, longest } = options;
  if (!first || !longest || factor < 1) {
    throw new TypeError("backoff needs first and longest, and a factor from 1");
  }
  const waits: number[] = [];
  for (let wait = first; wait < longest && waits.length < mostWaits - 1; wait *= factor) {
    waits.push(Math.round(wait));
  }
  return [...waits, longest];
}
