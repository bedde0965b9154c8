// One consumer: its state, why it is in it, and what helps.
import { html } from "../lib/html.js";
import { to } from "../lib/address.js";
import { Range, Trend } from "../lib/graph.js";
import { useLive } from "../lib/live.js";
import { Ago, Card, Facts, Link, Name, Panel, Problem, Tag, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { count, nanoseconds, plural, rate, time } from "../lib/text.js";
import { loginOf } from "../data/ask.js";
import { consumer, isForDeadJobs } from "../data/consumers.js";
import { numRetries, outlook, why } from "../data/consumerstate.js";
import { declaredName } from "../data/names.js";
import { options } from "../data/options.js";
import { otherProblemsOf } from "../data/problems.js";
import { countsOf } from "../data/queues.js";
import { trends } from "../data/trends.js";
import { ConsumerState } from "./consumers.js";
import { Backlogs, Counts, Due, Pending } from "./jobs.js";
import { Losses } from "./losses.js";
import { Problems } from "./problems.js";
import { Holders, Repair } from "./repair.js";

// Awaited is the key that has waited longest, and the message that it waits for.
const Awaited = ({ in: [account, stream], of: w }) => html`<${Name} of=${w.key || "a key"} />, for <a
  href=${to("messages", account, stream, { seq: w.waits_for_seq })}>message ${count(w.waits_for_seq)}</a>${w.deliveries > 1 && `, delivered ${count(w.deliveries)} times`}`;

// Pace says whether the consumer will catch up, with the rates of the last minute.
function Pace({ of: c }) {
  const will = outlook(c);
  const card = (title, value, note) => html`<${Card} title=${title} value=${value} note=${note} />`;
  const speed = (name) => c.rates ? rate(c.rates[name]) : "–";
  return html`<div class="cards pace"><${Card} title="Will it catch up?" value=${will.answer} is=${will.level} />
    ${card("Oldest message", c.oldest_age ? nanoseconds(c.oldest_age) : "–", c.oldest_age && c.max_wait && `of ${nanoseconds(c.max_wait)}`)}${card("Acks", speed("acked"))}${card("Redeliveries", speed("redelivered"))}${card("Given up", speed("given_up"))}</div>`;
}

export function Consumer({ session, account, stream, name }) {
  const live = useSurvey(session, (s) => consumer(s, account, stream, name), [account, stream, name]);
  const hour = useSurvey(session, (s) => trends(s, { acc: account, stream }), [account, stream], 10000);
  const isQueue = Boolean(live.data?.info) && !isForDeadJobs(stream, name) && live.data.info.config.ack_policy !== "none" && live.data.status.state !== "no_leader";
  const counted = useLive(async () => isQueue ? countsOf(loginOf(session, account), stream, name) : null, [session, account, stream, name, isQueue]);
  const counts = counted.error ? undefined : counted.data;
  const queue = declaredName(stream, name);
  const title = queue ? html`<h1><${Link} to=${["queues", account, stream, name]} of=${queue} /> / Rates and settings</h1>`
    : html`<h1><${Link} to=${["streams", account, stream]} /> / <${Name} of=${name} /></h1>`;
  if (!live.data) return html`${title}<${Waiting} live=${live} />`;
  const { status: c, info } = live.data;
  const login = loginOf(session, account), metadata = info?.config.metadata ?? {}, retries = c.jobs?.retries;
  const culprit = { redelivering: c.most_delivered?.seq, keys_blocked: c.order?.longest_waiting?.waits_for_seq }[c.state];
  return html`<div class="row">${title}${live.error ? html`<${Tag} is="idle">not known<//>` : html`<${ConsumerState} of=${c} />`}
      <span class="right row"><${Repair} session=${session} login=${login} of=${c} info=${info} done=${live.again} /></span></div>
    <${Problem} error=${live.error} />
    ${c.problem ? html`<${Problems} of=${[c.problem]}>${culprit && html`<a href=${to("messages", account, stream, { seq: culprit })}>Show the message</a>`}<//>` : !counts?.abandoned && html`<p class="why">${why(c, metadata, counts?.running)}</p>`}
    <${Problems} of=${otherProblemsOf(c)} />
    <${Pace} of=${c} />
    ${counts && html`<${Counts} of=${counts} queue=${c} hasLetters=${Boolean(c.dead_letter)} />`}
    ${counted.error && html`<p class="soft">Its jobs cannot be counted. <${Name} of=${counted.error.message} most=${300} /></p>`}
    <${Losses} of=${c} />
    <${Backlogs} of=${c.jobs} isDeclared=${Boolean(queue)} />
    ${login && c.num_ack_pending + numRetries(c) > 0 && html`<${Pending} key=${JSON.stringify([c.account, c.stream, c.name])} session=${session} login=${login} of=${c} />`}
    ${c.num_ack_pending > 0 && html`<${Holders} session=${session} login=${login} of=${c} done=${live.again} />`}
    <div class="two tall"><${Panel} title="Progress"><${Facts} of=${[
      ["Waiting", plural(c.num_pending, "message")],
      ["Oldest", c.oldest_seq && html`<a href=${to("messages", account, stream, { seq: c.oldest_seq })}>message ${count(c.oldest_seq)}</a>, stored ${nanoseconds(c.oldest_age)} ago`],
      ["Dead letters not stored", c.dead_letters?.waiting > 0 && count(c.dead_letters.waiting)],
      ["Ack pending", c.max_ack_pending > 0 ? `${count(c.num_ack_pending)} of ${count(c.max_ack_pending)}` : count(c.num_ack_pending)],
      ["Retrying", retries && `${plural(retries.waiting, "message")}${retries.due ? `, ${count(retries.due)} due` : ""}${retries.over_limit ? `, ${count(retries.over_limit)} of them as ack pending` : ""}`],
      ["Next retry", retries?.next && (retries.due > 0 ? "when a client is free" : html`<${Due} at=${retries.next} />`)],
      ["Redelivered", count(c.num_redelivered)],
      ["Held by publishes", c.num_held && plural(c.num_held, "delivery", "deliveries")],
      ["Keys in flight", c.order && count(c.order.keys_in_flight)],
      ["Keys waiting", c.order && count(c.order.keys_waiting)],
      ["Waits longest", c.order?.longest_waiting?.waits_for_seq && html`<${Awaited} in=${[account, stream]} of=${c.order.longest_waiting} />`],
      ["Waiting pulls", info?.config.deliver_subject ? undefined : count(c.num_waiting)],
      ["Last used", c.num_waiting > 0 || c.push_bound ? "now" : html`<${Ago} at=${c.last_used} />`],
      ["Runs on", info?.cluster?.leader && html`<${Link} to=${["servers", info.cluster.leader]} />`],
    ]} /><//>
    <${Panel} title="Waiting messages" note=${html`<${Range} />`}>
      <${Trend} live=${hour} title="Waiting messages" series=${[{ of: hour.data?.consumer(account, stream, name) }]}>${c.num_pending > 0 ? "The servers have no graph of it yet." : "The consumer has kept up."}<//><//>
    ${info && html`<${Panel} title="Configuration"><${Facts} of=${[
      ["Subjects", (info.config.filter_subjects ?? [info.config.filter_subject ?? ">"]).map((s, i) => html`${i > 0 && ", "}<${Name} of=${s} />`)],
      ["Delivers to", info.config.deliver_subject && html`<${Name} of=${info.config.deliver_subject} />`],
      ["Ack policy", info.config.ack_policy],
      ...options.filter((o) => metadata[o.key] && o.key !== "weir.dead_letter").map((o) => [o.label, html`<${Name} of=${metadata[o.key]} most=${200} />`]),
      ["Dead letters", c.dead_letter && html`<${Link} to=${["letters", account, stream, name]} of=${c.dead_letter} />`],
      ["Ack wait", info.config.ack_wait && nanoseconds(info.config.ack_wait)],
      ["Max deliver", info.config.max_deliver > 0 ? count(info.config.max_deliver) : "no limit"],
      ["Created", time(info.created)],
    ]} /><//>`}</div>`;
}
