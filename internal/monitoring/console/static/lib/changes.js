// Buttons that change something. There are some only if the server's configuration allows them, and
// they work for a quarter of an hour after somebody has allowed changes.
import { html, useEffect, useRef, useState } from "./html.js";
import { act, whoIs } from "./api.js";
import { Problem } from "./parts.js";
import { clockTime, short, visible } from "./text.js";

const allowedTime = 15 * 60 * 1000;

const changes = { until: 0, listeners: new Set() };

function allow(until) {
  changes.until = until;
  for (const f of changes.listeners) f();
}

function useAllowed() {
  const [, redraw] = useState(0);
  useEffect(() => {
    const f = () => redraw((n) => n + 1);
    changes.listeners.add(f);
    return () => changes.listeners.delete(f);
  }, []);
  return changes.until > Date.now();
}

// Switch is the button in the header that says whether something can be changed.
export function Switch({ session }) {
  const on = useAllowed();
  useEffect(() => {
    if (!on) return undefined;
    const timer = setTimeout(() => allow(0), changes.until - Date.now());
    return () => clearTimeout(timer);
  }, [on]);
  useEffect(() => allow(0), [whoIs(session)]); // one user does not allow changes for the next
  if (session.logins.length === 0) return null;
  if (!session.actions) return html`<span class="soft" title="To change something here, set console { actions: true } in the configuration of this server.">Read-only</span>`;
  return on ? html`<button type="button" class="changes-on" title="Make the console read-only again" onClick=${() => allow(0)}>Changes until ${clockTime(changes.until)}</button>`
    : html`<button type="button" class="changes" title="Allow changes for 15 minutes" onClick=${() => allow(Date.now() + allowedTime)}>Allow changes</button>`;
}

// Change is a button that opens a dialog and then makes a request. what is the name of the thing
// that changes, which stands on the last button, too. question says what will happen. children are
// fields of the form; request(fields) returns { subject, body }. In place of it, run(fields) does
// something else and returns what the dialog shows then. typed is a name that must be typed for
// what cannot be undone; danger only colours the last button.
export function Change({ session, login, title, what, question, typed, danger, disabled, main, request, run, done = () => {}, children }) {
  const [open, setOpen] = useState(false);
  if (!session.actions || !login) return null;
  return html`<button type="button" class=${main ? "action main" : "action"} disabled=${disabled} onClick=${() => setOpen(true)}>${title}…</button>
    ${open && html`<${Dialog} title=${title} close=${() => setOpen(false)}>
      <${ChangeForm} ...${{ login, title: what ? `${title} ${visible(short(what, 40))}` : title, question, typed, danger, request, run, done }} close=${() => setOpen(false)}>${children}<//><//>`}`;
}

export function Dialog({ title, close, children }) {
  const dialog = useRef();
  useEffect(() => { dialog.current.showModal(); }, []);
  return html`<dialog ref=${dialog} aria-label=${title} onClose=${close}>${children}</dialog>`;
}

function ChangeForm({ login, title, question, typed, danger, request, run, done, close, children }) {
  const on = useAllowed();
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState();
  const [text, setText] = useState("");
  const [result, setResult] = useState();
  const go = async (event) => {
    event.preventDefault();
    if (!on) {
      allow(Date.now() + allowedTime);
      return;
    }
    setBusy(true);
    setError(undefined);
    markRefused(event.target, "");
    try {
      const fields = Object.fromEntries(new FormData(event.target));
      let shown;
      if (run) {
        shown = await run(fields);
      } else {
        const { subject, body } = await request(fields);
        await act(login, subject, body);
      }
      if (shown) setResult(shown);
      else close();
      done();
    } catch (e) {
      setError(e);
      markRefused(event.target, e.message);
      setBusy(false);
    }
  };
  if (result) {
    return html`<form class="confirm" onSubmit=${(e) => { e.preventDefault(); close(); }}><h2>${title}</h2><div role="status">${result}</div>
      <div class="row"><button type="submit" class="main right">Close</button></div></form>`;
  }
  return html`<form class="confirm" onSubmit=${go}><h2>${title}</h2>
    ${question && html`<p>${question}</p>`}
    ${on ? html`${children}${typed && html`<label>Type ${visible(typed)} to confirm
        <input value=${text} autocomplete="off" spellcheck=${false} onInput=${(e) => setText(e.target.value)} /></label>`}`
      : html`<p class="soft">The console is read-only.</p>`}
    <div class="end"><${Problem} error=${error} />
    <div class="row"><button type="button" class="right" onClick=${close}>Cancel</button>
      ${on ? html`<button type="submit" key="go" class=${typed || danger ? "danger" : "main"} disabled=${busy || typed && text !== typed}>${title}</button>`
        : html`<button type="submit" key="allow" class="main">Allow changes for 15 minutes</button>`}</div></div></form>`;
}

// markRefused marks the fields of Weir's options that a refusal names, and goes to the first.
function markRefused(form, refusal) {
  const named = (refusal.match(/weir\.\w+/g) ?? []).map((key) => form.elements.namedItem(key)).filter(Boolean);
  for (const field of form.elements) field.ariaInvalid = named.includes(field) ? "true" : null;
  for (const field of named) field.closest("details").open = true;
  named[0]?.focus();
  named[0]?.scrollIntoView({ block: "center" });
}
