// One queue: its state, and in tabs its jobs of each state and its repeats.
import { html } from "../lib/html.js";
import { to, useChoice } from "../lib/address.js";
import { write } from "../lib/json.js";
import { useLive } from "../lib/live.js";
import { Ago, Name, Panel, Problem, Tabs, Tag, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Filter, Pager, pageSize, Table, useCursor } from "../lib/table.js";
import { count, untilDue } from "../lib/text.js";
import { timeInWords } from "../lib/units.js";
import { loginOf } from "../data/ask.js";
import { consumer } from "../data/consumers.js";
import { why } from "../data/consumerstate.js";
import { countInWords, countJobs, hasMore, listJobs } from "../data/jobs.js";
import { titleOfQueue } from "../data/names.js";
import { otherProblemsOf, problemsOfStream } from "../data/problems.js";
import { ConsumerState } from "./consumers.js";
import { JobLink, JobState, Worker } from "./job.js";
import { ChangeAll, RemoveRepeat } from "./jobchanges.js";
import { Due, Totals } from "./jobs.js";
import { Problems } from "./problems.js";
import { Pause } from "./repair.js";

// The tabs are named as the server names the lists. A rare one appears only if it has jobs.
const tabs = [
  { name: "waiting", title: "Waiting", none: "No job waits." },
  { name: "delayed", title: "Delayed", none: "No job is delayed." },
  { name: "waiting_for_children", title: "Waiting for children", none: "No parent waits for its children.", isRare: true },
  { name: "running", title: "Running", none: "No job runs." },
  { name: "retrying", title: "Retrying", none: "No job waits for a retry." },
  { name: "given_up", title: "Given up", none: "No job waits for its dead letter to be stored.", isRare: true },
  { name: "dead", title: "Dead", none: "No job is dead." },
  { name: "ended", title: "Ended", none: "No ended job is kept. A queue keeps only those that are tracked." },
  { name: "repeats", title: "Repeats", none: "There are no repeats." },
];

export function Queue({ session, account, stream, name }) {
  const queue = { account, stream, name }, login = loginOf(session, account);
  const live = useSurvey(session, (s) => consumer(s, account, stream, name), [account, stream, name]);
  const { status, info } = live.data ?? {};
  const title = html`<h1><a href="#/queues">Queues</a> / <${Name} of=${titleOfQueue(queue)} /></h1>`;
  if (live.error?.isGone) return html`${title}<${Problem} error=${live.error} />`;
  const problems = [status?.problem, ...otherProblemsOf(status ?? queue), ...problemsOfStream(account, stream)].filter(Boolean);
  return html`<div class="row">${title}${live.error ? html`<${Tag} is="idle">not known<//>` : status && html`<${ConsumerState} of=${status} />`}
      <span class="right row"><a class="button" href=${to("consumers", account, stream, name)}>Rates and settings</a><a class="button" href=${to("streams", account, stream)}>Stream</a>
        ${status && html`<${Pause} session=${session} login=${login} of=${status} done=${live.again} />`}</span></div>
    ${live.error && html`<p class="soft">Its state is not known. <${Name} of=${live.error.message} most=${300} /></p>`}
    <${Problems} of=${problems} />
    ${status && !live.error && problems.length === 0 && html`<p class="why">${why(status, info?.config.metadata)}</p>`}
    ${login ? html`<${Jobs} ...${{ session, login, queue }} hasLetters=${Boolean(status?.dead_letter)} />`
      : html`<p><a href="#/login">Log in</a> as a user of the account <${Name} of=${account} /> to see its jobs.</p>`}`;
}

function Jobs({ session, login, queue, hasLetters }) {
  const [chosen] = useChoice("tab"), [tenant] = useChoice("tenant"), [kind] = useChoice("kind");
  const tab = tabs.find((t) => t.name === chosen) ?? tabs[0], filter = { tenant, kind };
  const counted = useLive(async () => ({ ...await countJobs(login, queue, filter), tenant, kind }), [session, tab, tenant, kind]);
  const isCurrent = !counted.error && counted.data?.tenant === tenant && counted.data.kind === kind, counts = isCurrent ? counted.data : undefined;
  const number = (name) => counts ? countInWords(counts, name) : counted.error ? "?" : "";
  const shown = tabs.filter((t) => !t.isRare || t === tab || counts?.[t.name] > 0);
  return html`<${Tabs} here=${tab.name} of=${shown.map((t) => ({
      name: t.name, title: `${t.title} ${number(t.name)}`, href: to("queues", queue.account, queue.stream, queue.name, { tab: t.name, ...filter }),
    }))} />
    ${counted.error && html`<p class="soft">The jobs cannot be counted. <${Name} of=${counted.error.message} most=${300} /></p>`}
    ${counts && hasMore(counts, tab.name) && html`<p class="soft">The stream has too many schedules to count them all. The list has all of them.</p>`}
    <${List} key=${tab.name} ...${{ session, login, queue, tab, filter, hasLetters }} recount=${counted.again} />
    ${counts && html`<${Totals} of=${counts} />`}`;
}

// Delayed jobs and repeats are stored in the order in which they were added.
const byDue = (a, b) => (Date.parse(a.due) || Infinity) - (Date.parse(b.due) || Infinity) || 0;

function List({ session, login, queue, tab, filter, hasLetters, recount }) {
  const { from, pager } = useCursor(/^\d{1,19}$/), state = tab.name, isFiltered = Boolean(filter.tenant || filter.kind);
  const asked = JSON.stringify([filter, from]);
  const live = useLive(async () => ({ ...await listJobs(login, queue, { state, ...filter, from, limit: pageSize, newest_first: state === "dead" }), asked }),
    [session, asked], (page) => untilDue(page?.jobs.map((j) => j.due), 5000));
  const done = () => {
    live.again();
    recount();
  };
  const page = live.data?.asked === asked ? live.data : undefined, isWhole = !from && !page?.next, isPlanned = state === "delayed" || state === "repeats";
  const empty = page?.next ? "None were found so far. Continue on the next page." : from ? "There are no more." : isFiltered ? "No job matches the filter. It takes whole names." : tab.none;
  return html`<div class="row"><${Filter} label="Tenant" name="tenant" /><${Filter} label="Kind" name="kind" />
      <span class="right row">${state === "dead" && hasLetters && html`<a class="button" href=${to("letters", queue.account, queue.stream, queue.name)}>By reason</a>`}
        <${ChangeAll} ...${{ session, login, queue, state, filter, done }} /></span></div>
    ${!page ? html`<${Waiting} live=${live} />` : html`<${Problem} error=${live.error} />
    <div class="jobs"><${Panel}><${Table} name=${state === "repeats" ? "Repeats" : "Jobs"} rows=${isPlanned && isWhole ? page.jobs.toSorted(byDue) : page.jobs} ordered whole empty=${empty}
      id=${(j) => `${j.ref} ${j.seq} ${j.stream_seq}`} columns=${state === "repeats" ? repeatColumns({ session, login, queue, done }) : jobColumns(queue, state, page.jobs)} />
      <${Pager} of=${pager} name="jobs" next=${page.next} note=${isPlanned && "In the order in which they were added"} /><//></div>`}`;
}

const text = (value, most = 40) => value ? html`<${Name} of=${value} most=${most} />` : "–";

// Brief is the beginning of a JSON value.
const Brief = ({ of }) => of === undefined ? "–" : html`<span class="mono soft"><${Name} of=${write(of).slice(0, 160)} most=${160} /></span>`;

const tenant = { title: "Tenant", show: (j) => text(j.tenant) };
const data = { title: "Data", bare: true, fill: true, show: (j) => html`<${Brief} of=${j.data} />` };

function jobColumns(queue, state, jobs) {
  const any = (key) => jobs.some((j) => j[key] !== undefined), hasEnded = state === "dead" || state === "ended";
  return [
    { title: "Job", show: (j) => html`<${JobLink} queue=${queue} of=${j} />` },
    state === "ended" && { title: "State", beside: true, show: (j) => html`<${JobState} of=${j.state} />` },
    any("tenant") ? tenant : { title: "Subject", show: (j) => text(j.subject) },
    any("priority") && { title: "Priority", minor: true, show: (j) => text(j.priority) },
    state === "running" && { title: "Worker", show: (j) => j.worker ? html`<${Worker} of=${j.worker} />` : "–" },
    state === "running" && any("progress") && { title: "Progress", show: (j) => html`<${Brief} of=${j.progress} />` },
    state === "waiting_for_children" && { title: "Children", number: true, show: (j) => count(j.num_children) },
    any("attempts") && { title: "Attempts", number: true, show: (j) => count(j.attempts) },
    any("reason") && { title: "Last failure", bare: true, show: (j) => text(j.reason, 60) },
    state === "ended" ? { ...data, title: "Output", show: (j) => html`<${Brief} of=${j.output} />` } : data,
    (state === "delayed" || state === "retrying") && { title: "Due", number: true, show: (j) => j.due ? html`<${Due} at=${j.due} />` : "now" },
    { title: hasEnded ? "Ended" : "Added", number: true, show: (j) => html`<${Ago} at=${hasEnded ? j.time : j.added} />` },
  ].filter(Boolean);
}

const when = ({ every, cron, zone }) => every ? `every ${timeInWords(every * 1e6)}` : `${cron} ${zone || "UTC"}`;

const repeatColumns = (props) => [
  { title: "Repeat", show: (j) => text(j.repeat.name || j.schedule_subject, 60) },
  { title: "Kind", show: (j) => text(j.kind) },
  tenant,
  { title: "When", show: (j) => text(when(j.repeat), 60) },
  data,
  { title: "Next run", number: true, show: (j) => j.due ? html`<${Due} at=${j.due} />` : "never" },
  props.session.actions && { title: "Change", beside: true, show: (j) => html`<${RemoveRepeat} ...${props} of=${j} />` },
].filter(Boolean);
