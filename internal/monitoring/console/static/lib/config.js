// Forms for a configuration: fields for the settings that matter, and the others as JSON.
import { html } from "./html.js";
import { parse, write } from "./json.js";

// A kind of field shows a value as text, reads the text, and says what is wrong with it; nothing if
// it is right. Where a document has a number that stands for no limit, the field is empty.
const kinds = {
  name: { show: (v) => v ?? "", read: (text) => text, problem: nameProblem },
  text: { show: (v) => v ?? "", read: (text) => text || undefined },
  number: { show: (v) => v ?? "", read: (text) => text === "" ? undefined : parse(text), problem: numberProblem },
  limit: { none: "no limit", show: (v) => v > 0 ? String(v) : "", read: (text) => text === "" ? -1 : parse(text), problem: numberProblem },
  size: { none: "no limit, or like 10GiB", show: showSize, read: (text) => text === "" ? -1 : readUnits(text, sizes),
    problem: (text) => readUnits(text, sizes) === undefined && "Enter a size like 500MiB or 10GiB." },
  time: { none: "no limit, or like 7d", show: showTime, read: (text) => text === "" ? 0 : readUnits(text, times),
    problem: (text) => readUnits(text, times) === undefined && "Enter a time like 30s, 12h or 7d." },
  list: { show: (v) => (v ?? []).join(", "), read: (text) => text.split(/[\s,]+/).filter(Boolean) },
  choice: { show: (v) => v, read: (text) => text },
};

const kindOf = (field) => kinds[Array.isArray(field.kind) ? "choice" : field.kind];

// "MB" is 1,048,576 bytes, as in the configuration file and for the nats command.
const sizes = { TiB: 2 ** 40, TB: 2 ** 40, GiB: 2 ** 30, GB: 2 ** 30, MiB: 2 ** 20, MB: 2 ** 20, KiB: 2 ** 10, KB: 2 ** 10, B: 1, "": 1 };
const times = { d: 86400e9, h: 3600e9, m: 60e9, s: 1e9, ms: 1e6, us: 1e3, ns: 1 }; // in nanoseconds

// nameProblem says why something cannot be called so.
function nameProblem(text) {
  if (text.includes(".")) return "Names cannot contain dots.";
  if (/\s/.test(text)) return "Names cannot contain spaces.";
  return /[*>/\\]/.test(text) && "Names cannot contain * > / or \\.";
}

function numberProblem(text) {
  return !/^\d+$/.test(text) && "Enter a whole number.";
}

// readUnits adds up what was typed, such as 1h30m; undefined if it does not fit.
function readUnits(text, units) {
  if (!/^(\d+(\.\d+)?\s*[a-z]*\s*)+$/i.test(text)) return undefined;
  let sum = 0;
  for (const [, n, unit] of text.matchAll(/(\d+(?:\.\d+)?)\s*([a-z]*)/gi)) {
    const known = Object.keys(units).find((u) => u.toLowerCase() === unit.toLowerCase());
    if (known === undefined) return undefined;
    sum += n * units[known];
  }
  return Math.round(sum);
}

function showSize(v) {
  if (!(v > 0)) return "";
  const unit = Object.keys(sizes).find((u) => Number(v) % sizes[u] === 0);
  return Number(v) / sizes[unit] + unit;
}

export function showTime(v) {
  let text = "", left = Number(v ?? 0);
  for (const [unit, length] of Object.entries(times)) {
    const n = Math.floor(left / length);
    if (n > 0) text += n + unit;
    left -= n * length;
  }
  return text;
}

// ConfigFields has an input for each field: { key, label, kind }. kind is one of kinds, or an array
// of choices; hint stands in an empty field; fixed: true cannot be edited later. config is what
// they begin with; edited: it exists. children stand between the fields and the JSON.
export function ConfigFields({ fields, config, edited, children }) {
  const others = Object.fromEntries(Object.entries(config).filter(([key]) => !fields.some((f) => f.key === key)));
  const check = (field) => ({ target }) => target.setCustomValidity(problem(field, target.value.trim()));
  return html`<div class="fields">${fields.map((f) => html`<label key=${f.key}>${f.label} ${Array.isArray(f.kind)
      ? html`<select name=${f.key} disabled=${edited && f.fixed}>${f.kind.map((choice) => html`<option selected=${choice === config[f.key]}>${choice}</option>`)}</select>`
      : html`<input name=${f.key} disabled=${edited && f.fixed} required=${f.required} placeholder=${f.hint ?? kindOf(f).none} onInput=${check(f)}
          defaultValue=${String(kindOf(f).show(config[f.key]))} spellcheck=${false} autocomplete="off" autocapitalize="none" />`}</label>`)}</div>${children}
    <details><summary>All other settings, as JSON</summary>
      <textarea name="others" class="mono" aria-label="All other settings" rows="10" spellcheck=${false} defaultValue=${pretty(others)}></textarea></details>`;
}

const problem = (field, text) => text && kindOf(field).problem?.(text) || "";

const pretty = (doc) => JSON.stringify(JSON.parse(write(doc)), null, 2);

// readConfig makes the configuration of what was typed.
export function readConfig(fields, config, typed) {
  const doc = parse(typed.others || "{}");
  for (const f of fields) {
    const value = typed[f.key] === undefined ? config[f.key] : readField(f, typed[f.key].trim(), config[f.key]);
    if (value !== undefined) doc[f.key] = value;
  }
  return doc;
}

// readField leaves a value as it is that the field shows as it was typed: 0 may stand for no limit,
// too.
function readField(field, text, before) {
  const wrong = problem(field, text), { show, read } = kindOf(field);
  if (wrong) throw new Error(wrong);
  return before !== undefined && String(show(before)) === text ? before : read(text);
}
