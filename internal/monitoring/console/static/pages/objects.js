// One object store: its objects, to download, store and delete.
import { html } from "../lib/html.js";
import { useAddress } from "../lib/address.js";
import { changeObject, keys, objectAddress } from "../lib/api.js";
import { Change } from "../lib/changes.js";
import { quote } from "../lib/command.js";
import { useLive } from "../lib/live.js";
import { Ago, More, Name, Panel, Problem, Tag, Waiting } from "../lib/parts.js";
import { parse } from "../lib/json.js";
import { asText, decode } from "../lib/payload.js";
import { Filter, pageOf, pageSize, Table } from "../lib/table.js";
import { bytes, count, plural } from "../lib/text.js";
import { loginOf } from "../data/ask.js";
import { DeleteStream } from "./streamform.js";

export function Objects({ session, account, name }) {
  const login = loginOf(session, account);
  const { chosen } = useAddress();
  const offset = (pageOf(chosen) - 1) * pageSize;
  const live = useLive(async () => login && { offset, ...await keys(login, { stream: `OBJ_${name}`, find: chosen.find, offset, limit: pageSize }) }, [login?.login, name, chosen.find, offset]);
  const title = html`<h1><a href="#/objects">Objects</a> / <${Name} of=${name} /></h1>`;
  if (!login) return html`${title}<p><a href="#/login">Log in</a> as a user of the account <${Name} of=${account} /> to see its objects.</p>`;
  if (!live.data) return html`${title}<${Waiting} live=${live} />`;
  const list = live.data.keys.map((k) => ({ ...k, info: description(k) }));
  const address = (k) => objectAddress(login, name, k.name);
  return html`<div class="row">${title}<span class="soft">${plural(live.data.total, "object")}</span>
      <span class="right row"><${Filter} label="Filter by name" />
        <${Upload} session=${session} login=${login} store=${name} done=${live.again} />
        ${session.actions && html`<${More}><${DeleteStream} title="Delete store" session=${session} login=${login} stream=${`OBJ_${name}`} what=${name} page="objects" command="nats object del ${quote(name)} --force" question="This deletes the store with ${plural(live.data.total, "object")}." /><//>`}</span></div>
    <${Problem} error=${live.error} />
    <${Panel}><${Table} name="Objects" rows=${list} total=${live.data.total} offset=${live.data.offset} ordered id=${(k) => k.name}
      empty=${chosen.find ? "Nothing matches the filter." : "The store is empty."} columns=${[
        { title: "Object", show: (k) => k.info.deleted ? html`<${Name} of=${k.name} />` : html`<a href=${address(k)} download title="Download"><${Name} of=${k.name} /></a>` },
        { title: "State", beside: true, show: (k) => k.info.deleted ? html`<${Tag} is="idle">deleted<//>` : k.info.options?.link ? html`<${Tag} is="idle">link<//>` : "" },
        { title: "Size", number: true, show: (k) => bytes(k.info.size) },
        { title: "Chunks", number: true, show: (k) => count(k.info.chunks) },
        { title: "Digest", wide: true, show: (k) => html`<span class="mono"><${Name} of=${k.info.digest ?? ""} most=${24} /></span>` },
        { title: "Changed", number: true, show: (k) => html`<${Ago} at=${k.time} />` },
        { title: "Change", beside: true, show: (k) => !k.info.deleted && html`<${Change} session=${session} login=${login} title="Delete" done=${live.again}
          question=${html`This deletes <${Name} of=${k.name} />.`} run=${() => changeObject("DELETE", address(k))} />` },
      ]} /><//>`;
}

// description is that of an object; empty if the message has no valid one.
function description({ data }) {
  try {
    return parse(asText(decode(data))) ?? {};
  } catch {
    return {};
  }
}

const Upload = ({ session, login, store, done }) => html`<${Change} session=${session} login=${login} title="Upload" main done=${done}
  run=${({ file, name }) => changeObject("PUT", objectAddress(login, store, name.trim() || file.name), file)}>
  <label>File <input name="file" type="file" required /></label>
  <label>Name <input name="name" placeholder="that of the file" spellcheck=${false} autocapitalize="none" /></label><//>`;
