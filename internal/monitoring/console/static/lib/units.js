// Times and sizes as people type them. The units are those of the nats program.
import { count, plural } from "./text.js";

const day = 86400e9;

// Times are in nanoseconds. Their units have a case: m is a minute, and M a month of 30 days.
const shortTimes = { d: day, h: 3600e9, m: 60e9, s: 1e9, ms: 1e6, us: 1e3, ns: 1 };
const times = new Map(Object.entries({ ...shortTimes, µs: 1e3, D: day, w: 7 * day, W: 7 * day, M: 30 * day, y: 365 * day, Y: 365 * day }));
const timeWords = { d: "day", h: "hour", m: "minute", s: "second", ms: "millisecond", us: "microsecond", ns: "nanosecond" };

// K, KB and KiB are all 1,024 bytes, in any case.
const shownSizes = { TiB: 2 ** 40, GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10, B: 1 };
const sizes = new Map([["", 1], ...Object.entries(shownSizes).flatMap(([unit, n]) => [unit[0], unit.replace("i", ""), unit].map((name) => [name.toUpperCase(), n]))]);

// These return undefined for a text that they cannot read.
export const readTime = (text) => text === "0" ? 0 : sum(text, times);
export const readSize = (text) => /^[\d.]+\s*[a-z]*$/i.test(text) ? sum(text.toUpperCase(), sizes) : undefined;

// sum adds up the parts of a text such as 1h30m. The server holds numbers below 2^63.
function sum(text, units) {
  const part = /(\d+(?:\.\d+)?)\s*([a-zµ]*)\s*/gi;
  if (text.replace(part, "") !== "") return undefined;
  const total = [...text.matchAll(part)].reduce((n, [, number, unit]) => n + number * units.get(unit), 0);
  return total < 2 ** 63 ? Math.round(total) : undefined; // an unknown unit makes it NaN
}

function partsOfTime(nanoseconds) {
  let left = Number(nanoseconds ?? 0);
  return Object.entries(shortTimes).map(([unit, length]) => {
    const n = Math.floor(left / length);
    left -= n * length;
    return [n, unit];
  }).filter(([n]) => n > 0);
}

// showTime and showSize write what readTime and readSize read. Both are empty for no limit.
export const showTime = (nanoseconds) => partsOfTime(nanoseconds).flat().join("");

export function showSize(bytes) {
  if (!(bytes > 0)) return "";
  const [unit, n] = Object.entries(shownSizes).find(([, size]) => Number(bytes) % size === 0);
  return Number(bytes) / n + unit;
}

// These spell a value out, so that a user sees how it was read.
export const timeInWords = (nanoseconds) => partsOfTime(nanoseconds).map(([n, unit]) => plural(n, timeWords[unit])).join(" ");
export const sizeInWords = (bytes) => `${count(bytes)} bytes`;
