// The busiest streams, for the overview.
import { html } from "../lib/html.js";
import { Spark } from "../lib/graph.js";
import { Link, Panel } from "../lib/parts.js";
import { Table } from "../lib/table.js";
import { count, rate } from "../lib/text.js";
import { consumers } from "../data/consumers.js";
import { nameOf, pageOfConsumer } from "../data/names.js";
import { streams } from "../data/streams.js";
import { newest, trends } from "../data/trends.js";
import { Size, StreamLink, StreamState } from "./streams.js";

const mostLagging = 50, mostShown = 5;

// busyStreams is { trends, total, messages, list }: the list has the busiest of all streams.
export async function busyStreams(session) {
  const [all, { list, total, messages }, lagging] = await Promise.all([
    trends(session, { points: 60 }), streams(session, { sort: "rate", limit: mostShown }), consumers(session, { sort: "lag", limit: mostLagging })]);
  const backlogs = lagging.list.map((c) => Number(c.num_pending)).filter((n) => n > 0);
  const unprocessed = { number: backlogs.reduce((sum, n) => sum + n, 0), isPart: backlogs.length === mostLagging };
  return { trends: all, total, messages, unprocessed, list: list.filter((s) => s.rate > 0) };
}

export function BusiestStreams({ of: { trends: all, list }, all: number }) {
  const series = (s) => all.stream(s.account, s.name);
  const slowest = (s) => all.slowest.find((t) => t.account === s.account && t.stream === s.name && newest(t.series) >= 0.5);
  return html`<${Panel} title="Busiest streams" note=${html`<a href="#/streams">All ${number > 1 && count(number)} streams</a>`}>
    <${Table} name="Busiest streams" rows=${list} ordered id=${(s) => JSON.stringify([s.account, s.name])} columns=${[
      { title: "Stream", show: (s) => html`<${StreamLink} of=${s} />` },
      { title: "State", beside: true, show: (s) => html`<${StreamState} of=${s} />` },
      { title: "Last hour", spark: true, show: (s) => html`<${Spark} of=${series(s)} />` },
      { title: "In", number: true, show: (s) => rate(newest(series(s))) },
      { title: "Size", number: true, show: (s) => html`<${Size} of=${s} />` },
      { title: "Slowest consumer", number: true, show: (s) => slowest(s) ? html`<${Link} to=${pageOfConsumer(slowest(s))} of=${nameOf(slowest(s))} />: ${count(newest(slowest(s).series))}` : "–" },
    ]} /><//>`;
}
