// The command of the nats program that does the same as a form.
import { html, useEffect, useRef, useState } from "./html.js";
import { write } from "./json.js";
import { fieldsOf } from "./loss.js";
import { visible } from "./text.js";
import { showTime } from "./units.js";

// quote writes an argument for a shell.
export const quote = (text) => /^[\w./:-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;

const argument = (f, value) => value === "workqueue" ? "work" : f.kind === "time" ? showTime(value) || "0s" : f.kind === "subjects" ? value.join(",") : String(value);

// flags are those of the fields whose values differ from others. A list with repeated: true has a
// flag for each of its values.
export const flags = (fields, config, others) => fields
  .filter((f) => f.flag && config[f.key] !== undefined && write(config[f.key]) !== write(others[f.key] ?? ""))
  .flatMap((f) => (f.repeated ? config[f.key] : [argument(f, config[f.key])]).map((text) => `${f.flag}=${quote(text)}`));

// Command shows the command for what the form around it has.
export function Command({ make }) {
  const at = useRef();
  const [text, setText] = useState("");
  useEffect(() => {
    const form = at.current.closest("form");
    const show = () => {
      try {
        setText(make(fieldsOf(form)));
      } catch (e) {
        setText(e.message);
      }
    };
    show();
    form.addEventListener("input", show);
    return () => form.removeEventListener("input", show);
  }, []);
  return html`<div ref=${at}><p class="soft">The same with the command line:</p><pre class="command" tabindex="0">${
    visible(text).split(/ (?=--)/).map((part, i) => html`${i > 0 && " "}<span>${part}</span>`)}</pre></div>`;
}
