// Streams: what they hold, whether their replicas are online, and how far their consumers are.
import { html } from "../lib/html.js";
import { useAddress } from "../lib/address.js";
import { Spark } from "../lib/graph.js";
import { Ago, Link, Name, Panel, Problem, Tag, Total, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Filter, Table, useRows } from "../lib/table.js";
import { bytes, count, plural, rate, visible } from "../lib/text.js";
import { consumers } from "../data/consumers.js";
import { partOfQueue } from "../data/names.js";
import { problemsOfConsumers, problemsOfStream } from "../data/problems.js";
import { healthOf, missingReplicas } from "../data/replicas.js";
import { streams } from "../data/streams.js";
import { newest, trends } from "../data/trends.js";
import { ProblemTag, Unknown } from "./problems.js";
import { CreateStream } from "./streamform.js";

export function StreamState({ of }) {
  const missing = missingReplicas(of), health = healthOf(of);
  if (of.loss) return html`<span title=${visible(of.loss)}><${Tag} is="bad">data lost<//></span>`;
  if (health === "offline") return html`<span title="offline, as ${missing.map((r) => visible(r.name)).join(", ")}"><${Tag} is="bad">offline<//></span>`;
  if (health === "leaderless") return html`<${Tag} is="bad">no leader<//>`;
  // A stream whose backups fail works as always.
  const problem = problemsOfStream(of.account, of.name).find((p) => p.kind !== "backups_fail");
  if (problem?.severity === "critical") return html`<${ProblemTag} of=${problem} />`;
  const [late] = problemsOfConsumers(of.account, of.name).filter((p) => p.severity === "critical");
  if (late) return html`<span title=${visible(late.title)}><${Tag} is="bad">consumer in trouble<//></span>`;
  if (health === "degraded") return html`<${Tag} is="warn">${plural(missing.length, "replica")} offline<//>`;
  if (problem) return html`<${ProblemTag} of=${problem} />`;
  return html`<${Tag} is="ok">healthy<//>`;
}

// StreamLink names a stream, and its declared queue unless the stream's name says the same.
export function StreamLink({ of: { account, name, config } }) {
  const { queue, holds, isSide } = partOfQueue(name, config) ?? {}, hasLabel = isSide || (queue && !name.endsWith(queue));
  return html`<${Link} to=${["streams", account, name]} />${hasLabel && html` <span class="soft" title="It holds the ${holds} of this queue">queue <${Name} of=${queue} most=${40} /></span>`}`;
}

// No server that runs knows what an offline stream holds.
export const isOffline = (stream) => healthOf(stream) === "offline";
export const messagesIn = (stream) => isOffline(stream) ? "?" : count(stream.state.messages);

// Size is what a stream holds, and its limit.
export const Size = ({ of }) => html`${isOffline(of) ? "?" : bytes(of.state.bytes)}${of.config?.max_bytes > 0 && ` of ${bytes(of.config.max_bytes)}`}`;

const key = (s) => JSON.stringify([s.account, s.name]);

// page is the streams of a page, each with lag: how many messages its slowest consumer has not
// processed.
async function page(session, options) {
  const found = await streams(session, options);
  const lags = new Map();
  const sums = await consumers(session, { streams: true, stream_names: found.list.map((s) => s.name), limit: 1 }).catch(() => ({ streams: [] }));
  for (const s of sums.streams) {
    const k = JSON.stringify([s.account, s.stream]);
    lags.set(k, Math.max(lags.get(k) ?? 0, Number(s.max_lag)));
  }
  return { ...found, list: found.list.map((s) => ({ ...s, lag: lags.get(key(s)) ?? 0 })) };
}

export function Streams({ session, status }) {
  const { chosen: { find: name, sort } } = useAddress();
  const limit = useRows();
  const live = useSurvey(session, (s) => page(s, { name, sort, limit }), [name, sort, limit]);
  const hour = useSurvey(session, (s) => trends(s, { points: 60 }), [], 30000);
  if (!live.data) return html`<h1>Streams</h1><${Waiting} live=${live} />`;
  const { total, list } = live.data;
  const series = (s) => hour.data?.stream(s.account, s.name);
  const accounts = session.logins.some((l) => l.system) || session.logins.length > 1;
  return html`<div class="row"><h1>Streams</h1><${Total} of=${total} missing=${live.missing} /><span class="right row"><${Filter} label="Filter by name" />
      <${CreateStream} session=${session} logins=${session.logins.filter((l) => !l.system)} /></span></div>
    <${Problem} error=${live.error} /><${Unknown} status=${status} />
    <${Panel}><${Table} name="Streams" rows=${list} total=${total} missing=${live.missing} ordered id=${key} first="name"
      empty=${name ? "Nothing matches the filter." : html`There are no streams yet. Create one with <code>nats stream add</code>.`} columns=${[
        { title: "Stream", key: "name", value: (s) => s.name, show: (s) => html`<${StreamLink} of=${s} />` },
        { title: "State", key: "health", beside: true, value: (s) => s.health, show: (s) => html`<${StreamState} of=${s} />` },
        accounts && { title: "Account", minor: true, show: (s) => html`<${Name} of=${s.account} most=${30} />` },
        { title: "Last hour", spark: true, show: (s) => html`<${Spark} of=${series(s)} />` },
        { title: "In", key: "rate", number: true, value: (s) => s.rate, show: (s) => series(s) ? rate(newest(series(s))) : "–" },
        { title: "Messages", key: "messages", number: true, value: (s) => s.state.messages, show: messagesIn },
        { title: "Size", minor: true, key: "bytes", number: true, value: (s) => s.state.bytes, show: (s) => html`<${Size} of=${s} />` },
        { title: "Newest", key: "newest", number: true, wide: true, value: (s) => s.state.last_ts, show: (s) => html`<${Ago} at=${s.state.last_ts} />` },
        { title: "Consumers", key: "consumers", number: true, wide: true, value: (s) => s.state.consumer_count },
        { title: "Waiting", number: true, show: (s) => s.lag > 0 ? count(s.lag) : "–" },
      ].filter(Boolean)} /><//>`;
}
