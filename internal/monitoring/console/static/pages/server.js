// One server: its load in the last hour, its links, and whether it can be restarted.
import { html } from "../lib/html.js";
import { byteTicks, Chart, growth, Range } from "../lib/graph.js";
import { Facts, Link, Name, Nothing, Panel, Problem, Tabs, Tag, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Table } from "../lib/table.js";
import { to, useChoice } from "../lib/address.js";
import { bytes, count, duration, percent, rate, time, visible } from "../lib/text.js";
import { systemLogin } from "../data/ask.js";
import { problemsOfServer } from "../data/problems.js";
import { clientsOf, histories, links, needed, servers } from "../data/servers.js";
import { Problems } from "./problems.js";
import { ServerState } from "./servers.js";

export function Server({ session, name }) {
  const live = useSurvey(session, servers, []);
  const [tab] = useChoice("tab", "load");
  if (!live.data) return html`<h1><${Name} of=${name} /></h1><${Waiting} live=${live} />`;
  const server = live.data.list.find((s) => s.name === name);
  if (!server) {
    const missing = live.data.offline.find((s) => s.name === name);
    return html`<div class="row"><h1><${Name} of=${name} /></h1>${missing && html`<${ServerState} of=${missing} />`}</div><${Problems} of=${problemsOfServer(name)} />
      ${!missing && (systemLogin(session) ? html`<p>No server of this name is known.</p>` : html`<p><a href="#/login">Log in</a> as a user of the system account to see other servers.</p>`)}`;
  }
  const { varz, health } = server;
  return html`<div class="row"><h1><${Name} of=${name} /></h1><${ServerState} of=${server} />
      <span class="soft">Weir ${varz.weir_version} · running for ${duration(Date.parse(varz.now) - Date.parse(varz.start))}</span></div>
    <${Problem} error=${live.error} />
    <${Problems} of=${problemsOfServer(name)} />
    ${health?.error && problemsOfServer(name).length === 0 && html`<p class="problem">${visible(health.error)}</p>`}
    <${Tabs} here=${tab} of=${[
      { name: "load", title: "Load", href: to("servers", name) },
      { name: "links", title: "Links", href: to("servers", name, { tab: "links" }) },
      { name: "details", title: "Details", href: to("servers", name, { tab: "details" }) },
    ]} />
    ${tab === "links" ? html`<${Links} session=${session} server=${server} />`
      : tab === "details" ? html`<${Details} session=${session} server=${server} all=${live.data} />` : html`<${Load} session=${session} server=${server} />`}`;
}

// mayRestart says whether a server can be restarted without harm.
function mayRestart({ list, offline }, server) {
  if (offline.length > 0) return html`<${Tag} is="bad">no: <${Name} of=${offline[0].name} /> ${offline[0].since ? "is offline" : "does not answer"}<//>`;
  const ill = list.find((s) => s !== server && s.health?.status !== "ok");
  if (ill) return html`<${Tag} is="bad">no: <${Name} of=${ill.name} /> is not healthy<//>`;
  if (list.length === 1) return html`<${Tag} is="warn">its clients must wait: there is no other server<//>`;
  return html`<${Tag} is="ok">yes<//>`;
}

function Details({ session, server: { varz }, all }) {
  const js = varz.jetstream ?? {};
  return html`<div class="two">
    <${Panel} title="Server"><${Facts} of=${[
      ["Can restart now", systemLogin(session) && mayRestart(needed(all), all.list.find((s) => s.varz === varz))],
      ["Started", time(varz.start)],
      ["Cluster", varz.cluster?.name && html`<${Name} of=${varz.cluster.name} />`],
      ["Version", `Weir ${varz.weir_version}, protocol of nats-server ${varz.version}`],
      ["Client address", `${varz.host}:${varz.port}`],
      ["CPU", `${percent(varz.cpu)} of one of ${varz.cores} cores`],
      ["Memory", bytes(varz.mem)],
    ]} /><//>
    <${Panel} title="Clients and streams"><${Facts} of=${[
      ["Clients", `${count(clientsOf(varz))}, ${count(varz.total_connections)} since the start`],
      ["Subscriptions", count(varz.subscriptions)],
      ["Slow consumers", count(varz.slow_consumers)],
      ["Disk", js.stats?.disk && `${bytes(js.stats.disk.free)} of ${bytes(js.stats.disk.size)} free`],
      ["File storage", js.stats && `${bytes(js.stats.storage)} of ${bytes(js.config.max_storage)}`],
      ["Memory storage", js.stats && `${bytes(js.stats.memory)} of ${bytes(js.config.max_memory)}`],
      ["Store directory", js.config?.store_dir && html`<${Name} of=${js.config.store_dir} />`],
    ]} /><//></div>`;
}

function Load({ session, server }) {
  const live = useSurvey(session, histories, [server.id], 10000);
  if (!live.data) return html`<${Waiting} live=${live} />`;
  const series = live.data.find((h) => h.id === server.id)?.series;
  if (!series) return html`<${Nothing} missing=${[server.name]} />`;
  const chart = (title, list, show, { note, ticks } = {}) => html`<${Panel} title=${title} note=${note}><${Chart} title=${title} series=${list} show=${show} ticks=${ticks} /><//>`;
  return html`<div class="two">
    ${chart("CPU", [{ of: series("cpu") }], percent, { note: html`<${Range} />` })}
    ${chart("Memory", [{ of: series("mem") }], bytes, { ticks: byteTicks })}
    ${chart("Messages per second", [{ name: "in", of: growth(series("in_client_msgs")) }, { name: "out", of: growth(series("out_client_msgs")) }], rate)}
    ${chart("Bytes per second", [{ name: "in", of: growth(series("in_client_bytes")) }, { name: "out", of: growth(series("out_client_bytes")) }], (n) => `${bytes(n)}/s`, { ticks: byteTicks })}
    ${chart("Clients", [{ of: series("connections") }], count)}
    ${chart("File storage", [{ of: series("storage") }], bytes, { ticks: byteTicks })}</div>`;
}

function Links({ session, server }) {
  const live = useSurvey(session, (s) => links(s, server), [server.id]);
  if (!live.data) return html`<${Waiting} live=${live} />`;
  return html`<${Panel} title="Links to other servers"><${Table} name="Links" rows=${live.data} id=${(r) => r.id} missing=${live.missing} first="server" columns=${[
    { title: "Server", value: (r) => r.name, show: (r) => html`<${Link} to=${["servers", r.name]} />` },
    { title: "Connections", number: true, value: (r) => r.connections },
    { title: "Round trip", number: true, value: (r) => r.roundTrip, show: (r) => duration(r.roundTrip) },
    { title: "Waiting to be sent", number: true, value: (r) => r.pending, show: (r) => bytes(r.pending) },
    { title: "Sent", number: true, value: (r) => r.sent, show: (r) => bytes(r.sent) },
    { title: "Received", number: true, value: (r) => r.received, show: (r) => bytes(r.received) },
  ]} /><//>`;
}
