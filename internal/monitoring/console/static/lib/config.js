// Forms for a configuration: fields for the settings that matter, and the others as JSON.
import { html, useState } from "./html.js";
import { parse, write } from "./json.js";
import { Invalid } from "./loss.js";
import { readSize, readTime, showSize, showTime, sizeInWords, timeInWords } from "./units.js";

// A kind of field shows a value as text, reads the text, and says what is wrong with it; nothing if
// it is right. inWords says how a value was read. Where a document has a number that stands for no
// limit, the field is empty.
const kinds = {
  name: { show: (v) => v ?? "", read: (text) => text, problem: nameProblem },
  bucket: { show: (v) => v ?? "", read: (text) => text, problem: (text) => !/^[\w-]+$/.test(text) && "Clients open only names of the letters A to Z, digits, - and _." },
  text: { show: (v) => v ?? "", read: (text) => text || undefined },
  number: { show: (v) => v ?? "", read: (text) => text === "" ? undefined : readNumber(text), problem: numberProblem },
  limit: { none: "no limit", show: (v) => v > 0 ? String(v) : "", read: (text) => text === "" ? -1 : readNumber(text), problem: limitProblem },
  size: { none: "no limit, or like 10GiB", show: showSize, read: (text) => text === "" ? -1 : readSize(text), inWords: sizeInWords,
    problem: (text) => !(readSize(text) > 0) && "Enter a size like 500MiB or 10GiB." },
  time: { none: "no limit, or like 7d", show: showTime, read: (text) => text === "" ? 0 : readTime(text), inWords: timeInWords,
    problem: (text) => readTime(text) === undefined && "Enter a time like 30s, 12h or 7d." },
  subjects: { show: (v) => (v ?? []).join(", "), read: readList, problem: (text) => readList(text).map(filterProblem).find(Boolean) },
  choice: { show: (v) => v, read: (text) => text },
};

const kindOf = (field) => kinds[Array.isArray(field.kind) ? "choice" : field.kind];

// nameProblem says why something cannot be called so.
function nameProblem(text) {
  if (text.includes(".")) return "Names cannot contain dots.";
  if (/\s/.test(text)) return "Names cannot contain spaces.";
  return /[*>/\\]/.test(text) && "Names cannot contain * > / or \\.";
}

// filterProblem says why a text is no subject, with or without wildcards.
export function filterProblem(text) {
  const tokens = text.split(".");
  if (/\s/.test(text)) return "A subject cannot contain spaces.";
  if (tokens.includes("")) return "A subject cannot begin or end with a dot, or have two in a row.";
  return tokens.slice(0, -1).includes(">") && "The wildcard > can only be the last part of a subject.";
}

function readList(text) {
  return text.split(/[\s,]+/).filter(Boolean);
}

const readNumber = (text) => parse(`[${BigInt(text)}]`)[0];

function numberProblem(text, { most }) {
  const isNumber = /^\d+$/.test(text) && BigInt(text) > 0n && BigInt(text) < 2n ** 63n;
  if (most) return (!isNumber || text > most) && `Enter a whole number from 1 to ${most}.`;
  return !isNumber && "Enter a whole number above 0.";
}

function limitProblem(text) {
  return numberProblem(text, {}) && "Enter a whole number above 0, or nothing for no limit.";
}

// positive reads a field with a count or a sequence.
export function positive(text = "") {
  const wrong = numberProblem(text, {});
  if (wrong) throw new Invalid(wrong);
  return readNumber(text);
}

// ConfigFields has an input for each field: { key, label, kind }. kind is one of kinds, or an array
// of choices; hint stands in an empty field; most bounds a number; fixed: true cannot be edited
// later. config is what they begin with; edited: it exists. children stand between the fields and
// the JSON.
export function ConfigFields({ fields, config, edited, children }) {
  const others = Object.fromEntries(Object.entries(config).filter(([key]) => !fields.some((f) => f.key === key)));
  return html`<div class="fields">${fields.map((f) => html`<${Field} key=${f.key} of=${f} value=${config[f.key]} disabled=${edited && f.fixed} />`)}</div>${children}
    <details><summary>All other settings, as JSON</summary>
      <textarea name="others" class="mono" aria-label="All other settings" rows="10" spellcheck=${false} defaultValue=${write(others, 2)}></textarea></details>`;
}

function Field({ of: f, value, disabled }) {
  const kind = kindOf(f), [text, setText] = useState(shown(f, value));
  if (Array.isArray(f.kind)) {
    return html`<label>${f.label} <select name=${f.key} disabled=${disabled}>${f.kind.map((choice) => html`<option selected=${choice === value}>${choice}</option>`)}</select></label>`;
  }
  const edited = ({ target }) => {
    target.setCustomValidity(problem(f, target.value.trim()));
    setText(target.value.trim());
  };
  const wrong = problem(f, text);
  return html`<label>${f.label} <input name=${f.key} disabled=${disabled} required=${f.required} placeholder=${f.hint ?? kind.none} onInput=${edited}
      defaultValue=${shown(f, value)} spellcheck=${false} autocomplete="off" autocapitalize="none" />
    ${wrong ? html`<small class="problem">${wrong}</small>` : text && kind.inWords && html`<small>${kind.inWords(kind.read(text)) || (f.hint ?? "no limit")}</small>`}</label>`;
}

// shown is a value as its field returns it, which has one line.
const shown = (field, value) => String(kindOf(field).show(value)).replace(/[\r\n]/g, "").trim();

const problem = (field, text) => text && kindOf(field).problem?.(text, field) || "";

// readConfig makes the configuration of what was typed.
export function readConfig(fields, config, typed) {
  const doc = readOthers(typed.others);
  for (const f of fields) {
    const value = typed[f.key] === undefined ? config[f.key] : readField(f, typed[f.key].trim(), config[f.key]);
    if (value !== undefined) doc[f.key] = value;
  }
  return doc;
}

function readOthers(text = "") {
  let doc;
  try {
    doc = parse(text.trim() || "{}");
  } catch {
    throw new Invalid("“All other settings” is not valid JSON. Check its commas, quotes and braces.");
  }
  if (doc?.constructor !== Object) throw new Invalid("“All other settings” must be a JSON object, such as {}.");
  return doc;
}

// readField leaves a value as it is that the field shows as it was typed: 0 may stand for no limit,
// too.
function readField(field, text, before) {
  if (shown(field, before) === text) return before;
  const wrong = problem(field, text);
  if (wrong) throw new Invalid(`${field.label}: ${wrong}`);
  return kindOf(field).read(text);
}

export const isSame = (a, b) => write(a) === write(b);

// withChanges applies to the present configuration what a user has changed in a form that was
// opened with an earlier one. So an edit keeps what other clients have changed meanwhile.
export function withChanges(present, opened, typed) {
  const result = { ...present };
  for (const key of Object.keys({ ...opened, ...typed }).filter((k) => !isSame(opened[k], typed[k]))) {
    if (key === "metadata") result[key] = withChanges(present[key] ?? {}, opened[key] ?? {}, typed[key] ?? {});
    else if (isSame(present[key], opened[key]) || isSame(present[key], typed[key])) result[key] = typed[key];
    else throw new Invalid(`Another client has changed ${key} since this form was opened. Open it again.`);
  }
  return result;
}
