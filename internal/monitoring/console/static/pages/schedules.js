// The schedules that a stream stores.
import { html } from "../lib/html.js";
import { to } from "../lib/address.js";
import { Ago, Name, Panel, Problem } from "../lib/parts.js";
import { headersOf } from "../lib/payload.js";
import { Table } from "../lib/table.js";
import { emptyText, useSearch } from "../data/search.js";

export function Schedules({ session, login, account, name }) {
  const found = useSearch({ session, login, account, name }, { text: "Nats-Schedule:" });
  const rows = found.list.map((m) => ({ ...m, header: Object.fromEntries(m.hdrs ? headersOf(m.hdrs) : []) })).filter((m) => m.header["Nats-Schedule"]);
  const header = (key) => (m) => html`<span class="mono"><${Name} of=${m.header[key] ?? "–"} most=${40} /></span>`;
  return html`<${Problem} error=${found.error} />
    <${Panel}><${Table} name="Schedules" rows=${rows} ordered id=${(m) => String(m.seq)} empty=${emptyText(found, "There are none.")} columns=${[
      { title: "Subject", show: (m) => html`<a href=${to("messages", account, name, { seq: String(m.seq) })}><${Name} of=${m.subject} most=${40} /></a>` },
      { title: "When", show: header("Nats-Schedule") },
      { title: "Target", show: header("Nats-Schedule-Target") },
      { title: "Stored", number: true, show: (m) => html`<${Ago} at=${m.time} />` },
    ]} />
    ${!found.done && !found.busy && html`<div class="row"><button type="button" onClick=${found.more}>Look for older schedules</button></div>`}<//>`;
}
