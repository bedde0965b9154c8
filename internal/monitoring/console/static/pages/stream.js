// One stream: its state and, in tabs, its consumers, subjects, replicas and configuration.
import { html } from "../lib/html.js";
import { to, useChoice } from "../lib/address.js";
import { Change } from "../lib/changes.js";
import { Range, Trend } from "../lib/graph.js";
import { useLive } from "../lib/live.js";
import { Ago, Facts, Link, More, Name, Panel, Problem, Tabs, Tag, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Filter, Table } from "../lib/table.js";
import { bytes, count, duration, nanoseconds, plural, rate, short, time, visible } from "../lib/text.js";
import { loginOf } from "../data/ask.js";
import { partOfQueue, streamOfQueue, workers } from "../data/names.js";
import { levelOfOffline, problemsOfStream } from "../data/problems.js";
import { listedStream, stream, subjects } from "../data/streams.js";
import { newest, trends } from "../data/trends.js";
import { CreateConsumer } from "./consumerform.js";
import { ConsumerList } from "./consumers.js";
import { Schedules } from "./schedules.js";
import { Problems, Unknown } from "./problems.js";
import { Publish } from "./publish.js";
import { DeleteStream, EditStream, inUsersWords, PurgeStream } from "./streamform.js";
import { isOffline, Size, StreamState } from "./streams.js";

export function Stream({ session, status, account, name }) {
  const live = useSurvey(session, (s) => stream(s, account, name), [account, name]);
  const [tab] = useChoice("tab", "consumers");
  // The servers list a stream even if it has no leader to answer for it, and with its backups.
  const listed = useSurvey(session, (s) => listedStream(s, account, name), [account, name], 15000).data;
  const stopped = listed && ["leaderless", "offline"].includes(listed.health), shown = stopped && (live.error || !live.data) ? listed : live.data;
  if (!shown) return html`<h1><${Name} of=${name} /></h1><${Waiting} live=${live} />`;
  const { config, state, cluster } = shown;
  const login = loginOf(session, account);
  const replicas = cluster ? (cluster.leader ? 1 : 0) + (cluster.replicas?.length ?? 0) : 1;
  const known = (n) => isOffline(shown) ? "?" : count(n), part = partOfQueue(name, config);
  const tabs = [
    { name: "consumers", title: `Consumers ${known(state.consumer_count)}`, href: to("streams", account, name) },
    { name: "messages", title: `Messages ${known(state.messages)}`, href: to("messages", account, name) },
    login && config.allow_msg_schedules && { name: "schedules", title: "Schedules", href: to("streams", account, name, { tab: "schedules" }) },
    login && { name: "subjects", title: `Subjects ${known(state.num_subjects ?? 0)}`, href: to("streams", account, name, { tab: "subjects" }) },
    { name: "replicas", title: `Replicas ${replicas}`, href: to("streams", account, name, { tab: "replicas" }) },
    { name: "configuration", title: "Configuration", href: to("streams", account, name, { tab: "configuration" }) },
  ].filter(Boolean);
  return html`<div class="row"><h1><${Name} of=${name} /></h1>${live.error && !stopped ? html`<${Tag} is="idle">not known<//>` : html`<${StreamState} of=${shown} />`}
      <span class="soft"><${Summary} config=${config} replicas=${replicas} cluster=${cluster} /></span>
      <span class="right row"><${Actions} ...${{ session, login, name, config, cluster }} done=${live.again} /></span></div>
    ${part && html`<p>This stream holds the ${part.holds} of the queue <${Link} to=${["queues", account, part.isSide ? streamOfQueue(part.queue) : name, workers]} of=${part.queue} />.</p>`}
    ${config.description && html`<p class="soft"><${Name} of=${config.description} most=${1000} /></p>`}
    <${Problem} error=${!stopped && live.error} /><${Problems} of=${problemsOfStream(account, name)} />
    ${stopped && html`<${Unknown} status=${status} />`}
    <${Backup} of=${listed?.backup} />
    ${!isOffline(shown) && html`<${LastHour} session=${session} stream=${shown} />`}
    <${Tabs} of=${tabs} here=${tab} />
    ${{ subjects: () => html`<${Subjects} session=${session} account=${account} name=${name} />`, replicas: () => html`<${Replicas} of=${cluster} />`,
      schedules: () => login && html`<${Schedules} ...${{ session, login, account, config }} />`,
      configuration: () => html`<${Configuration} of=${shown} />` }[tab]?.()
      ?? html`<${ConsumerList} session=${session} account=${account} stream=${name} create=${html`<${CreateConsumer} session=${session} login=${login} stream=${name} />`} />`}`;
}

// Backup says how old the newest backup is.
const Backup = ({ of }) => of && html`<p class="soft">${of.time ? html`Newest backup: <${Ago} at=${of.time} />` : of.error ? "No backup is known" : "No backup yet"}${
  of.unsaved_since ? html`, newer changes since <${Ago} at=${of.unsaved_since} />` : ", nothing has changed since"}</p>`;

// LastHour has the graphs of the stream and of the consumers that lag most, with what it holds.
function LastHour({ session, stream: { account, name, config, state } }) {
  const live = useSurvey(session, (s) => trends(s, { acc: account, stream: name }), [account, name], 10000);
  const stored = live.data?.stream(account, name), slowest = (live.data?.slowest ?? []).slice(0, 3);
  const size = state.messages > 0 ? Number(state.bytes) / Number(state.messages) : 0;
  return html`<div class="two">
    <${Panel} title="Messages per second" note=${html`<${Range} />`}>
      <${Trend} live=${live} title="Messages per second" series=${[{ of: stored }]} show=${rate}>${state.messages > 0 ? html`The newest message was stored <${Ago} at=${state.last_ts} />.` : "No messages."}<//>
      <${Facts} of=${[
        ["Stored", html`${config.max_msgs > 0 ? `${count(state.messages)} of ${count(config.max_msgs)} messages` : plural(state.messages, "message")}, <${Size} of=${{ state, config }} />`],
        ["Full in", fullIn(config, state, newest(stored), size)],
        ["Oldest", state.messages > 0 && html`<${Ago} at=${state.first_ts} />`],
      ]} /><//>
    <${Panel} title="Waiting messages">
      <${Trend} live=${live} title="Waiting messages" series=${slowest.map((t) => ({ name: visible(short(t.name, 24)), of: t.series }))}>${
        state.consumer_count > 0 ? "The servers have measured no backlog." : "No consumers."}<//><//></div>`;
}

// fullIn is when the stream reaches its limit at a rate; undefined for one that deletes by age.
function fullIn(config, state, speed, size) {
  if (!(speed > 0) || config.max_age > 0) return undefined;
  const times = [[config.max_msgs, state.messages, speed], [config.max_bytes, state.bytes, speed * size]]
    .filter(([most, used]) => most > 0 && used < most).map(([most, used, growth]) => (Number(most) - Number(used)) / growth);
  return times.length > 0 ? `${duration(Math.min(...times) * 1000)} at this rate` : undefined;
}

function Summary({ config, replicas, cluster }) {
  const from = config.subjects ?? [], origins = (config.mirror ? [config.mirror] : config.sources ?? []).map((s) => s.name);
  return html`${origins.length > 0 && html`${config.mirror ? "mirror of" : "copies from"} <${Name} of=${origins.join(", ")} most=${60} /> · `}${from.length > 0 && html`<${Name} of=${from.slice(0, 3).join(", ")} most=${60} />${from.length > 3 && ` and ${from.length - 3} more`} · `}${
    plural(replicas, "replica")} ${config.storage === "memory" ? "in memory" : "on disk"}${cluster?.leader && html` · leader <${Name} of=${cluster.leader} />`}`;
}

// Actions has the rare and the destructive buttons behind another one.
function Actions({ session, login, name, config, cluster, done }) {
  if (!login || !session.actions) return null;
  return html`<${Publish} session=${session} login=${login} subject=${(config.subjects ?? []).find((s) => !/[*>]/.test(s))} done=${done} />
    <${EditStream} ...${{ session, login, name, config, done }} />
    <${More}>
      ${cluster?.replicas?.length > 0 && html`<${Change} session=${session} login=${login} title="Transfer leadership" what="of ${name}" done=${done}
        question="Another replica becomes the leader. Publishers wait for a moment at most." outcome="The stream has a new leader."
        request=${() => ({ subject: `$JS.API.STREAM.LEADER.STEPDOWN.${name}` })} />`}
      <${PurgeStream} ...${{ session, login, name, config, done }} />
      <${DeleteStream} session=${session} login=${login} stream=${name} ...${inUsersWords(name, config)} /><//>`;
}

function Subjects({ session, account, name }) {
  const live = useLive(() => subjects(session, account, name), [session, account, name], 15000);
  if (!live.data) return html`<${Waiting} live=${live} />`;
  return html`<div class="row"><${Filter} label="Filter by subject" /></div>
    <${Panel}><${Table} name="Subjects" rows=${live.data} id=${(s) => s.subject} text=${(s) => s.subject} first="-messages" columns=${[
      { title: "Subject", value: (s) => s.subject, show: (s) => html`<a class="mono" href=${to("messages", account, name, { subject: s.subject })}><${Name} of=${s.subject} /></a>` },
      { title: "Messages", beside: true, number: true, value: (s) => s.messages },
    ]} /><//>`;
}

function Replicas({ of }) {
  if (!of) return html`<${Panel}><p>The server is not part of a cluster, so the stream has one replica.</p><//>`;
  const rows = [...(of.leader ? [{ name: of.leader, leads: true }] : []), ...(of.replicas ?? [])];
  return html`<${Panel}><${Table} name="Replicas" rows=${rows} first="state" id=${(r) => r.name} columns=${[
    { title: "Server", value: (r) => r.name, show: (r) => html`<${Link} to=${["servers", r.name]} />` },
    { title: "State", beside: true, value: (r) => r.leads ? 0 : r.offline ? 2 : 1, show: (r) => html`<${ReplicaState} of=${r} />` },
    { title: "Behind", number: true, value: (r) => r.lag ?? 0, show: (r) => r.lag ? plural(r.lag, "change") : "–" },
  ]} /><//>`;
}

const ReplicaState = ({ of }) => of.leads ? html`<${Tag} is="ok">leader<//>`
  : of.offline ? html`<${Tag} is=${levelOfOffline(of.name)}>offline for ${nanoseconds(of.active)}<//>`
    : of.error ? html`<${Tag} is="warn">stopped: ${visible(of.error)}<//>`
      : of.current ? html`<${Tag} is="ok">current<//>` : html`<${Tag} is="warn">catching up<//>`;

const names = (list) => list.map((s, i) => html`${i > 0 && ", "}<${Name} of=${s} />`);

const Configuration = ({ of: { config, created } }) => html`<div class="two"><${Panel} title="Configuration"><${Facts} of=${[
  ["Subjects", config.subjects && names(config.subjects)],
  ["Mirror of", config.mirror && html`<${Name} of=${config.mirror.name} />`],
  ["Sources", config.sources && names(config.sources.map((s) => s.name))],
  ["Retention", config.retention],
  ["Storage", config.storage],
  ["Replicas", count(config.num_replicas)],
  ["Max messages", config.max_msgs > 0 ? count(config.max_msgs) : "no limit"],
  ["Max size", config.max_bytes > 0 ? bytes(config.max_bytes) : "no limit"],
  ["Max age", config.max_age > 0 ? nanoseconds(config.max_age) : "no limit"],
  ["When full", config.discard === "new" ? "refuses new messages" : "deletes the oldest messages"],
  ["Created", time(created)],
]} /><//>
<${Panel} title="As JSON"><pre tabindex="0">${visibleJSON(config)}</pre><//></div>`;

const visibleJSON = (doc) => JSON.stringify(doc, (_k, v) => typeof v === "bigint" ? v.toString() : typeof v === "string" ? visible(v) : v, 2);
