// Buttons that change something. There are some only if the server's configuration allows them, and
// they work for a quarter of an hour after somebody has allowed changes.
import { html, useEffect, useRef, useState } from "./html.js";
import { act, whoIs } from "./api.js";
import { fieldsOf, Loss, useLoss } from "./loss.js";
import { announce } from "./outcome.js";
import { Problem, Waiting } from "./parts.js";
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

// Change is a button that opens a dialog, and then changes something. Its properties are:
//
//   title, what  the verb, and the name of the thing that changes; both stand on the last button
//   question     says what will happen
//   children     the fields of the form
//   load, form   load() asks the server when the dialog opens, and form(loaded) has the fields
//   request      request(fields, loaded) returns { subject, body }, and outcome says what it did
//   run          in place of these, run(fields, loaded) makes the change and returns its outcome
//   keepsOpen    the dialog shows the outcome, which may then be more than a sentence
//   done         is called after a change
export function Change({ session, login, title, what, disabled, main, ...props }) {
  const [open, setOpen] = useState(false);
  if (!session.actions || !login) return null;
  const begin = () => {
    announce();
    setOpen(true);
  };
  return html`<button type="button" class=${main ? "action main" : "action"} disabled=${disabled} onClick=${begin}>${title}…</button>
    ${open && html`<${Dialog} title=${title} close=${() => setOpen(false)}>
      <${ChangeForm} ...${props} login=${login} title=${what ? `${title} ${visible(short(what, 40))}` : title} close=${() => setOpen(false)} /><//>`}`;
}

// Destroy is the Change for everything that deletes, skips or replaces something. It shows how much
// will go, or that this is not known, and makes no change whose loss the user has not seen.
//
//   measure  measure(fields, loaded) asks the server; see loss.js. run gets its result, too
//   typed    a name that must be typed to confirm a loss
//   seldom   the change mostly destroys nothing, as an edit
//   mild     it only runs things again, so its button is not red
export const Destroy = (props) => html`<${Change} ...${props} destroys />`;

export function Dialog({ title, close, children }) {
  const dialog = useRef();
  useEffect(() => { dialog.current.showModal(); }, []);
  return html`<dialog ref=${dialog} aria-label=${title} onClose=${close}>${children}</dialog>`;
}

// useLoaded is { data, error } of a question that is asked once, if there is one.
function useLoaded(load) {
  const [loaded, setLoaded] = useState({});
  useEffect(() => { load?.().then((data) => setLoaded({ data }), (error) => setLoaded({ error })); }, []);
  return loaded;
}

function ChangeForm({ login, title, question, load, form, request, outcome, run, keepsOpen, done = () => {}, close, children, destroys, measure, typed, seldom, mild }) {
  const on = useAllowed(), loaded = useLoaded(load), element = useRef();
  const [busy, setBusy] = useState(false), [error, setError] = useState(), [text, setText] = useState(""), [result, setResult] = useState();
  const isReady = on && (!load || loaded.data !== undefined);
  const { loss, confirm } = useLoss(element, (fields) => measure(fields, loaded.data), Boolean(destroys) && isReady && !busy);
  const isLoss = destroys && (loss ? !loss.isHarmless : !seldom), needsName = isLoss && typed;
  const change = async (fields, confirmed) => {
    if (run) return run(fields, loaded.data, confirmed);
    const { subject, body } = await request(fields, loaded.data), answer = await act(login, subject, body);
    return typeof outcome === "function" ? outcome(answer) : outcome;
  };
  const go = async (event) => {
    event.preventDefault();
    if (!on) {
      allow(Date.now() + allowedTime);
      return;
    }
    const target = event.currentTarget;
    setBusy(true);
    setError(undefined);
    markRefused(target, "");
    try {
      const fields = fieldsOf(target), confirmed = destroys ? await confirm(fields) : undefined;
      if (!element.current) throw new Error("Nothing was changed, because the dialog was closed first.");
      const shown = await change(fields, confirmed);
      if (keepsOpen && element.current) {
        setResult(shown);
      } else {
        announce(keepsOpen ? `${title}: done.` : shown);
        close();
      }
      done();
    } catch (e) {
      if (!element.current) announce(new Error(`${title}: ${e.message}`));
      setError(e);
      markRefused(target, e.message);
      setBusy(false);
    }
  };
  if (result) {
    return html`<form class="confirm" onSubmit=${(e) => { e.preventDefault(); close(); }}><h2>${title}</h2><div role="status">${result}</div>
      <div class="row"><button type="submit" class="main right">Close</button></div></form>`;
  }
  const isBlocked = !isReady || busy || (loss?.isVoid && !loss.isOld) || (needsName && text !== visible(typed));
  return html`<form ref=${element} class="confirm" onSubmit=${go}><h2>${title}</h2>
    ${question && html`<p>${question}</p>`}
    ${!on ? html`<p class="soft">The console is read-only.</p>` : !isReady ? html`<${Waiting} live=${loaded} />` : form?.(loaded.data) ?? children}
    <div class="end">${destroys && isReady && html`<${Loss} of=${loss} seldom=${seldom} />`}
    ${isReady && needsName && html`<label class="typed">Type ${visible(typed)} to confirm
      <input value=${text} autocomplete="off" autocapitalize="none" spellcheck=${false} onInput=${(e) => setText(e.target.value)} /></label>`}
    <${Problem} error=${error} />
    <div class="row"><button type="button" class="right" onClick=${close}>Close</button>
      ${on ? html`<button type="submit" key="go" class=${isLoss && !mild ? "danger" : "main"} disabled=${isBlocked}>${title}</button>`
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
