// Overview: what needs attention and what to do about it, then the load of the last hour.
import { html } from "../lib/html.js";
import { to } from "../lib/address.js";
import { growth, Range, Spark, total, useRange } from "../lib/graph.js";
import { Ago, Card, Name, Panel, Problem, Waiting } from "../lib/parts.js";
import { useMissing, useSurvey } from "../lib/survey.js";
import { bytes, count, decimal, duration, plural } from "../lib/text.js";
import { systemLogin } from "../data/ask.js";
import { declaredName } from "../data/names.js";
import { clientsOf, histories } from "../data/servers.js";
import { numberOfLetters } from "../data/status.js";
import { sum as sumOf } from "../data/trends.js";
import { BusiestStreams, busyStreams } from "./busiest.js";
import { Groups, Notes, Unknown } from "./problems.js";
import { ServerTable } from "./servers.js";

export function Overview({ session, status }) {
  const busy = useSurvey(session, (s) => session.logins.length > 0 ? busyStreams(s) : undefined, [], 15000);
  useMissing(status.data?.missing);
  if (!status.data) return html`<h1>Overview</h1><${Waiting} live=${status} />`;
  const { servers, problems, letters } = status.data;
  return html`
    <${Problem} error=${status.error} />
    <${Verdict} of=${problems} streams=${busy.missing.length === 0 && busy.data} missing=${status.data.missing} />
    <${Unknown} status=${status} /><${Notes} of=${problems.notes} />
    ${letters.length > 0 && html`<${DeadLetters} of=${letters} />`}
    ${session.notice && session.logins.length === 0 && html`<p>${session.notice}</p>`}
    ${session.needs_login && session.logins.length === 0 && html`<p><a href="#/login">Log in</a> to see streams and consumers, and as a user of the system account to see all servers.</p>`}
    <${Cards} session=${session} status=${status.data} busy=${busy} />
    ${busy.data?.list.length > 0 && html`<${BusiestStreams} of=${busy.data} all=${busy.missing.length === 0 && busy.data.total} />`}
    <${Panel} title=${systemLogin(session) ? "Servers" : "This server"}><${ServerTable} session=${session} servers=${servers} plain /><//>`;
}

function Verdict({ of: { groups, servers, unknown = [] }, streams, missing }) {
  if (groups.length === 0 && unknown.length + missing.length > 0) return html`<div class="verdict"><h1>No problem is known</h1></div>`;
  if (groups.length === 0) {
    return html`<div class="verdict"><h1>${servers.length === 1 ? "The server is healthy" : `All ${servers.length} servers are healthy`}</h1>
      <p class="soft">Nothing needs attention${streams ? ` in ${plural(streams.total, "stream")} with ${plural(streams.messages, "message")}` : ""}.</p></div>`;
  }
  const critical = groups.filter((g) => g.severity === "critical").length, warnings = groups.length - critical;
  return html`<div class="row"><h1>${groups.length === 1 ? "1 thing needs" : `${groups.length} things need`} attention</h1>
      <span class="soft">${[critical > 0 && plural(critical, "critical problem"), warnings > 0 && plural(warnings, "warning")].filter(Boolean).join(" and ")}</span></div>
    <div class="panel verdict"><${Groups} of=${groups} /></div>`;
}

// DeadLetters are no problem of the servers: they are stored, and wait for a person.
function DeadLetters({ of }) {
  const [{ account, stream, name }] = of, oldest = of.map((c) => c.letters.oldest).filter(Boolean).sort()[0], number = plural(numberOfLetters(of), "dead letter");
  return html`<p class="letters">${of.length === 1 ? html`<a href=${to("letters", account, stream, name)}>${number} of ${declaredName(stream, name)
    ? html`queue <${Name} of=${declaredName(stream)} />` : html`consumer <${Name} of=${name} /> on <${Name} of=${stream} />`}</a>`
    : html`<a href="#/letters">${number} of ${plural(of.length, of.every((c) => declaredName(c.stream, c.name)) ? "queue" : "consumer")}</a>`}<span class="soft">${oldest && html` · the oldest was given up <${Ago} at=${oldest} />`}</span></p>`;
}

const sum = (servers, of) => servers.reduce((n, s) => n + Number(of(s.varz) ?? 0), 0);

// Cards have the numbers of all servers together, as far as the user sees them.
function Cards({ session, status, busy }) {
  const live = useSurvey(session, histories, [], 10000);
  const { list, offline } = status.servers, slowest = busy.data?.trends.slowest ?? [];
  const series = (name) => live.data && total(live.data.map((h) => h.series(name)));
  const speed = (title, name) => {
    const of = live.data && total(live.data.map((h) => growth(h.series(name)))), now = of?.at(-1)?.value;
    return html`<${Load} title=${title} value=${now === undefined ? undefined : decimal(now)} isPart=${live.missing.length > 0} note="per second" of=${of} />`;
  };
  const room = sum(list, (v) => v.jetstream?.config?.max_storage), isPart = offline.length > 0;
  return html`<div class="row"><h2>Load</h2>
      ${!systemLogin(session) && session.cluster && html`<span class="soft">of <${Name} of=${session.server} /> only</span>`}<span class="right"><${Range} /></span></div>
    <${Problem} error=${live.error} />
    <div class="cards load">${speed("Messages in", "in_client_msgs")}${speed("Messages out", "out_client_msgs")}
    ${slowest.length > 0 && html`<${Load} title="Waiting messages" value=${count(busy.data.unprocessed.number)} note=${!systemLogin(session) && session.cluster && "on all servers"}
      isPart=${busy.missing.length > 0 || busy.data.unprocessed.isPart} of=${sumOf(slowest.map((t) => t.series))} />`}
    <${Load} title="Clients" value=${count(sum(list, clientsOf))} isPart=${isPart} of=${series("connections")} />
    <${Load} title="Storage" value=${bytes(sum(list, (v) => v.jetstream?.stats?.storage))} isPart=${isPart} note=${room > 0 && !isPart && `of ${bytes(room)}`} of=${series("storage")} /></div>`;
}

// Load is a card with a graph, which is undefined while it loads. isPart means that servers are
// missing from the value.
function Load({ title, value, note, isPart, of }) {
  const shown = useRange()(of ?? []);
  return html`<${Card} title=${title} value=${value} note=${[isPart && value && "or more", note].filter(Boolean).join(" ")}>
    ${shown.length > 1 ? html`<${Spark} of=${shown} width=${180} height=${34} /><div class="times"><span>${duration(shown.at(-1).at - shown[0].at)} ago</span><span>now</span></div>`
      : html`<p class="soft awaited">${of ? "No graph yet" : "Loading…"}</p>`}<//>`;
}
