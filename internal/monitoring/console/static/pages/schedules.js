// The schedules that a stream stores, page by page. The address has the position among the subjects
// at which the page begins.
import { html, useState } from "../lib/html.js";
import { to, useChoice } from "../lib/address.js";
import { useLive } from "../lib/live.js";
import { Ago, Name, Names, Panel, Problem, Waiting } from "../lib/parts.js";
import { Filter, Table } from "../lib/table.js";
import { count, due, time, untilDue } from "../lib/text.js";
import { scheduleSubjects, schedules } from "../data/schedules.js";
import { DeleteMessage, preview } from "./message.js";

// refreshTime is long, because a stream may have very many subjects.
const refreshTime = 30000;

export function Schedules({ session, login, account, config }) {
  const subjects = useLive(() => scheduleSubjects(login, config), [session, account, config.name], refreshTime);
  if (!subjects.data) return html`<${Waiting} live=${subjects} />`;
  const { skipped, isPart } = subjects.data;
  return html`<${Problem} error=${subjects.error} /><${List} ...${{ session, login, account }} name=${config.name} subjects=${subjects.data} done=${subjects.again} />
    ${(isPart || skipped.length > 0) && html`<p class="soft">
      ${isPart && "The stream has too many subjects to look at all of them. "}
      ${skipped.length > 0 && html`This list leaves out the subjects of jobs: <${Names} of=${skipped} />. `}
      <a href=${to("messages", account, config.name, { text: "Nats-Schedule:" })}>Search all messages for schedules</a></p>`}`;
}

function List({ session, login, account, name, subjects, done }) {
  const [find] = useChoice("find"), [chosen, setFrom] = useChoice("from", "0"), [earlier, setEarlier] = useState([]);
  const matching = subjects.list.filter((subject) => subject.toLowerCase().includes(find.toLowerCase()));
  const from = /^\d+$/.test(chosen) && Number(chosen) < matching.length ? Number(chosen) : 0;
  const live = useLive(async () => ({ ...await schedules(login, name, matching, from), from, total: matching.length }), [subjects, find, from],
    (page) => untilDue(page?.list.map((m) => m.next_run), 2 * refreshTime));
  const turn = (pages, position) => () => {
    setEarlier(pages);
    setFrom(String(position));
  };
  const page = live.data, hasPages = page && (page.from > 0 || page.next !== undefined);
  const empty = hasPages || subjects.isPart ? "These subjects have no schedules." : find ? "Nothing matches the filter." : "There are none.";
  return html`<div class="row" onInput=${turn([], 0)}><${Filter} label="Filter by subject" /></div>
    ${!page ? html`<${Waiting} live=${live} />` : html`<${Problem} error=${live.error} />
    <div class="schedules"><${Panel}><${Table} name="Schedules" rows=${page.list} ordered=${hasPages} whole id=${(m) => m.subject} empty=${empty} columns=${columns({ session, login, account, name, done })} />
    ${hasPages && html`<nav class="row" aria-label="Pages of schedules">
      <button type="button" disabled=${from === 0} onClick=${turn(earlier.slice(0, -1), earlier.at(-1) ?? 0)}>${from > 0 && earlier.length === 0 ? "First" : "Previous"}</button>
      <span class="soft">Subjects ${count(page.from + 1)} to ${count(page.next ?? page.total)} of ${count(page.total)}</span>
      <button type="button" disabled=${page.next === undefined || page.from !== from} onClick=${turn([...earlier, from], page.next)}>Next</button></nav>`}<//></div>`}`;
}

const header = (key) => (m) => html`<span class="mono"><${Name} of=${m.header[key] ?? "–"} most=${200} /></span>`;

// A time that is over is that of a run which the page has not seen yet.
const NextRun = ({ at }) => Date.parse(at) > Date.now() ? html`${time(at)} <span class="soft">${due(at)}</span>` : "now";

// A list of one page can be sorted by time.
const columns = ({ session, login, account, name, done }) => [
  { title: "Subject", show: (m) => html`<a href=${to("messages", account, name, { seq: String(m.seq) })}><${Name} of=${m.subject} most=${200} /></a>` },
  { title: "When", show: header("Nats-Schedule") },
  { title: "Zone", show: (m) => /^@(at|every) /.test(m.header["Nats-Schedule"]) ? "–" : html`<${Name} of=${m.header["Nats-Schedule-Time-Zone"] ?? "UTC"} most=${40} />` },
  { title: "Next run", value: (m) => Date.parse(m.next_run) || Infinity, show: (m) => m.next_run ? html`<${NextRun} at=${m.next_run} />` : "–" },
  { title: "Target", show: header("Nats-Schedule-Target") },
  { title: "Data", bare: true, show: (m) => html`<span class="mono soft"><${Name} of=${preview(m)} most=${40} /></span>` },
  { title: "Stored", number: true, wide: true, show: (m) => html`<${Ago} at=${m.time} />` },
  session.actions && { title: "Change", beside: true, show: (m) => html`<${DeleteMessage} ...${{ session, login, done }} stream=${name} seq=${m.seq} title="Remove" noun="schedule" />` },
].filter(Boolean);
