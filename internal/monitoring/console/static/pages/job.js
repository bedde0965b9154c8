// One job: its state, data, attempts, progress and output, and its parent or children.
import { html } from "../lib/html.js";
import { to } from "../lib/address.js";
import { write } from "../lib/json.js";
import { useLive } from "../lib/live.js";
import { Ago, Facts, Link, Name, Panel, Problem, Tag, Waiting } from "../lib/parts.js";
import { Table } from "../lib/table.js";
import { count, short, time, visible, visibleLines } from "../lib/text.js";
import { loginOf } from "../data/ask.js";
import { jobName, wholeJob } from "../data/jobs.js";
import { streamOfQueue, titleOfQueue, workers } from "../data/names.js";
import { AttemptTable } from "./attempts.js";
import { JobChanges } from "./jobchanges.js";
import { Due } from "./jobs.js";

// JobLink leads to the page of a job. text stands in place of its name.
export const JobLink = ({ queue, of, text = jobName(of) }) => html`<a href=${to("jobs", queue.account, queue.stream, queue.name, of.ref)}><${Name} of=${text} most=${60} /></a>`;

const levels = { dead: "bad", gone: "bad", given_up: "bad", done: "ok", running: "ok" };

export const JobState = ({ of }) => html`<${Tag} is=${levels[of] ?? "idle"}>${visible(of).replaceAll("_", " ")}<//>`;

export const Worker = ({ of }) => html`<${Name} of=${of.name || `connection ${of.id}`} most=${32} /> <span class="soft">on <${Name} of=${of.server} most=${20} /></span>`;

// Relative leads to a parent or a child, which may be in another declared queue.
const Relative = ({ account, of, text = of.ref }) => html`<${JobLink} queue=${{ account, stream: streamOfQueue(of.queue), name: workers }} of=${of} text=${text} />`;

export function Job({ session, account, stream, name, job: ref }) {
  const queue = { account, stream, name }, login = loginOf(session, account);
  const live = useLive(async () => login && { job: await wholeJob(login, queue, { ref }) }, [session], 2000);
  const job = live.data?.job;
  const title = html`<h1><${Link} to=${["queues", account, stream, name]} of=${titleOfQueue(queue)} /> / <${Name} of=${job ? jobName(job) : ref} /></h1>`;
  if (!login) return html`${title}<p><a href="#/login">Log in</a> as a user of the account <${Name} of=${account} /> to see this job.</p>`;
  if (!live.data) return html`${title}<${Waiting} live=${live} />`;
  if (!job) return html`${title}<${Problem} error=${live.error} /><p>The queue does not know this job. It forgets a job that is done or cancelled, unless the job is tracked.</p>`;
  return html`<div class="row">${title}<${JobState} of=${live.error ? "not known" : job.state} />
      <span class="right row"><${JobChanges} ...${{ session, login, queue, job }} done=${live.again} /></span></div>
    <${Problem} error=${live.error} />
    <div class="two"><${Panel} title="Job"><${JobFacts} queue=${queue} of=${job} /><//>
      <div class="stack">${job.data === undefined && job.state !== "done" && job.state !== "cancelled"
        ? html`<${Panel} title="Data"><p class="soft">It is not JSON. Open the stored message to read it.</p><//>` : html`<${Value} title="Data" of=${job.data} />`}
        <${Value} title="Progress" of=${job.progress} /><${Value} title="Output" of=${job.output} /></div></div>
    ${job.failures && html`<div class="failures"><${Panel} title="Failed attempts" note=${job.failures[0].delivery > 1 && `the last ${job.failures.length}`}><${AttemptTable} of=${job.failures} />
      ${job.stack && html`<pre class="payload" tabindex="0">${visibleLines(job.stack)}</pre>`}<//></div>`}
    ${job.children && html`<${Children} account=${account} of=${job.children} />`}`;
}

function JobFacts({ queue, of: job }) {
  const text = (value) => value && html`<${Name} of=${value} most=${1000} />`;
  const at = (value) => value && html`${time(value)} (<${Ago} at=${value} />)`;
  const filtered = (key) => job[key] && html`<${Link} to=${["queues", queue.account, queue.stream, queue.name, { [key]: job[key] }]} of=${job[key]} />`;
  const isElsewhere = Boolean(job.stream), hasEnded = ["dead", "done", "cancelled"].includes(job.state), seq = hasEnded ? job.stream_seq : job.seq;
  return html`<${Facts} of=${[
    ["Ref", html`<span class="mono">${text(job.ref)}</span>`],
    ["Tenant", filtered("tenant")], ["Kind", filtered("kind")], ["Key", text(job.key)], ["Group", text(job.group)], ["Priority", text(job.priority)],
    ["Parent", job.parent && html`<${Relative} account=${queue.account} of=${job.parent} /> in <${Name} of=${job.parent.queue} />`],
    ["Added", at(job.added)],
    ["Due", job.due && html`${time(job.due)} (<${Due} at=${job.due} />)`],
    ["Ended", hasEnded && at(job.time)],
    ["Worker", job.worker && html`<${Worker} of=${job.worker} />`],
    ["Attempts", count(job.attempts)], ["Last failure", text(job.reason)],
    ["Tracked", job.tracked ? "yes" : "no"],
    ...Object.entries(job.headers ?? {}).map(([name, value]) => [html`Header <${Name} of=${name} />`, text(value)]),
    ["Stored as", seq && html`<${Link} to=${["messages", queue.account, isElsewhere ? job.stream : queue.stream, { seq: String(seq) }]} of=${`message ${count(seq)}`} />`],
  ]} />`;
}

// mostShown bounds the characters of a value on the page.
const mostShown = 64000;

const Value = ({ title, of }) => of !== undefined && html`<${Panel} title=${title}><pre class="value" tabindex="0">${visibleLines(short(write(of, 2), mostShown))}</pre><//>`;

// The children that need help come first, and those that have ended last.
const rank = (child) => ({ dead: 0, gone: 0, done: 2, cancelled: 2 })[child.state] ?? 1;

const mostChildren = 100;

function Children({ account, of }) {
  const rows = of.map((child, position) => ({ ...child, position })).sort((a, b) => rank(a) - rank(b)).slice(0, mostChildren);
  return html`<${Panel} title="Its children" note=${of.length > rows.length && `the first ${rows.length} of ${count(of.length)}`}>
    <${Table} name="Children" rows=${rows} ordered whole id=${(c) => c.position} columns=${[
      { title: "Child", show: (c) => c.ref ? html`<${Relative} account=${account} of=${c} text=${c.kind && `${c.position + 1}. ${c.kind}`} />` : "–" },
      { title: "State", beside: true, show: (c) => html`<${JobState} of=${c.state} />` },
      { title: "Queue", show: (c) => html`<${Name} of=${c.queue ?? "–"} most=${40} />` },
      { title: "Tenant", show: (c) => html`<${Name} of=${c.tenant ?? "–"} most=${40} />` },
      { title: "Last failure", bare: true, show: (c) => c.reason ? html`<${Name} of=${c.reason} most=${60} />` : "" },
    ]} /><//>`;
}
