// Messages of a stream: a search, a table and a panel that shows one of them. They are read one by
// one, never through a consumer, so no client misses one for it.
import { html, useEffect, useState } from "../lib/html.js";
import { choose, useAddress } from "../lib/address.js";
import { messages } from "../lib/api.js";
import { announce } from "../lib/outcome.js";
import { Link, Name, Panel, Problem } from "../lib/parts.js";
import { Table } from "../lib/table.js";
import { bytes, count, exactTime, fieldTime, fieldZone, readFieldTime, time } from "../lib/text.js";
import { loginOf } from "../data/ask.js";
import { emptyText, useSearch } from "../data/search.js";
import { Message, preview } from "./message.js";
import { Publish } from "./publish.js";

export function Messages({ session, account, name }) {
  const login = loginOf(session, account);
  const { chosen: { subject, text, from, since, seq, tail } } = useAddress();
  const found = useSearch({ session, login, account, name }, { subject, text, from: sequence(from), since }, tail);
  const { shown, error } = useMessage(login, name, seq, found.list);
  const title = html`<h1><${Link} to=${["streams", account, name]} /> / Messages</h1>`;
  if (!login) return html`${title}<p><a href="#/login">Log in</a> as a user of the account <${Name} of=${account} /> to read its messages.</p>`;
  return html`<div class="row">${title}<span class="right row"><${CopyLink} /><${Publish} session=${session} login=${login} main done=${found.again} /></span></div>
    <${SearchForm} key=${[subject, text, from, since].join()} found=${found} />
    <${Problem} error=${found.error ?? error} />
    <div class=${shown ? "split" : undefined}>
      <${Panel}><${MessageTable} list=${found.list} chosen=${seq} empty=${emptyText(found, tail ? "New messages appear here." : subject || text || from || since ? "No message matches." : "The stream has no messages.")} />
        ${!found.done && !found.busy && found.list.length > 0 && html`<div class="row"><button type="button" onClick=${found.more}>${found.up ? "Show newer messages" : "Show older messages"}</button></div>`}<//>
      ${shown && html`<${Message} key=${seq} of=${shown} session=${session} login=${login} stream=${name} done=${() => { choose({ seq: undefined }); found.again(); }} />`}</div>`;
}

// sequence reads one of the address; undefined if there is none.
const sequence = (text) => /^\d+$/.test(text) ? BigInt(text) : undefined;

// useMessage finds the message that the address names, in the list or by asking for it: { shown,
// error }.
function useMessage(login, stream, seq, list) {
  const [asked, setAsked] = useState({});
  const listed = list.find((m) => String(m.seq) === seq);
  useEffect(() => {
    const at = sequence(seq);
    if (!at || listed || !login) return;
    messages(login, { stream, from: at, first: 1, last: at, limit: 1 }).then(
      ({ messages: [shown] }) => setAsked({ seq, shown, error: !shown && new Error(`The stream has no message ${count(at)}.`) }), (error) => setAsked({ seq, error }));
  }, [seq, login?.login]);
  return listed ? { shown: listed } : asked.seq === seq ? asked : {};
}

function CopyLink() {
  const [copied, setCopied] = useState(false);
  if (!navigator.clipboard) return null; // without HTTPS
  return html`<button type="button" onClick=${() => navigator.clipboard.writeText(location.href).then(() => setCopied(true), announce)}>${copied ? "Copied" : "Copy link"}</button>`;
}

function SearchForm({ found }) {
  const { chosen: { subject, text, from, since, tail } } = useAddress();
  const [begin, setBegin] = useState(from ? "sequence" : since ? "time" : "newest");
  const submit = (e) => {
    e.preventDefault();
    const typed = Object.fromEntries(new FormData(e.target));
    const next = { subject: typed.subject.trim() || undefined, text: typed.text || undefined, from: typed.from || undefined,
      since: typed.since ? new Date(readFieldTime(typed.since)).toISOString() : undefined, seq: undefined, tail: undefined };
    const same = [subject, text, from, since, tail].join() === [next.subject, next.text, next.from, next.since, next.tail].join();
    choose(next);
    if (same) found.again();
  };
  return html`<form class="row search" onSubmit=${submit}>
    <input type="search" name="subject" aria-label="Subject" defaultValue=${subject} placeholder="Subject, like orders.>" size="22" spellcheck=${false} />
    <select aria-label="Begin" value=${begin} onChange=${(e) => setBegin(e.target.value)}>
      <option value="newest">From the newest</option><option value="time">From time…</option><option value="sequence">From sequence…</option></select>
    ${begin === "time" && html`<input type="datetime-local" name="since" step="1" aria-label="Time, in ${fieldZone()}" defaultValue=${fieldTime(Date.parse(since) || Date.now() - 3600000)} />`}
    ${begin === "sequence" && html`<input name="from" inputmode="numeric" pattern="\\d+" title="Enter a whole number" size="12" aria-label="Sequence" defaultValue=${from ?? 1} />`}
    <input type="search" name="text" aria-label="Text in payload or headers" defaultValue=${text} placeholder="Text in payload or headers" size="24" spellcheck=${false} />
    <button type="submit">Search</button>
    ${found.busy && html`<button type="button" onClick=${found.stop}>Stop</button>`}
    <button type="button" aria-pressed=${Boolean(tail)} onClick=${() => choose({ tail: tail ? undefined : "on", from: undefined, since: undefined })}>Live tail</button>
    ${found.total > 0 && html`<span class="soft right" role="status">searched ${count(found.searched)} of ${count(found.total)}</span>`}</form>`;
}

const MessageTable = ({ list, chosen, empty }) => html`<${Table} name="Messages" rows=${list} ordered whole id=${(m) => String(m.seq)} here=${(m) => String(m.seq) === chosen}
  empty=${empty} columns=${[
    { title: "Sequence", show: (m) => html`<button type="button" class="plain" aria-expanded=${String(m.seq) === chosen}
      onClick=${() => choose({ seq: String(m.seq) === chosen ? undefined : String(m.seq) })}>${count(m.seq)}</button>` },
    { title: "Time", beside: true, show: (m) => html`<span class="soft" title=${time(m.time)}>${exactTime(m.time)}</span>` },
    { title: "Subject", bare: true, wraps: true, show: (m) => html`<span class="mono"><${Name} of=${m.subject} most=${120} /></span>` },
    { title: "Size", beside: true, number: true, show: (m) => bytes(m.size) },
    { title: "Payload", bare: true, fill: true, show: (m) => html`<span class="mono soft">${preview(m)}</span>` },
  ]} />`;
