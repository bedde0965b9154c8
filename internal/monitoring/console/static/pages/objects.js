// One object store: its objects, to download, store and delete.
import { html } from "../lib/html.js";
import { useAddress } from "../lib/address.js";
import { changeObject, keys, objectAddress } from "../lib/api.js";
import { Destroy } from "../lib/changes.js";
import { quote } from "../lib/command.js";
import { Download } from "../lib/download.js";
import { useLive } from "../lib/live.js";
import { Ago, More, Name, Panel, Problem, Tag, Waiting } from "../lib/parts.js";
import { encode } from "../lib/payload.js";
import { Filter, pageOf, pageSize, Table } from "../lib/table.js";
import { bytes, count, time } from "../lib/text.js";
import { loginOf } from "../data/ask.js";
import { descriptionOf, howMany, lastOn, lossOfBucket } from "../data/keys.js";
import { DeleteStream } from "./streamform.js";

export function Objects({ session, account, name }) {
  const login = loginOf(session, account);
  const { chosen } = useAddress();
  const offset = (pageOf(chosen) - 1) * pageSize;
  const live = useLive(async () => login && keys(login, { stream: `OBJ_${name}`, find: chosen.find, offset, limit: pageSize }), [login?.login, name, chosen.find, offset]);
  const title = html`<h1><a href="#/objects">Objects</a> / <${Name} of=${name} /></h1>`;
  if (!login) return html`${title}<p><a href="#/login">Log in</a> as a user of the account <${Name} of=${account} /> to see its objects.</p>`;
  if (!live.data) return html`${title}<${Waiting} live=${live} />`;
  const list = live.data.keys.map((k) => ({ ...k, info: descriptionOf(k) }));
  const address = (k) => objectAddress(login, name, k.name);
  return html`<div class="row">${title}<span class="soft">${chosen.find && "Found "}${howMany(live.data, "object")}</span>
      <span class="right row"><${Filter} label="Filter by name" />
        <${Upload} session=${session} login=${login} store=${name} done=${live.again} />
        ${session.actions && html`<${More}><${DeleteStream} noun="store" session=${session} login=${login} stream=${`OBJ_${name}`} what=${name} page="objects" command="nats object del ${quote(name)} --force"
          measure=${() => lossOfBucket({ session, login, stream: `OBJ_${name}`, name, noun: "object" })} /><//>`}</span></div>
    <${Problem} error=${live.error} />
    <${Panel}><${Table} name="Objects" rows=${list} total=${live.data.total} offset=${live.data.offset} ordered id=${(k) => k.name}
      empty=${chosen.find ? "Nothing matches the filter." : "The store is empty."} columns=${[
        { title: "Object", show: (k) => k.info.deleted ? html`<${Name} of=${k.name} />` : html`<${Download} href=${address(k)}><${Name} of=${k.name} /><//>` },
        { title: "State", beside: true, show: (k) => k.info.deleted ? html`<${Tag} is="idle">deleted<//>` : k.info.options?.link ? html`<${Tag} is="idle">link<//>` : "" },
        { title: "Size", number: true, show: (k) => bytes(k.info.size) },
        { title: "Chunks", number: true, show: (k) => count(k.info.chunks) },
        { title: "Digest", wide: true, show: (k) => html`<span class="mono"><${Name} of=${k.info.digest ?? ""} most=${24} /></span>` },
        { title: "Changed", number: true, show: (k) => html`<${Ago} at=${k.time} />` },
        { title: "Change", beside: true, show: (k) => !k.info.deleted && html`<${Destroy} session=${session} login=${login} title="Delete" what=${k.name} done=${live.again}
          measure=${async () => await lossOfObject(login, name, k.name, "deletes") ?? { isVoid: true, text: "The object was deleted already." }}
          run=${() => changeObject("DELETE", address(k)).then(() => `The object ${k.name} was deleted.`)} />` },
      ]} /><//>`;
}

// lossOfObject is undefined if the store has no object with the name.
async function lossOfObject(login, store, name, verb) {
  const token = encode(new TextEncoder().encode(name)).replaceAll("+", "-").replaceAll("/", "_");
  const last = name && await lastOn(login, `OBJ_${store}`, `$O.${store}.M.${token}`), { deleted, size = 0 } = last ? descriptionOf(last) : {};
  if (!last || deleted) return undefined;
  return { amount: Number(size), text: `This ${verb} the object ${name} of ${store} for good. It has ${bytes(size)}, and was stored ${time(last.time)}.` };
}

const nameOfUpload = ({ file, name }) => name.trim() || file.name;

const Upload = ({ session, login, store, done }) => html`<${Destroy} session=${session} login=${login} title="Upload" main seldom done=${done}
  measure=${(typed) => lossOfObject(login, store, nameOfUpload(typed), "replaces")}
  run=${(typed) => changeObject("PUT", objectAddress(login, store, nameOfUpload(typed)), typed.file).then(() => `The object ${nameOfUpload(typed)} was stored, with ${bytes(typed.file.size)}.`)}>
  <label>File <input name="file" type="file" required /></label>
  <label>Name <input name="name" placeholder="that of the file" spellcheck=${false} autocapitalize="none" /></label><//>`;
