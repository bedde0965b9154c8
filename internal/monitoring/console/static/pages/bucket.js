// One key-value bucket: its keys with their values, and a panel with the history of one.
import { html, useState } from "../lib/html.js";
import { choose, to, useAddress } from "../lib/address.js";
import { codes, keys, messages, publish, refusal } from "../lib/api.js";
import { Destroy } from "../lib/changes.js";
import { quote } from "../lib/command.js";
import { useLive } from "../lib/live.js";
import { Invalid } from "../lib/loss.js";
import { Ago, Facts, Link, More, Name, Panel, Problem, Tag, Waiting } from "../lib/parts.js";
import { asText, decode, encode } from "../lib/payload.js";
import { Filter, pageOf, pageSize, Table } from "../lib/table.js";
import { bytes, count, plural } from "../lib/text.js";
import { loginOf } from "../data/ask.js";
import { howMany, lastOn, lossOfBucket, operationOf } from "../data/keys.js";
import { presentStream } from "../data/present.js";
import { Payload, preview } from "./message.js";
import { ackOf } from "./publish.js";
import { DeleteStream } from "./streamform.js";

const deleted = { DEL: "deleted", PURGE: "purged" };

export function Bucket({ session, account, name }) {
  const login = loginOf(session, account), stream = `KV_${name}`;
  const { chosen } = useAddress();
  const offset = (pageOf(chosen) - 1) * pageSize;
  const live = useLive(async () => login && keys(login, { stream, find: chosen.find, offset, limit: pageSize }), [login?.login, name, chosen.find, offset]);
  const title = html`<h1><a href="#/kv">Key-value</a> / <${Name} of=${name} /></h1>`;
  if (!login) return html`${title}<p><a href="#/login">Log in</a> as a user of the account <${Name} of=${account} /> to see its keys.</p>`;
  if (!live.data) return html`${title}<${Waiting} live=${live} />`;
  const { total, keys: list } = live.data, shown = list.find((k) => k.name === chosen.key);
  return html`<div class="row">${title}<span class="soft">${chosen.find && "Found "}${howMany(live.data, "key")}</span>
      <span class="right row"><${Filter} label="Filter by key" /><a class="button" href=${to("messages", account, stream, { tail: "on" })}>Watch</a>
        <${Put} session=${session} login=${login} bucket=${name} done=${live.again} />
        ${session.actions && html`<${More}><${DeleteStream} noun="bucket" session=${session} login=${login} stream=${stream} what=${name} page="kv" command="nats kv del ${quote(name)} --force"
          measure=${() => lossOfBucket({ session, login, stream, name, noun: "key" })} /><//>`}</span></div>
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
  const change = (title, header, outcome) => html`<${Destroy} key=${title} ...${{ session, login, title, done }} what=${of.name}
    measure=${() => lossOfKey({ session, login, bucket, key: of.name }, title)} run=${() => store(login, of.subject, header).then(() => `The key ${of.name} ${outcome}.`)} />`;
  return html`<section class="panel message" aria-label="Key ${of.name}">
    <div class="row"><h2 class="mono"><${Name} of=${of.name} /></h2><span class="right row">
      ${of.size === decode(of.data).length && html`<${Put} session=${session} login=${login} bucket=${bucket} of=${of} done=${done} />`}
      ${!of.operation && change("Delete", { "KV-Operation": ["DEL"] }, "was deleted")}
      ${change("Purge", { "KV-Operation": ["PURGE"], "Nats-Rollup": ["sub"] }, "was deleted with its history")}</span></div>
    <${Facts} of=${[["Revision", count(of.revision)], ["Changed", html`<${Ago} at=${of.time} />`], ["Size", bytes(of.size)]]} />
    ${of.size > 0 && html`<${Payload} data=${decode(of.data)} cut=${of.size > decode(of.data).length} />`}
    <div class="row"><h2>History</h2></div>
    ${history.data ? html`<${Table} name="History" rows=${history.data.messages} ordered whole id=${(m) => String(m.seq)} columns=${[
      { title: "Revision", show: (m) => html`<${Link} to=${["messages", login.account, stream, { seq: String(m.seq) }]} of=${count(m.seq)} />` },
      { title: "Changed", beside: true, show: (m) => html`<${Ago} at=${m.time} />` },
      { title: "Value", bare: true, fill: true, show: (m) => html`<span class="mono soft">${deleted[operationOf(m)] ?? preview(m)}</span>` },
    ]} />` : html`<${Waiting} live=${history} />`}</section>`;
}

// lossOfKey measures a Put, a Delete or a Purge. The first two add a revision, for which the oldest
// one leaves a full history.
async function lossOfKey({ session, login, bucket, key }, verb) {
  const stream = `KV_${bucket}`, subject = `$KV.${bucket}.${key}`;
  const { config, state } = await presentStream(session, login, stream, { subjects_filter: subject });
  const revisions = Number(state.subjects?.[subject] ?? 0), kept = Number(config.max_msgs_per_subject), last = await lastOn(login, stream, subject);
  if (verb === "Purge") return { amount: revisions, text: `This deletes the key ${key} of ${bucket} for good, with the ${plural(revisions, "revision")} of its history.` };
  if (!last || operationOf(last)) return verb === "Put" ? undefined : { isVoid: true, text: "The key has no value." };
  return { amount: 1, text: [
    `This ${verb === "Put" ? "replaces" : "deletes"} the value of the key ${key} of ${bucket}, which has ${bytes(decode(last.data).length)}.`,
    kept === 1 ? "The value is gone for good, because the bucket keeps no history."
      : `The value stays in the key's history${kept > 0 && revisions >= kept ? ", whose oldest revision is deleted" : ""}.`,
  ] };
}

function keyOf(typed) {
  const key = typed.key.trim();
  if (!/^[-/=\w]+(\.[-/=\w]+)*$/.test(key)) throw new Invalid("Clients take only keys of the letters A to Z, digits and - / _ =, with single dots between them.");
  return key;
}

// Put stores a value. An edit is refused if another client changed the value meanwhile, so only a
// value under a typed key can replace one that the user has not seen.
function Put({ session, login, bucket, of, done }) {
  if (of && asText(decode(of.data)) === undefined) return null;
  const run = async (typed) => {
    const { value, revision, crlf } = typed, key = of?.name ?? keyOf(typed);
    await store(login, `$KV.${bucket}.${key}`, revision ? { "Nats-Expected-Last-Subject-Sequence": [revision] } : {}, new TextEncoder().encode(crlf ? value.replace(/\r?\n/g, "\r\n") : value));
    return `The key ${key} was stored.`;
  };
  return html`<${Destroy} ...${{ session, login, done, run }} title=${of ? "Edit" : "Put"} what=${of?.name} main=${!of} seldom
    measure=${(typed) => of ? undefined : lossOfKey({ session, login, bucket, key: keyOf(typed) }, "Put")}>
    ${!of && html`<label>Key <input name="key" required spellcheck=${false} autocapitalize="none" /></label>`}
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
  const ack = (await publish(login, { subject, header, data: encode(data) })).replies.map(ackOf).find(Boolean);
  if (!ack) throw new Error("It is not known whether the change was made, because the bucket has not answered.");
  if (ack.error?.err_code === codes.wrongSequence) throw new Error("Another client has changed this key. Close the dialog to see its value.");
  if (ack.error) throw refusal(ack.error);
}
