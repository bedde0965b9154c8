// Consumers: those with the most waiting messages first, each with its state.
import { html } from "../lib/html.js";
import { choose, useChoice } from "../lib/address.js";
import { Spark } from "../lib/graph.js";
import { Ago, Link, Name, Panel, Problem, Tag, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Filter, Table, useRows } from "../lib/table.js";
import { count, nanoseconds, rate } from "../lib/text.js";
import { consumers } from "../data/consumers.js";
import { awaitsClient, levelOfState, stateNames, stateOf, why } from "../data/consumerstate.js";
import { nameOf, nounOf, pageOfConsumer } from "../data/names.js";
import { trends } from "../data/trends.js";
import { Lost } from "./losses.js";
import { Unknown } from "./problems.js";

export const ConsumerState = ({ of }) => html`<span title=${why(of)}><${Tag} is=${levelOfState(of)}>${stateOf(of)}<//></span>`;

// ConsumerLink names a consumer, or the declared queue that it belongs to. page is where it leads.
export const ConsumerLink = ({ of, page = pageOfConsumer(of) }) => html`<${Link} to=${page} of=${nameOf(of)} />${nounOf(of) === "queue" && html` <span class="soft">queue</span>`}`;

// levelOfAll is the colour of the count of a state: the gravest that its rows have.
function levelOfAll(list, state) {
  const usual = stateNames[state].level, levels = list.filter((c) => c.state === state).map(levelOfState);
  if (levels.length > 0 && levels.every((level) => level === "idle")) return "idle";
  return (usual === "ok" ? ["bad", "warn"] : ["bad", "warn", "idle"]).find((level) => levels.includes(level)) ?? usual;
}

// warned says how many rows of a healthy state show something else in place of that state.
function warned(list, state) {
  const n = stateNames[state].level === "ok" ? list.filter((c) => c.state === state && c.problem).length : 0;
  const unused = list.filter((c) => c.state === state && !c.problem && awaitsClient(c)).length;
  return (n > 0 ? `, ${count(n)} with a problem` : "") + (unused > 0 ? `, ${count(unused)} without clients` : "");
}

// ConsumerList lists all consumers, or those of a stream, with a button to create one.
export function ConsumerList({ session, account, stream, create }) {
  const [name] = useChoice("find");
  const [state] = useChoice("state");
  const [sort] = useChoice("sort", "lag");
  const limit = useRows();
  const live = useSurvey(session, (s) => consumers(s, { name, state, sort, acc: account, stream, limit }), [name, state, sort, account, stream, limit]);
  const hour = useSurvey(session, (s) => trends(s, { points: 60, acc: account, stream }), [account, stream], 30000);
  return html`<div class="row"><${Filter} label="Filter by name" />
      <select aria-label="State" value=${state} onChange=${(e) => choose({ state: e.target.value, page: undefined })}><option value="">All states</option><option value="stuck">Need attention</option>
        ${Object.entries(stateNames).map(([key, s]) => html`<option key=${key} value=${key}>${s.name}</option>`)}</select>
      ${live.data && Object.entries(stateNames).filter(([key]) => live.data.states[key]).map(([key, s]) =>
        html`<button key=${key} type="button" class="plain" onClick=${() => choose({ state: key, page: undefined })}><${Tag} is=${levelOfAll(live.data.list, key)}>${s.name} (${count(live.data.states[key])}${warned(live.data.list, key)})<//></button>`)}
      ${create && html`<span class="right">${create}</span>`}</div>
    ${!live.data ? html`<${Waiting} live=${live} />` : html`<${Problem} error=${live.error} />
    <${Panel}><${Table} name="Consumers" rows=${live.data.list} total=${live.data.total} missing=${live.missing} ordered first="lag" id=${(c) => JSON.stringify([c.account, c.stream, c.name])}
      empty=${name || state ? "No consumer matches the filter." : "There are no consumers."} columns=${[
        { title: "Consumer", key: "name", value: (c) => c.name, show: (c) => html`<${ConsumerLink} of=${c} />` },
        { title: "State", beside: true, show: (c) => html`<${ConsumerState} of=${c} />` },
        !stream && { title: "Stream", show: (c) => html`<${Link} to=${["streams", c.account, c.stream]} />` },
        { title: "Last hour", spark: true, show: (c) => html`<${Spark} of=${hour.data?.consumer(c.account, c.stream, c.name)} />` },
        { title: "Waiting", key: "lag", number: true, value: (c) => c.num_pending },
        live.data.list.some((c) => c.jobs?.retries?.waiting > 0) && { title: "Retrying", number: true, show: (c) => c.jobs?.retries ? count(c.jobs.retries.waiting) : "–" },
        { title: "Oldest", minor: !stream, key: "age", number: true, value: (c) => c.oldest_age, show: (c) => c.oldest_age ? nanoseconds(c.oldest_age) : "–" },
        { title: "Lost", key: "lost", number: true, value: (c) => c.lost?.total, show: (c) => html`<${Lost} of=${c} />` },
        { title: "Acks", number: true, wide: true, show: (c) => c.rates ? rate(c.rates.acked) : "–" },
        { title: "Ack pending", minor: true, key: "ack_pending", number: true, value: (c) => c.num_ack_pending, show: (c) => c.max_ack_pending > 0 ? `${count(c.num_ack_pending)} of ${count(c.max_ack_pending)}` : count(c.num_ack_pending) },
        { title: "Last used", key: "idle", number: true, wide: true, value: (c) => c.last_used, show: (c) => c.num_waiting > 0 || c.push_bound ? "now" : html`<${Ago} at=${c.last_used} />` },
      ].filter(Boolean)} /><//>`}`;
}

export function Consumers({ session, status }) {
  const elsewhere = session.logins.filter((l) => l.domain);
  return html`<h1>Consumers</h1><${Unknown} status=${status} />
    ${elsewhere.length > 0 && html`<p class="soft">Open a <a href="#/streams">stream</a> to see the consumers of ${elsewhere.map((l, i) => html`${i > 0 && " and "}<${Name} of=${l.account} />`)}.</p>`}
    <${ConsumerList} session=${session} />`;
}
