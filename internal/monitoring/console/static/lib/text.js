// Numbers, times and the text of strangers, as they are shown.

// hidden are characters that do not show, or that change the direction of what follows: names could
// look like others.
// eslint-disable-next-line no-control-regex -- the pattern is meant to find control characters
const hidden = /[\u0000-\u001f\u007f-\u009f\u00ad\u061c\u180e\u200b-\u200f\u2028-\u202f\u2060-\u206f\ufeff\ufff9-\ufffb]/g;

export const visible = (text) => String(text).replace(hidden, escapeCharacter);

// visibleLines leaves line breaks and tabs as they are.
export const visibleLines = (text) => String(text).replace(hidden, (c) => c === "\n" || c === "\t" ? c : escapeCharacter(c));

const escapeCharacter = (c) => "\\u" + c.charCodeAt(0).toString(16).padStart(4, "0");

// sentence gives a text its capital and its full stop. A first word such as weir.rate stays.
export function sentence(text) {
  const line = String(text).trim().replace(/^[a-z]+(?= )/, (word) => word[0].toUpperCase() + word.slice(1));
  return /[.?!]$/.test(line) ? line : `${line}.`;
}

// short cuts a long text in its middle, so that its end can be told apart, too. A server without a
// name goes by its id, which is written as in the titles of problems.
export function short(text, most = 80) {
  if (/^N[A-Z2-7]{55}$/.test(text) && most <= 80) return `unnamed-${text.slice(0, 6)}`;
  const letters = Array.from(String(text).slice(0, 4 * most));
  if (letters.length <= most && text.length <= 4 * most) return text;
  return letters.slice(0, most * 3 / 4).join("") + "…" + Array.from(String(text).slice(-most)).slice(-most / 4).join("");
}

export const count = (n) => n === undefined || n === null ? "" : n.toLocaleString("en-US", { maximumFractionDigits: 0 });

export const plural = (n, one, many = one + "s") => `${count(n)} ${Number(n) === 1 ? one : many}`;

export function bytes(n) {
  if (n === undefined || n === null) return "";
  n = Number(n);
  for (const unit of ["B", "KiB", "MiB", "GiB", "TiB"]) {
    if (n < 1024 || unit === "TiB") return `${n.toLocaleString("en-US", { maximumFractionDigits: n < 10 && unit !== "B" ? 1 : 0 })} ${unit}`;
    n /= 1024;
  }
}

export const decimal = (n) => n.toLocaleString("en-US", { maximumFractionDigits: n > 0 && n < 10 ? 1 : 0 });

export const rate = (n) => n === undefined ? "" : n > 0 && n < 0.05 ? `${decimal(60 * n)}/min` : `${decimal(n)}/s`;

export const percent = (n) => `${count(n)} %`;

// duration takes milliseconds.
export function duration(ms) {
  if (ms < 1000) return `${decimal(ms)} ms`;
  for (const [unit, length, most] of [["s", 1000, 120], ["min", 60000, 120], ["h", 3600000, 48]]) {
    if (ms < most * length) return `${Math.round(ms / length)} ${unit}`;
  }
  return `${count(ms / 86400000)} d`;
}

// nanoseconds is a length of time as most documents have it.
export const nanoseconds = (n) => duration(Number(n) / 1e6);

// milliseconds reads a length of time as Go writes it: 1m2.5s, 253.3µs.
export function milliseconds(text = "") {
  const units = { h: 3600000, m: 60000, s: 1000, ms: 1, µs: 1e-3, ns: 1e-6 };
  return [...text.matchAll(/([\d.]+)(h|ms|m|s|µs|ns)/g)].reduce((sum, [, n, unit]) => sum + n * units[unit], 0);
}

// isTime tells a time from the one that stands for none.
export const isTime = (text) => Boolean(text) && !text.startsWith("0001-");

export function ago(text) {
  if (!isTime(text)) return "never";
  const ms = Date.now() - Date.parse(text);
  return ms < 1000 ? "now" : `${duration(ms)} ago`;
}

// due says how long it is until a time, which has come once it is over.
export function due(text) {
  const ms = Date.parse(text) - Date.now();
  return ms >= 1000 ? `in ${duration(ms)}` : "now";
}

// untilDue is how long a list may wait before it asks again: until the first of its times, but at
// least a second and at most longest.
export const untilDue = (times = [], longest) => Math.max(1000, Math.min(longest, ...times.filter(Boolean).map((text) => Date.parse(text) - Date.now())));

let utc = false;
export const setUTC = (on) => { utc = on; };

const format = (date, options) => new Date(date).toLocaleString("en-GB", { timeZone: utc ? "UTC" : undefined, ...options });

export const time = (text) => isTime(text) ? format(text, { dateStyle: "medium", timeStyle: "medium" }) + (utc ? " UTC" : "") : "never";

// Fields for times are in the time zone that the page shows. fieldTime writes milliseconds since
// 1970 for such a field, and readFieldTime is the way back.
export const fieldZone = () => utc ? "UTC" : "your time zone";
export const fieldTime = (ms) => new Date(utc ? ms : ms - new Date(ms).getTimezoneOffset() * 60000).toISOString().slice(0, 19);
export const readFieldTime = (text) => Date.parse(utc ? `${text}Z` : text);

// clockTime is the time of day of milliseconds since 1970; exactTime has the date and fractions.
export const clockTime = (ms, seconds) => format(ms, { hour: "2-digit", minute: "2-digit", second: seconds === true ? "2-digit" : undefined });
export const exactTime = (text) => format(text, {
  year: new Date(text).getFullYear() === new Date().getFullYear() ? undefined : "numeric", day: "numeric", month: "short",
  hour: "2-digit", minute: "2-digit", second: "2-digit", fractionalSecondDigits: 3,
});
