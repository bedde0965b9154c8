// Find: streams, consumers and clients that have a text in their names, and a job by its ref.
import { html } from "../lib/html.js";
import { to, useChoice } from "../lib/address.js";
import { Ago, Link, Name, Nothing, Panel, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Table } from "../lib/table.js";
import { count } from "../lib/text.js";
import { clients } from "../data/clients.js";
import { consumers } from "../data/consumers.js";
import { findJob } from "../data/queues.js";
import { streams } from "../data/streams.js";
import { ConsumerState } from "./consumers.js";
import { Children, JobLink } from "./flows.js";
import { StreamState } from "./streams.js";

// mostFound is how many of each kind are listed.
const mostFound = 20;

// failed stands for a list that the user did not get.
const failed = (error) => ({ total: 0, list: [], error });

export function Find({ session }) {
  const [text] = useChoice("text");
  const has = (...names) => names.some((name) => name?.toLowerCase().includes(text.toLowerCase()));
  const all = useSurvey(session, (s) => clients(s, false, "start").catch(failed), [], 30000);
  const found = useSurvey(session, async (s) => {
    const options = { name: text, sort: "name", limit: mostFound };
    return text && Promise.all([streams(s, options).catch(failed), consumers(s, options).catch(failed), findJob(s, text).then((list) => ({ list }), failed)]);
  }, [text], 30000);
  if (!text) return html`<h1>Find</h1><p class="soft">Type a part of a name into the field above.</p>`;
  if (!all.data || !found.data) return html`<h1>Find</h1><${Waiting} live=${all} />`;
  const [inStreams, inConsumers, inJobs] = found.data;
  const lists = { jobs: inJobs.list, streams: inStreams.list, consumers: inConsumers.list, clients: all.data.list.filter((c) => has(c.name, c.authorized_user, c.ip)) };
  const unsearched = Object.entries({ Jobs: inJobs, Streams: inStreams, Consumers: inConsumers, Clients: all.data }).filter(([, of]) => of.error);
  const group = (name, total, columns, id) => total > 0 && html`<${Panel} title=${name} note=${total > mostFound && `the first ${mostFound} of ${count(total)}`}>
    <${Table} name=${name} rows=${lists[name.toLowerCase()].slice(0, mostFound)} ordered whole id=${id} columns=${columns} /><//>`;
  return html`<h1>“<${Name} of=${text} />”</h1>
    ${unsearched.map(([what, { error }]) => html`<p class="soft">${what} were not searched. <${Name} of=${error.message} most=${200} /></p>`)}
    ${all.data.total > all.data.list.length && html`<p class="soft">Only ${count(all.data.list.length)} of ${count(all.data.total)} clients were searched.</p>`}
    ${unsearched.length === 0 && Object.values(lists).every((list) => list.length === 0) && html`<${Nothing} missing=${found.missing}>No stream, consumer or client has this in its name.<//>`}
    ${group("Jobs", lists.jobs.length, [
      { title: "Job", show: (j) => html`<a href=${to("messages", j.account, j.stream ?? j.queue, { seq: String(j.stream_seq ?? j.seq) })}><${Name} of=${j.ref} most=${60} /></a>` },
      { title: "State", beside: true, show: (j) => html`<${Name} of=${j.state.replaceAll("_", " ")} />` },
      { title: "Queue", show: (j) => html`<${Link} to=${["streams", j.account, j.queue]} />` },
      { title: "Last failure", show: (j) => j.reason ? html`<${Name} of=${j.reason} most=${60} />` : "–" },
      ...lists.jobs.some((j) => j.group) ? [{ title: "Group", show: (j) => html`<${Name} of=${j.group ?? "–"} most=${40} />` }] : [],
      ...lists.jobs.some((j) => j.parent) ? [{ title: "Parent", show: (j) => j.parent ? html`<${JobLink} queue=${j.parent.queue} of=${j.parent.ref} />` : "–" }] : [],
      { title: "Added", number: true, show: (j) => j.added ? html`<${Ago} at=${j.added} />` : "–" },
    ], (j) => j.account)}
    ${lists.jobs.map((j) => j.children && html`<${Children} of=${j.children} />`)}
    ${group("Streams", inStreams.total, [
      { title: "Stream", show: (s) => html`<${Link} to=${["streams", s.account, s.name]} />` },
      { title: "State", beside: true, show: (s) => html`<${StreamState} of=${s} />` },
      { title: "Account", show: (s) => html`<${Name} of=${s.account} />` },
      { title: "Messages", number: true, show: (s) => count(s.state.messages) },
    ], (s) => JSON.stringify([s.account, s.name]))}
    ${group("Consumers", inConsumers.total, [
      { title: "Consumer", show: (c) => html`<${Link} to=${["consumers", c.account, c.stream, c.name]} />` },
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
