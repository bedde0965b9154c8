// One key-value bucket: its keys with their values, and a panel with the history of one.
import { html, useState } from "../lib/html.js";
import { choose, to, useAddress } from "../lib/address.js";
import { keys, messages, publish } from "../lib/api.js";
import { Change } from "../lib/changes.js";
import { quote } from "../lib/command.js";
import { useLive } from "../lib/live.js";
import { Ago, Facts, Link, More, Name, Panel, Problem, Tag, Waiting } from "../lib/parts.js";
import { asText, decode, encode, headersOf } from "../lib/payload.js";
import { parse } from "../lib/json.js";
import { Filter, pageOf, pageSize, Table } from "../lib/table.js";
import { bytes, count, plural } from "../lib/text.js";
import { loginOf } from "../data/ask.js";
import { Payload, preview } from "./message.js";
import { DeleteStream } from "./streamform.js";

const deleted = { DEL: "deleted", PURGE: "purged" };

export function Bucket({ session, account, name }) {
  const login = loginOf(session, account), stream = `KV_${name}`;
  const { chosen } = useAddress();
  const offset = (pageOf(chosen) - 1) * pageSize;
  const live = useLive(async () => login && { offset, ...await keys(login, { stream, find: chosen.find, offset, limit: pageSize }) }, [login?.login, name, chosen.find, offset]);
  const title = html`<h1><a href="#/kv">Key-value</a> / <${Name} of=${name} /></h1>`;
  if (!login) return html`${title}<p><a href="#/login">Log in</a> as a user of the account <${Name} of=${account} /> to see its keys.</p>`;
  if (!live.data) return html`${title}<${Waiting} live=${live} />`;
  const { total, keys: list } = live.data, shown = list.find((k) => k.name === chosen.key);
  return html`<div class="row">${title}<span class="soft">${plural(total, "key")}</span>
      <span class="right row"><${Filter} label="Filter by key" /><a class="button" href=${to("messages", account, stream, { tail: "on" })}>Watch</a>
        <${Put} session=${session} login=${login} bucket=${name} done=${live.again} />
        ${session.actions && html`<${More}><${DeleteStream} title="Delete bucket" session=${session} login=${login} stream=${stream} what=${name} page="kv" command="nats kv del ${quote(name)} --force" question="This deletes the bucket with ${plural(total, "key")}." /><//>`}</span></div>
    <${Problem} error=${live.error} />
    <div class=${shown ? "split" : undefined}><${Panel}><${Table} name="Keys" rows=${list} total=${total} offset=${live.data.offset} ordered id=${(k) => k.name} here=${(k) => k === shown}
      empty=${chosen.find ? "Nothing matches the filter." : "The bucket is empty."} columns=${[
        { title: "Key", show: (k) => html`<button type="button" class="plain mono" aria-expanded=${k === shown} onClick=${() => choose({ key: k === shown ? undefined : k.name })}><${Name} of=${k.name} /></button>` },
        { title: "Value", bare: true, fill: true, show: (k) => k.operation ? html`<${Tag} is="idle">${deleted[k.operation]}<//>` : html`<span class="mono soft">${preview(k)}</span>` },
        { title: "Size", number: true, show: (k) => bytes(k.size) },
        { title: "Revision", number: true, show: (k) => count(k.revision) },
        { title: "Changed", number: true, show: (k) => html`<${Ago} at=${k.time} />` },
      ]} /><//>
      ${shown && html`<${Key} key=${shown.name} ...${{ session, login, stream, bucket: name, of: shown }} done=${live.again} />`}</div>`;
}

function Key({ session, login, stream, bucket, of, done }) {
  const history = useLive(() => messages(login, { stream, subject: of.subject, before: BigInt(of.revision) + 1n, first: 1, limit: 64 }), [of.revision]);
  const change = (title, header, question) => html`<${Change} session=${session} login=${login} title=${title} question=${question} done=${done}
    run=${() => store(login, of.subject, header)} />`;
  return html`<section class="panel message" aria-label="Key ${of.name}">
    <div class="row"><h2 class="mono"><${Name} of=${of.name} /></h2><span class="right row">
      ${of.size === decode(of.data).length && html`<${Put} session=${session} login=${login} bucket=${bucket} of=${of} done=${done} />`}
      ${!of.operation && change("Delete", { "KV-Operation": ["DEL"] }, "Clients see the key as deleted. Its history stays.")}
      ${change("Purge", { "KV-Operation": ["PURGE"], "Nats-Rollup": ["sub"] }, "This deletes the key with its history.")}</span></div>
    <${Facts} of=${[["Revision", count(of.revision)], ["Changed", html`<${Ago} at=${of.time} />`], ["Size", bytes(of.size)]]} />
    ${of.size > 0 && html`<${Payload} data=${decode(of.data)} cut=${of.size > decode(of.data).length} />`}
    <div class="row"><h2>History</h2></div>
    ${history.data ? html`<${Table} name="History" rows=${history.data.messages} ordered whole id=${(m) => String(m.seq)} columns=${[
      { title: "Revision", show: (m) => html`<${Link} to=${["messages", login.account, stream, { seq: String(m.seq) }]} of=${count(m.seq)} />` },
      { title: "Changed", beside: true, show: (m) => html`<${Ago} at=${m.time} />` },
      { title: "Value", bare: true, fill: true, show: (m) => html`<span class="mono soft">${deleted[operation(m)] ?? preview(m)}</span>` },
    ]} />` : html`<${Waiting} live=${history} />`}</section>`;
}

const operation = (m) => m.hdrs && headersOf(m.hdrs).find(([name]) => name === "KV-Operation")?.[1];

// Put stores a value. An edit is refused if another client changed the value meanwhile.
function Put({ session, login, bucket, of, done }) {
  if (of && asText(decode(of.data)) === undefined) return null;
  const run = ({ key, value, revision, crlf }) => store(login, `$KV.${bucket}.${of?.name ?? key.trim()}`,
    revision ? { "Nats-Expected-Last-Subject-Sequence": [revision] } : {}, new TextEncoder().encode(crlf ? value.replace(/\r?\n/g, "\r\n") : value));
  return html`<${Change} session=${session} login=${login} title=${of ? "Edit" : "Put"} main=${!of} done=${done} run=${run}>
    ${!of && html`<label>Key <input name="key" required pattern="[\\-\\/_=.a-zA-Z0-9]+" title="Enter letters, digits and - / _ = ." spellcheck=${false} autocapitalize="none" /></label>`}
    <${Value} of=${of} /><//>`;
}

// Value begins with the value that the key had when the dialog opened, and keeps its revision.
function Value({ of }) {
  const [begun] = useState(of);
  const text = begun ? asText(decode(begun.data)) : ""; // a text area turns each line ending into LF
  return html`${begun && html`<input type="hidden" name="revision" value=${String(begun.revision)} />`}
    <label>Value <textarea name="value" class="mono" rows="8" spellcheck=${false} defaultValue=${text}></textarea></label>
    ${text.includes("\r") && html`<label><input type="checkbox" name="crlf" defaultChecked /> End all lines with CR LF, instead of LF</label>`}`;
}

async function store(login, subject, header, data = new Uint8Array()) {
  const { replies: [ack] } = await publish(login, { subject, header, data: encode(data) });
  const { error } = ack ? parse(asText(decode(ack.data)) ?? "{}") : { error: { description: "The bucket does not answer." } };
  if (error?.err_code === 10071) throw new Error("Another client has changed this key. Close the dialog to see its value.");
  if (error) throw new Error(error.description);
}
