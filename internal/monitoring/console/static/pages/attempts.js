// The last attempts of a message: when each ended, which client had the message, and how it
// failed.
import { html } from "../lib/html.js";
import { Dialog } from "../lib/changes.js";
import { Name } from "../lib/parts.js";
import { Table } from "../lib/table.js";
import { count, time, visible } from "../lib/text.js";

const endings = new Map([["nak", "nak"], ["ack_wait", "ack wait ended"], ["disconnect", "client disconnected"]]);
export const endingOf = ({ ended }) => endings.get(ended) ?? ended;

// AttemptTable takes them as the server lists them.
export const AttemptTable = ({ of }) => html`<${Table} name="Attempts" rows=${of.map((a, position) => ({ ...a, position }))} ordered whole id=${(a) => a.position} columns=${[
  { title: "Delivery", show: (a) => count(a.delivery) },
  { title: "Ended", show: (a) => visible(time(a.time)) },
  { title: "Client", show: (a) => a.client ? html`<${Name} of=${a.client} most=${40} />` : html`<span class="soft">unknown</span>` },
  { title: "How", show: (a) => html`<${Name} of=${endingOf(a)} most=${200} />` },
]} />`;

export const Attempts = ({ seq, attempts, close }) => html`<${Dialog} title="Attempts" close=${close}><form class="attempts" method="dialog">
  <h2>The last attempts of message <${Name} of=${seq} /></h2><${AttemptTable} of=${attempts} />
  <div class="row"><button type="submit" class="main right">Close</button></div></form><//>`;
