// The jobs of a consumer: its backlog by priority and by tenant, and its pending messages.
import { html, useState } from "../lib/html.js";
import { to } from "../lib/address.js";
import { ask } from "../lib/api.js";
import { Change } from "../lib/changes.js";
import { parse } from "../lib/json.js";
import { useLive } from "../lib/live.js";
import { Ago, Card, Name, Panel, Tag } from "../lib/parts.js";
import { Pager, Table, useCursor } from "../lib/table.js";
import { count, due, plural, time, visible } from "../lib/text.js";
import { changeJobs, countInWords } from "../data/jobs.js";
import { unescaped } from "../data/names.js";
import { Attempts, endingOf } from "./attempts.js";

// Due says when something is due.
export const Due = ({ at }) => html`<span title=${time(at)}>${due(at)}</span>`;

// Counts has the columns of weir jobs. Each leads to its jobs on the page of the queue.
export const Counts = ({ of: n, queue, hasLetters }) => html`<div class="cards counts">${[
  ["Waiting", "waiting"], ["Delayed", "delayed"], ["Running", "running"], ["Retrying", "retrying"], ["Dead", hasLetters && "dead"],
  ...[["Waiting for children", "waiting_for_children"], ["Given up", "given_up"], ["Abandoned", "abandoned"]].filter(([, state]) => n[state] > 0),
].map(([title, state]) => {
  const value = state ? countInWords(n, state) : undefined, isListed = state && state !== "abandoned";
  return html`<${Card} title=${title} value=${isListed ? html`<a href=${to("queues", queue.account, queue.stream, queue.name, { tab: state })}>${value}</a>` : value} />`;
})}</div><${Totals} of=${n} />`;

export const Totals = ({ of: { total_done: done = 0, total_dead: dead = 0 } }) => (done > 0 || dead > 0) &&
  html`<p class="soft totals">Since the queue was created: ${count(done)} done, ${count(dead)} dead.</p>`;

// Backlogs shows the undelivered messages of each priority, and of the largest tenants.
export function Backlogs({ of: { priorities = [], tenants = [], tenants_waiting: waiting } = {}, isDeclared }) {
  if (priorities.length + tenants.length === 0) return null;
  return html`<div class="three backlogs">
    ${priorities.length > 0 && html`<${Backlog} title="Backlog by priority" note="the most urgent first" column="Priority" of=${priorities} unnamed="all others" />`}
    ${tenants.length > 0 && html`<${Backlog} title="Largest tenants" note="${plural(waiting, "tenant has", "tenants have")} a backlog" column="Tenant" of=${isDeclared ? tenants.map((t) => ({ ...t, name: unescaped(t.name ?? "") })) : tenants} unnamed="no name" />`}</div>`;
}

// Backlog has a row with a bar for each entry. Names may repeat, so rows go by their position.
function Backlog({ title, note, column, of, unnamed }) {
  const most = Math.max(1, ...of.map((b) => Number(b.messages)));
  return html`<${Panel} title=${title} note=${note}><${Table} name=${title} rows=${of.map((b, position) => ({ ...b, position }))} ordered whole id=${(b) => b.position} columns=${[
    { title: column, show: (b) => b.name ? html`<${Name} of=${b.name} most=${32} />` : html`<span class="soft">${unnamed}</span>` },
    { title: "Waiting", beside: true, number: true, show: (b) => count(b.messages) },
    { title: "Share", bare: true, fill: true, show: (b) => b.messages > 0 && html`<span class="bar" style=${{ width: `${100 * Number(b.messages) / most}%` }}></span>` },
  ]} /><//>`;
}

const pendingAtOnce = 20;

const pendingStates = {
  in_flight: { name: "running", level: "ok" },
  retry: { name: "retrying", level: "idle" },
  due: { name: "retrying", level: "warn" },
  given_up: { name: "given up", level: "bad" },
};

// RetryNow ends the wait for the retry of one message.
function RetryNow({ session, login, of, seq, done }) {
  const run = async () => {
    const { changed } = await changeJobs(login, of, "RETRY", { seq, only_failed: true });
    if (changed === 0) throw new Error(`Nothing was changed, because message ${count(seq)} does not wait for a retry.`);
    return `Message ${count(seq)} is due now.`;
  };
  return html`<${Change} ...${{ session, login, done, run }} title="Retry now" question="Message ${count(seq)} goes to the next free client. Its attempts so far still count." />`;
}

// Pending lists the messages that were delivered and are not finished, page by page. The address
// has the sequence at which the page begins.
export function Pending({ session, login, of: { account, stream, name } }) {
  const { from, pager } = useCursor(/^[1-9]\d{0,18}$/), [opened, setOpened] = useState();
  const live = useLive(() => ask(login, `$JS.API.CONSUMER.PENDING.${stream}.${name}`, { from_seq: parse(from || "0"), limit: pendingAtOnce }), [session, account, stream, name, from]);
  const title = "Unfinished deliveries";
  if (live.error) return html`<${Panel} title=${title}><p class="soft">They cannot be listed. ${visible(live.error.message)}</p><//>`;
  if (!live.data) return html`<${Panel} title=${title}><p class="soft">Loading…</p><//>`;
  const { total, messages, next_seq: next } = live.data;
  return html`<${Panel} title=${title} note=${messages.length > 0 && `${count(total)} delivered and not finished`}>
    <${Table} name=${title} rows=${messages} ordered whole id=${(m) => String(m.seq)} empty=${from ? "There are no more." : total > 0 ? "Clients have just finished them." : "There are none."} columns=${[
      { title: "Message", show: (m) => html`<a href=${to("messages", account, stream, { seq: String(m.seq) })}>${count(m.seq)}</a>` },
      { title: "Subject", bare: true, wraps: true, show: (m) => m.subject ? html`<span class="mono"><${Name} of=${m.subject} most=${200} /></span>` : html`<span class="soft">deleted</span>` },
      { title: "State", beside: true, show: (m) => html`<${Tag} is=${pendingStates[m.state]?.level ?? "idle"}>${pendingStates[m.state]?.name ?? visible(m.state)}<//>` },
      { title: "Client or last failure", bare: true, show: (m) => m.client ? html`<${Name} of=${m.client.name || `connection ${m.client.id}`} most=${32} /> <span class="soft">on <${Name} of=${m.client.server} most=${20} /></span>`
        : m.attempts ? html`<span class="soft"><${Name} of=${endingOf(m.attempts.at(-1))} most=${32} /></span>` : "–" },
      { title: "Deliveries", number: true, show: (m) => m.attempts ? html`<button type="button" class="plain" onClick=${() => setOpened(m)}>Show ${count(m.deliveries)}</button>` : count(m.deliveries) },
      { title: "Delivered", number: true, show: (m) => m.delivered ? html`<${Ago} at=${m.delivered} />` : "–" },
      { title: "Due again", number: true, show: (m) => m.due ? html`<${Due} at=${m.due} />` : m.state === "due" ? "now" : "–" },
      { title: "Change", bare: true, show: (m) => m.state === "retry" && html`<${RetryNow} session=${session} login=${login} of=${{ stream, name }} seq=${m.seq} done=${live.again} />` },
    ]} />
    ${opened && html`<${Attempts} seq=${String(opened.seq)} attempts=${opened.attempts} close=${() => setOpened(undefined)} />`}
    <${Pager} of=${pager} name="unfinished deliveries" next=${next} /><//>`;
}
