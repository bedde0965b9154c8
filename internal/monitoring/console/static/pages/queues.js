// Queues: the columns of weir jobs, with each queue's state and rates.
import { html } from "../lib/html.js";
import { to, useChoice } from "../lib/address.js";
import { Name, Names, Panel, Problem, Tag, Total, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Filter, Table } from "../lib/table.js";
import { count, nanoseconds, rate, visible } from "../lib/text.js";
import { awaitsClient, levelOfState, stateOf, waitsForRetries, why } from "../data/consumerstate.js";
import { declaredName } from "../data/names.js";
import { labelOf, levelOf, problemsOfStream } from "../data/problems.js";
import { addedRate, queues } from "../data/queues.js";
import { Unknown } from "./problems.js";

export function Queues({ session, status }) {
  const [find] = useChoice("find");
  const live = useSurvey(session, (s) => queues(s, find), [find], 10000);
  const accounts = new Set(session.logins.filter((l) => !l.system).map((l) => l.account));
  if (accounts.size === 0) return html`<h1>Queues</h1><p><a href="#/login">Log in</a> as a user of an account to see its queues. The system account sees their <a href="#/consumers">consumers</a>.</p>`;
  const { list, refused = [], isPart } = live.data ?? {};
  const isWhole = refused.length === 0 && !isPart;
  return html`<div class="row"><h1>Queues</h1>${list && isWhole && html`<${Total} of=${list.filter((q) => q.name).length} missing=${[...live.missing, ...list.filter((q) => !q.name && q.error)]} />`}
      <span class="right row"><${Filter} label="Filter by name" /></span></div>
    ${!list ? html`<${Waiting} live=${live} />` : html`<${Problem} error=${live.error} /><${Unknown} status=${status} />
    ${refused.length > 0 && html`<p class="notice unknown">This user may not ask about the queues of <${Names} of=${refused} />.</p>`}
    ${isPart && html`<p class="notice unknown">There are too many streams or consumers to count all jobs, so queues may be missing here. Filter by name, or see <a href="#/consumers">all consumers</a>.</p>`}
    <div class="queues"><${Panel}><${Table} name="Queues" rows=${list.map((q) => ({ ...q, state: stateOfQueue(q) }))} missing=${live.missing} first="state"
      id=${(q) => JSON.stringify([q.account, q.stream, q.name])} columns=${columns(list, accounts.size > 1)}
      empty=${!isWhole ? "No queues are known." : find ? "Nothing matches the filter." : "There are no queues. A queue is a durable consumer that takes acks."} /><//></div>
    ${list.length > 0 && html`<p class="soft">Added, Done and Retried are rates over the last minute.</p>`}`}`;
}

// stateOfQueue is { name, level, cause }. A queue is green only if its consumer is, its stream has
// no critical problem, and its counts agree: they are newer than the consumer's state.
function stateOfQueue({ account, stream, health, status, counts, error }) {
  if (health === "offline") return { name: "offline", level: "bad", cause: "All servers of its stream are offline." };
  if (health === "leaderless") return { name: "no leader", level: "bad", cause: "Its stream has no leader." };
  const level = status ? levelOfState(status) : "idle", own = status && { name: stateOf(status), level, cause: why(status, undefined, counts?.running) };
  const problem = problemsOfStream(account, stream).find((p) => p.severity === "critical");
  if (problem && level !== "bad") return { name: labelOf(problem), level: levelOf(problem), cause: visible(problem.title) };
  const isUnremarkable = level === "ok" || (level === "idle" && status && awaitsClient(status));
  if (own && !isUnremarkable) return own;
  if (error) return { name: "not known", level: "idle", cause: visible(error.message) };
  if (counts.abandoned > 0) return { name: status ? "messages abandoned" : "no consumer", level: "warn", cause: "No consumer will deliver the abandoned jobs." };
  if (counts.retrying > 0 && Number(counts.waiting) + counts.running === 0) return { ...waitsForRetries, cause: "Only retries are left to deliver." };
  return own;
}

// Queues with problems come first. All others keep their places when their states change.
const ranks = { bad: 0, warn: 1, idle: 2, ok: 2 };

function columns(list, hasAccounts) {
  const ofStream = Map.groupBy(list, (q) => JSON.stringify([q.account, q.stream]));
  const jobs = (title, key) => ({
    title, number: true, value: (q) => q.counts ? q.counts[key] ?? 0 : -1,
    show: (q) => q.counts ? html`<${Jobs} of=${q.counts[key] ?? 0} more=${q.counts[`more_${key}`]} />` : html`<${NotKnown} because=${q.error.message} />`,
  });
  const speed = (title, of) => ({
    title, number: true, value: (q) => q.status?.rates ? of(q.status.rates) : -1,
    show: (q) => html`<span class=${q.status?.rates && of(q.status.rates) > 0 ? undefined : "soft"}>${q.status?.rates ? rate(of(q.status.rates)) : "–"}</span>`,
  });
  return [
    { title: "Queue", value: (q) => q.title, show: (q) => html`<${QueueName} of=${q} shares=${ofStream.get(JSON.stringify([q.account, q.stream])).length > 1} />` },
    { title: "State", beside: true, value: (q) => ranks[q.state.level], show: (q) => html`<span title=${q.state.cause}><${Tag} is=${q.state.level}>${q.state.name}<//></span>` },
    hasAccounts && { title: "Account", minor: true, value: (q) => q.account, show: (q) => html`<${Name} of=${q.account} most=${20} />` },
    jobs("Waiting", "waiting"), jobs("Delayed", "delayed"), jobs("Running", "running"), jobs("Retrying", "retrying"),
    { title: "Dead", number: true, value: (q) => q.letters ? q.counts?.dead ?? -1 : -1, show: (q) => html`<${Dead} of=${q} />` },
    list.some((q) => q.counts?.waiting_for_children > 0) && jobs("For children", "waiting_for_children"),
    list.some((q) => q.counts?.given_up > 0) && jobs("Given up", "given_up"),
    list.some((q) => q.counts?.abandoned > 0) && jobs("Abandoned", "abandoned"),
    { title: "Oldest", number: true, value: (q) => q.status?.oldest_age ?? 0, show: (q) => html`<${Oldest} of=${q} />` },
    { ...speed("Added", addedRate), minor: true }, { ...speed("Done", (r) => r.acked), minor: true }, { ...speed("Retried", (r) => r.redelivered), minor: true },
  ].filter(Boolean);
}

// QueueName adds the consumer only if the stream has several rows, because many queues have a
// consumer of the same name.
const QueueName = ({ of: q, shares }) => html`<a href=${q.name ? to("queues", q.account, q.stream, q.name) : to("streams", q.account, q.stream)}
  title=${visible(`Stream ${q.stream}`)}><${Name} of=${q.title} most=${40} />${
  shares && q.name && !declaredName(q.stream, q.name) && html` / <${Name} of=${q.name} most=${24} />`}</a>`;

const Jobs = ({ of, more }) => html`<span class=${of > 0 ? undefined : "soft"}>${count(of)}${more && "+"}</span>`;

const NotKnown = ({ because }) => html`<span title=${visible(because)}>?</span>`;

const None = () => html`<span class="soft">–</span>`;

function Dead({ of: { account, stream, name, letters, counts, status, error } }) {
  if (error && (letters || !status)) return html`<${NotKnown} because=${error.message} />`;
  if (!letters) return html`<${None} />`;
  const where = visible(`Its letters on ${letters}`);
  return counts.dead > 0 ? html`<a href=${to("queues", account, stream, name, { tab: "dead" })} title=${where}>${count(counts.dead)}</a>` : html`<span class="soft" title=${where}>0</span>`;
}

function Oldest({ of: { status, counts } }) {
  const hasJobs = !counts || Number(counts.waiting) + counts.running + counts.retrying > 0;
  if (!hasJobs) return html`<${None} />`;
  return status?.oldest_age ? nanoseconds(status.oldest_age) : status && !status.elsewhere ? html`<${None} />` : html`<${NotKnown} because="No server has reported the age." />`;
}
