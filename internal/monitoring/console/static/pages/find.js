// Find: queues, streams, consumers and clients that have a text in their names, a job by its ref,
// and the jobs of a tenant.
import { html, useEffect, useState } from "../lib/html.js";
import { useChoice } from "../lib/address.js";
import { Ago, Link, Name, Names, Nothing, Panel, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Table } from "../lib/table.js";
import { count } from "../lib/text.js";
import { clients } from "../data/clients.js";
import { consumers } from "../data/consumers.js";
import { countInWords, searchQueues } from "../data/jobs.js";
import { titleOfQueue } from "../data/names.js";
import { searchedQueues } from "../data/queues.js";
import { streams } from "../data/streams.js";
import { ConsumerLink, ConsumerState } from "./consumers.js";
import { JobLink, JobState } from "./job.js";
import { messagesIn, StreamLink, StreamState } from "./streams.js";

// mostFound is how many of each kind are listed.
const mostFound = 20;

// failed stands for a list that the user did not get.
const failed = (error) => ({ total: 0, list: [], error });

// Each queue takes two requests, so the queues are searched when the user has stopped typing.
const typingPause = 300;

const states = [["waiting", "Waiting"], ["delayed", "Delayed"], ["waiting_for_children", "For children"], ["running", "Running"], ["retrying", "Retrying"],
  ["given_up", "Given up"], ["dead", "Dead"], ["ended", "Ended"], ["repeats", "Repeats"]];

const hasJobs = ({ counts }) => counts && states.some(([state]) => counts[state] > 0);

// useQueues returns { queues, jobs, tenants, failures, uncounted, isPart, isDone, error } for a text.
function useQueues(session, typed) {
  const text = typed.trim(), [settled, setSettled] = useState(text);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(text), typingPause);
    return () => clearTimeout(timer);
  }, [text]);
  const known = useSurvey(session, searchedQueues, [], 30000), list = known.data?.list ?? [];
  const asked = JSON.stringify([settled, list]);
  const found = useSurvey(session, async (s) => ({ asked, list: settled ? await searchQueues(s, list, settled) : [] }), [asked], 30000);
  const isCurrent = settled === text && found.data?.asked === asked, answers = isCurrent ? found.data.list : [];
  return {
    queues: list.filter((q) => titleOfQueue(q).toLowerCase().includes(text.toLowerCase())),
    jobs: answers.filter((a) => a.job), tenants: answers.filter(hasJobs), failures: answers.filter((a) => a.error),
    uncounted: answers.filter((a) => a.counts?.more_delayed && !hasJobs(a)),
    isPart: known.data?.isPart, isDone: Boolean(known.error || (known.data && isCurrent)), error: known.error,
  };
}

const queueKey = ({ account, stream, name }) => JSON.stringify([account, stream, name]);

const QueueLink = ({ of, chosen = {} }) => html`<${Link} to=${["queues", of.account, of.stream, of.name, chosen]} of=${titleOfQueue(of)} />`;

export function Find({ session }) {
  const [text] = useChoice("text");
  const has = (...names) => names.some((name) => name?.toLowerCase().includes(text.toLowerCase()));
  const all = useSurvey(session, (s) => clients(s, false, "start").catch(failed), [], 30000);
  const found = useSurvey(session, async (s) => {
    const options = { name: text, sort: "name", limit: mostFound };
    return text && Promise.all([streams(s, options).catch(failed), consumers(s, options).catch(failed)]);
  }, [text], 30000);
  const inQueues = useQueues(session, text);
  if (!text) return html`<h1>Find</h1><p class="soft">Type a part of a name, a tenant or the ref of a job into the field above.</p>`;
  if (!all.data || !found.data) return html`<h1>Find</h1><${Waiting} live=${all} />`;
  const [inStreams, inConsumers] = found.data;
  const lists = { jobs: inQueues.jobs, tenants: inQueues.tenants, queues: inQueues.queues, streams: inStreams.list, consumers: inConsumers.list, clients: all.data.list.filter((c) => has(c.name, c.authorized_user, c.ip)) };
  const unsearched = Object.entries({ Queues: inQueues, Streams: inStreams, Consumers: inConsumers, Clients: all.data }).filter(([, of]) => of.error);
  const group = (name, total, columns, id) => total > 0 && html`<${Panel} title=${name} note=${total > mostFound && `the first ${mostFound} of ${count(total)}`}>
    <${Table} name=${name} rows=${lists[name.toLowerCase()].slice(0, mostFound)} ordered whole id=${id} columns=${columns} /><//>`;
  return html`<h1>“<${Name} of=${text} />”</h1>
    ${unsearched.map(([what, { error }]) => html`<p class="soft">${what} were not searched. <${Name} of=${error.message} most=${200} /></p>`)}
    ${all.data.total > all.data.list.length && html`<p class="soft">Only ${count(all.data.list.length)} of ${count(all.data.total)} clients were searched.</p>`}
    ${inQueues.isPart && html`<p class="soft">There are too many queues to search all of them.</p>`}
    ${inQueues.failures.length > 0 && html`<p class="soft">The jobs of <${Names} of=${inQueues.failures.map((a) => titleOfQueue(a.queue))} /> were not searched. <${Name} of=${inQueues.failures[0].error.message} most=${200} /></p>`}
    ${inQueues.uncounted.map(({ queue, tenant }) => html`<p class="soft"><${QueueLink} of=${queue} chosen=${{ tenant, tab: "delayed" }} /> has too many schedules to search here. Open it to list those of this tenant.</p>`)}
    ${!inQueues.isDone && html`<p class="soft">Searching…</p>`}
    ${inQueues.isDone && unsearched.length + inQueues.uncounted.length === 0 && Object.values(lists).every((list) => list.length === 0) &&
      html`<${Nothing} missing=${found.missing}>Nothing has this in its name, and no job has this ref or tenant.<//>`}
    ${group("Jobs", lists.jobs.length, [
      { title: "Job", show: ({ queue, job }) => html`<${JobLink} queue=${queue} of=${job} />` },
      { title: "State", beside: true, show: ({ job }) => html`<${JobState} of=${job.state} />` },
      { title: "Queue", show: ({ queue }) => html`<${QueueLink} of=${queue} />` },
      { title: "Tenant", show: ({ job }) => html`<${Name} of=${job.tenant ?? "–"} most=${40} />` },
      { title: "Last failure", show: ({ job }) => job.reason ? html`<${Name} of=${job.reason} most=${60} />` : "–" },
      { title: "Added", number: true, show: ({ job }) => job.added ? html`<${Ago} at=${job.added} />` : "–" },
    ], (a) => queueKey(a.queue))}
    ${group("Tenants", lists.tenants.length, [
      { title: "Jobs in", show: ({ queue, tenant, counts }) => html`<${QueueLink} of=${queue} chosen=${{ tenant, tab: states.find(([state]) => counts[state] > 0)[0] }} />` },
      ...states.filter(([state]) => lists.tenants.some((a) => a.counts[state] > 0)).map(([state, title]) => ({ title, number: true, show: (a) => countInWords(a.counts, state) })),
    ], (a) => queueKey(a.queue))}
    ${group("Queues", lists.queues.length, [
      { title: "Queue", show: (q) => html`<${QueueLink} of=${q} />` },
      { title: "Account", beside: true, show: (q) => html`<${Name} of=${q.account} />` },
    ], queueKey)}
    ${group("Streams", inStreams.total, [
      { title: "Stream", show: (s) => html`<${StreamLink} of=${s} />` },
      { title: "State", beside: true, show: (s) => html`<${StreamState} of=${s} />` },
      { title: "Account", show: (s) => html`<${Name} of=${s.account} />` },
      { title: "Messages", number: true, show: messagesIn },
    ], (s) => JSON.stringify([s.account, s.name]))}
    ${group("Consumers", inConsumers.total, [
      { title: "Consumer", show: (c) => html`<${ConsumerLink} of=${c} />` },
      { title: "State", beside: true, show: (c) => html`<${ConsumerState} of=${c} />` },
      { title: "Stream", show: (c) => html`<${Link} to=${["streams", c.account, c.stream]} />` },
      { title: "Waiting", number: true, show: (c) => count(c.num_pending) },
    ], (c) => JSON.stringify([c.account, c.stream, c.name]))}
    ${group("Clients", lists.clients.length, [
      { title: "Client", show: (c) => html`<${Name} of=${c.name || "no name"} />` },
      { title: "User", show: (c) => html`<${Name} of=${c.authorized_user ?? ""} />` },
      { title: "Address", show: (c) => html`<${Name} of=${c.port ? `${c.ip}:${c.port}` : c.ip} />` },
      { title: "Server", show: (c) => html`<${Link} to=${["servers", c.server]} />` },
    ], (c) => `${c.server} ${c.cid}`)}`;
}
