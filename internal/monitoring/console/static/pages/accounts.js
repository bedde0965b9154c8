// Accounts: what each one uses on all servers together, and the page of one.
import { html } from "../lib/html.js";
import { to } from "../lib/address.js";
import { Card, Facts, Link, Name, Nothing, Panel, Problem, Tag, Total, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Table, useRows } from "../lib/table.js";
import { bytes, count, rate } from "../lib/text.js";
import { accounts } from "../data/accounts.js";
import { problemsOfAccount } from "../data/problems.js";
import { streams } from "../data/streams.js";
import { Problems, ProblemTag } from "./problems.js";
import { messagesIn, Size, StreamState } from "./streams.js";

const ofLimit = (most, show) => most >= 0 ? `of ${show(most)}` : "";
const usage = (used, most, show) => used === undefined ? "–" : `${show(used)} ${ofLimit(most, show)}`;

// ownProblems lists the problems that the limits of an account cause, one of each kind.
const ownProblems = (name) => [...Map.groupBy(problemsOfAccount(name).filter((p) => p.kind === "account_full" || !p.stream), (p) => p.kind).values()].map(([first]) => first);

function AccountState({ of: a, missing }) {
  const [problem] = ownProblems(a.name);
  if (problem) return html`<${ProblemTag} of=${problem} />`;
  const isNear = [[a.connections, a.limits.max_connections], [a.storage, a.maxStorage], [a.memory, a.maxMemory]].some(([used, most]) => most > 0 && used >= 0.9 * Number(most));
  if (isNear) return html`<${Tag} is="warn">near a limit<//>`;
  return missing.length > 0 ? html`<${Tag} is="idle">not known<//>` : html`<${Tag} is="ok">within limits<//>`;
}

// speeds returns a function that says how fast a count of an account has grown since the last
// answer.
function speeds(live) {
  const before = new Map((live.before ?? []).map((a) => [a.name, a]));
  return (a, key) => before.has(a.name) ? Math.max(0, a[key] - before.get(a.name)[key]) * 1000 / (live.at - live.beforeAt) : undefined;
}

export function Accounts({ session }) {
  const live = useSurvey(session, accounts, []);
  if (!live.data) return html`<h1>Accounts</h1><${Waiting} live=${live} />`;
  const speed = speeds(live);
  return html`<h1>Accounts</h1>
    <${Problem} error=${live.error} />
    <${Panel}><${Table} name="Accounts" rows=${live.data} missing=${live.missing} id=${(a) => a.name} first="account" columns=${[
      { title: "Account", value: (a) => a.name, show: (a) => html`<${Link} to=${["accounts", a.name]} />` },
      { title: "State", beside: true, show: (a) => html`<${AccountState} of=${a} missing=${live.missing} />` },
      { title: "Connections", number: true, value: (a) => a.connections, show: (a) => usage(a.connections, a.limits.max_connections, count) },
      { title: "Subscriptions", number: true, wide: true, value: (a) => a.subscriptions },
      { title: "Messages in", number: true, value: (a) => speed(a, "received") ?? 0, show: (a) => rate(speed(a, "received")) || "–" },
      { title: "Messages out", number: true, minor: true, value: (a) => speed(a, "sent") ?? 0, show: (a) => rate(speed(a, "sent")) || "–" },
      { title: "File storage", number: true, value: (a) => a.storage, show: (a) => usage(a.storage, a.maxStorage, bytes) },
      { title: "Memory storage", number: true, minor: true, value: (a) => a.memory, show: (a) => usage(a.memory, a.maxMemory, bytes) },
    ]} /><//>`;
}

export function Account({ session, name }) {
  const live = useSurvey(session, (s) => accounts(s, name), [name]);
  const title = html`<h1><a href="#/accounts">Accounts</a> / <${Name} of=${name} /></h1>`;
  if (!live.data) return html`${title}<${Waiting} live=${live} />`;
  const [a] = live.data;
  if (!a) return html`${title}<${Nothing} missing=${live.missing}>There is no such account, or you are not logged in to it.<//>`;
  const speed = (key) => rate(speeds(live)(a, key)) || undefined;
  return html`<div class="row">${title}<${AccountState} of=${a} missing=${live.missing} /></div>
    <${Problem} error=${live.error} /><${Problems} of=${ownProblems(name)} />
    <div class="cards"><${Card} title="Connections" value=${count(a.connections)} note=${ofLimit(a.limits.max_connections, count)} />
      <${Card} title="Messages in" value=${speed("received")} note=${!live.before && "measuring"} />
      <${Card} title="Messages out" value=${speed("sent")} note=${!live.before && "measuring"} />
      ${a.storage !== undefined && html`<${Card} title="File storage" value=${bytes(a.storage)} note=${ofLimit(a.maxStorage, bytes)} />
        <${Card} title="Memory storage" value=${bytes(a.memory)} note=${ofLimit(a.maxMemory, bytes)} />`}</div>
    <div class="two"><${Limits} of=${a} />
      <${Panel} title="Connections by server" note=${html`<a href=${to("clients", { account: name })}>Show the clients</a>`}>
        <${Table} name="Connections by server" rows=${a.servers} ordered whole id=${(s) => s.server} columns=${[
          { title: "Server", show: (s) => html`<${Link} to=${["servers", s.server]} />` },
          { title: "Clients", number: true, value: (s) => s.clients },
          { title: "Console logins", number: true, value: (s) => s.console_conns ?? 0 },
          { title: "Subscriptions", number: true, value: (s) => s.num_subscriptions },
        ]} /><//></div>
    ${a.limits.jetstream && html`<${Streams} session=${session} account=${name} />`}`;
}

function Limits({ of: { limits, leaves } }) {
  const limit = (n, show = count) => n === undefined ? "not known" : n < 0 ? "no limit" : show(n);
  const ofTier = ([tier, of]) => [
    ["File storage", limit(of.max_storage, bytes)], ["Memory storage", limit(of.max_memory, bytes)],
    ["Streams", limit(of.max_streams || -1)], ["Consumers of a stream", limit(of.max_consumers || -1)],
  ].map(([what, value]) => [tier ? `${what}, ${tier}` : what, value]);
  return html`<${Panel} title="Limits of the account"><${Facts} of=${[
    ["Connections", limit(limits.max_connections)],
    ["Leaf nodes", `${limit(limits.max_leafnodes)}${leaves > 0 ? `, ${count(leaves)} connected` : ""}`],
    ["Subscriptions of a client", limit(limits.max_subscriptions)],
    ["Size of a message", limits.max_payload < 0 ? "the limit of the server" : limit(limits.max_payload, bytes)],
    ...limits.jetstream ? Object.entries(limits.jetstream).flatMap(ofTier) : [["JetStream", "off"]],
  ]} /><//>`;
}

function Streams({ session, account }) {
  const limit = useRows();
  const live = useSurvey(session, (s) => streams(s, { acc: account, sort: "bytes", limit }), [account, limit], 15000);
  return html`<${Panel} title="Streams, the largest first" note=${live.data && html`<${Total} of=${live.data.total} missing=${live.missing} />`}>
    ${!live.data ? html`<${Waiting} live=${live} />` : html`<${Table} name="Streams" rows=${live.data.list} total=${live.data.total} missing=${live.missing} ordered id=${(s) => s.name} columns=${[
      { title: "Stream", show: (s) => html`<${Link} to=${["streams", account, s.name]} />` },
      { title: "State", beside: true, show: (s) => html`<${StreamState} of=${s} />` },
      { title: "Messages", number: true, show: messagesIn },
      { title: "Consumers", number: true, value: (s) => s.state.consumer_count },
      { title: "Size", number: true, show: (s) => html`<${Size} of=${s} />` },
    ]} />`}<//>`;
}
