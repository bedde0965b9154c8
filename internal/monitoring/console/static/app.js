// The frame around the pages: the menu, the header, and which page the address names.
import { html, render, useEffect, useRef, useState } from "./lib/html.js";
import { choose, to, useAddress } from "./lib/address.js";
import { leaveWithPage, login, logout, onLoggedOut, session as readSession, whoIs } from "./lib/api.js";
import { Switch } from "./lib/changes.js";
import { clock, useClock, useLiveFor } from "./lib/live.js";
import { announce, Outcome } from "./lib/outcome.js";
import { Name, Problem, Waiting } from "./lib/parts.js";
import { Missing } from "./lib/survey.js";
import { count, duration, plural, setUTC, short, visible } from "./lib/text.js";
import { nameOf, titleOfQueue } from "./data/names.js";
import { troublesByPage } from "./data/problems.js";
import { numberOfLetters, status as readStatus } from "./data/status.js";
import { Account, Accounts } from "./pages/accounts.js";
import { Backups } from "./pages/backups.js";
import { Bucket } from "./pages/bucket.js";
import { Buckets, Stores } from "./pages/buckets.js";
import { Clients } from "./pages/clients.js";
import { Consumer } from "./pages/consumer.js";
import { Consumers } from "./pages/consumers.js";
import { Events } from "./pages/events.js";
import { Find } from "./pages/find.js";
import { Job } from "./pages/job.js";
import { DeadLetters, Letters } from "./pages/letters.js";
import { Login } from "./pages/login.js";
import { Messages } from "./pages/messages.js";
import { Objects } from "./pages/objects.js";
import { Overview } from "./pages/overview.js";
import { Queue } from "./pages/queue.js";
import { Queues } from "./pages/queues.js";
import { Restart } from "./pages/restart.js";
import { Server } from "./pages/server.js";
import { Servers } from "./pages/servers.js";
import { Stream } from "./pages/stream.js";
import { Streams } from "./pages/streams.js";

// pages maps the first part of an address to a page. names are what the other parts stand for: if
// they are there, the page is that of one thing. Those that are part of another one are not in the
// menu. Some need a login. label names the thing, if the last of these parts does not.
const pages = {
  "": { title: "Overview", list: Overview },
  streams: { title: "Streams", login: true, list: Streams, one: Stream, names: ["account", "name"] },
  messages: { title: "Messages", login: true, part: "streams", one: Messages, names: ["account", "name"] },
  consumers: { title: "Consumers", login: true, list: Consumers, one: Consumer, names: ["account", "stream", "name"], label: nameOf },
  queues: { title: "Queues", login: true, list: Queues, one: Queue, names: ["account", "stream", "name"], label: titleOfQueue },
  jobs: { title: "Job", login: true, part: "queues", one: Job, names: ["account", "stream", "name", "job"] },
  letters: { title: "Dead letters", login: true, list: DeadLetters, one: Letters, names: ["account", "stream", "name"], label: nameOf },
  kv: { title: "Key-value", login: true, list: Buckets, one: Bucket, names: ["account", "name"] },
  objects: { title: "Objects", login: true, list: Stores, one: Objects, names: ["account", "name"] },
  clients: { title: "Clients", login: true, list: Clients },
  servers: { title: "Servers", list: Servers, one: Server, names: ["name"] },
  restart: { title: "Rolling restart", login: true, part: "servers", list: Restart },
  accounts: { title: "Accounts", login: true, list: Accounts, one: Account, names: ["name"] },
  backups: { title: "Backups", login: true, list: Backups },
  events: { title: "Events", login: true, list: Events },
  find: { title: "Find", login: true, part: "none", list: Find },
  login: { title: "Log in", part: "none", list: Login },
};

const NotFound = () => html`<h1>Not found</h1><p>The console has no page with this address. Go to the <a href="#/">overview</a>.</p>`;

function pageAt(at, session) {
  if (!Object.hasOwn(pages, at)) return { title: "Not found" };
  return pages[at].login && session.logins.length === 0 ? pages.login : pages[at];
}

// withoutNewLogins leaves out the logins that other tabs have made. A tab whose login has ended then
// asks for one, and does not continue as another user.
function withoutNewLogins(before, s) {
  if (!before || !s.needs_login) return s;
  return { ...s, logins: s.logins.filter((l) => before.logins.some((known) => known.login === l.login)) };
}

function App() {
  const [session, setSession] = useState();
  const [error, setError] = useState();
  // load reads the browser's session. choose(before, s) returns the part of it that this tab uses.
  const load = async (choose) => {
    try {
      let s = await readSession();
      if (!s.needs_login && s.logins.length === 0) {
        await login({});
        s = await readSession();
      }
      setSession((before) => choose(before, s));
      setError(undefined);
    } catch (e) {
      setError(e);
    }
  };
  const changed = () => load((_, s) => s);
  useEffect(() => {
    changed();
    onLoggedOut(() => load(withoutNewLogins));
    leaveWithPage();
  }, []);
  if (session) return html`<${Frame} session=${session} changed=${changed} />`;
  return html`<main id="main" tabindex="-1">${error ? html`<h1>Weir</h1><${Problem} error=${error} />` : html`<${Waiting} />`}</main>`;
}

function Frame({ session, changed }) {
  const { parts: [at, ...parts] } = useAddress();
  const path = [at, ...parts].join("/"), shown = useRef(path);
  const status = useLiveFor(session, readStatus, [], at === "" ? 5000 : 15000);
  const page = pageAt(at, session);
  const names = page.names ?? [], isOne = page.one && names.length > 0 && parts[names.length - 1];
  const about = Object.fromEntries(names.map((name, i) => [name, parts[i]]));
  const name = isOne && visible(page.label?.(about) ?? parts[names.length - 1]) + (page.part ? ` / ${page.title}` : "");
  const title = [name || page.title, session.cluster || short(session.server), "Weir"].join(" · ");
  useEffect(() => { document.title = title; }, [title]);
  useEffect(() => {
    if (shown.current === path) return;
    shown.current = path;
    scrollTo(0, 0);
    if (at !== "find") document.querySelector("main").focus();
  }, [path]);
  const Page = (isOne ? page.one : page.list) ?? NotFound;
  return html`<${Menu} session=${session} at=${pages[at]?.part ?? at} status=${status.data} changed=${changed} />
    <div><${Header} session=${session} />
    <main id="main" tabindex="-1"><${Missing} /><${Page} key=${path + whoIs(session)} session=${session} status=${status} changed=${changed} ...${about} /></main>
    <${Outcome} place=${path + whoIs(session)} /></div>`;
}

const Logo = () => html`<svg width="20" height="20" viewBox="0 0 20 20" aria-hidden="true"><path d="M1 6h6v8h12" /><path d="M1 11h2M11 18h8" /></svg>`;

function Menu({ session, at, status, changed }) {
  const [open, setOpen] = useState(false); // on a phone
  const groups = status?.problems.groups ?? [], letters = numberOfLetters(status?.letters ?? []);
  const number = status && new Set([...status.problems.servers, ...[...status.servers.list, ...status.servers.offline].map((s) => s.name),
    ...groups.filter((g) => g.kind === "server_silent").flatMap((g) => g.problems.map((p) => p.server))]).size;
  const troubles = { ...troublesByPage(groups), letters: letters > 0 && { number: letters, level: "idle" } };
  const all = groups.length > 0 && { number: groups.length, level: groups.some((g) => g.severity === "critical") ? "bad" : "warn" };
  return html`<nav class=${open ? "menu open" : "menu"} aria-label="Pages" onClick=${(e) => e.target.closest("a") && setOpen(false)}>
    <a class="skip" href="#main" onClick=${(e) => { e.preventDefault(); document.querySelector("main").focus(); }}>Skip to the page</a>
    <a class="brand" href="#/" aria-label="Weir"><${Logo} /><span>Weir</span></a>
    <div class="cluster"><${Name} of=${session.cluster || session.server} />${number > 1 && ` · ${plural(number, "server")}`}</div>
    <button type="button" class="phone" aria-expanded=${open} onClick=${() => setOpen(!open)}>Menu <${Count} of=${all} /></button>
    <ul>${Object.entries(pages).filter(([, { part }]) => !part).map(([name, { title }]) => html`
      <li key=${name}><a href=${to(name)} aria-current=${name === at ? "page" : undefined}>${title}
        <${Count} of=${troubles[name]} /></a></li>`)}
      ${session.logins.length === 0 && html`<li key="login"><a href="#/login">Log in</a></li>`}</ul>
    <div class="users">
      ${session.logins.map((l) => html`<div key=${l.login} class="login-name"><${Name} of=${l.user || "anonymous"} most=${24} /> in <${Name} of=${l.account} most=${24} />
        ${(session.needs_login || session.logins.length > 1) && html` · <button type="button" class="plain link" aria-label="Log out ${l.user}"
          onClick=${() => logout(l.login).then(changed, announce)}>Log out</button>`}</div>`)}
      ${session.logins.length > 0 && html`<a class="link" href="#/login">Log in as another user</a>`}
      <${UTC} /></div></nav>`;
}

// Count is how many things need attention, in the colour of the gravest problem. A problem of the
// whole cluster has no number.
const Count = ({ of }) => of && html`<b class="tag ${of.level}">${of.number > 0 ? count(of.number) : "!"}<span class="hidden"> ${{ bad: "critical", warn: "with warnings", idle: "waiting" }[of.level]}</span></b>`;

function UTC() {
  const [on, setOn] = useState(false);
  return html`<div>Times in <button type="button" class="plain link" onClick=${() => { setUTC(!on); setOn(!on); clock.tell(); }}>${on ? "UTC" : "your time zone"}</button></div>`;
}

const Header = ({ session }) => html`<header class="top">
  ${session.logins.length > 0 && html`<${FindBox} />`}<${Live} /><${Switch} session=${session} /></header>`;

// FindBox is a field that leads to what was typed in it, from each page. The key / goes there.
function FindBox() {
  const { parts: [at], chosen } = useAddress();
  const field = useRef();
  useEffect(() => {
    const press = (e) => {
      if (e.key !== "/" || e.target.matches("input, textarea, select")) return;
      e.preventDefault();
      field.current.focus();
    };
    addEventListener("keydown", press);
    return () => removeEventListener("keydown", press);
  }, []);
  const find = (text) => {
    if (at === "find") choose({ text });
    else location.hash = to("find", { text });
  };
  return html`<form role="search" onSubmit=${(e) => e.preventDefault()}><input ref=${field} type="search" value=${at === "find" ? chosen.text : ""} spellcheck=${false}
    placeholder="Find a queue, job, tenant, stream or client   /" aria-label="Find a queue, job, tenant, stream or client" onInput=${(e) => find(e.target.value)} /></form>`;
}

// staleTime is the age from which on the numbers are not to be relied on.
const staleTime = 20000;

function Live() {
  const live = useClock();
  const [, redraw] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => redraw((n) => n + 1), 1000);
    return () => clearInterval(timer);
  }, []);
  const age = Date.now() - live.answered;
  return html`<span class=${age > staleTime && live.answered > 0 ? "live old" : "live"}>${live.answered > 0 && html`${live.paused ? "Paused" : "Live"} · updated ${age < 2000 ? "now" : `${duration(age)} ago`}`}</span>
    <button type="button" aria-pressed=${live.paused} onClick=${() => clock.pause(!live.paused)}>Freeze page</button>`;
}

render(html`<${App} />`, document.body);
