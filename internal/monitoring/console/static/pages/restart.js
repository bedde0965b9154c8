// A rolling restart: which server can restart now and why, the command, and what to wait for. The
// console restarts nothing itself.
import { html } from "../lib/html.js";
import { choose, useAddress } from "../lib/address.js";
import { Name, Panel, Problem, Tag, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Table } from "../lib/table.js";
import { count, duration, plural, time } from "../lib/text.js";
import { systemLogin } from "../data/ask.js";
import { needed, onlyCopies, servers } from "../data/servers.js";
import { restartPlan } from "../data/restart.js";

export function Restart({ session }) {
  const { chosen } = useAddress();
  const since = Number(chosen.since);
  const live = useSurvey(session, async (s) => systemLogin(s) && { servers: await servers(s), copies: await onlyCopies(s) }, [], 2000);
  const title = html`<h1><a href="#/servers">Servers</a> / Rolling restart</h1>`;
  if (!systemLogin(session)) return html`${title}<p><a href="#/login">Log in</a> as a user of the system account to see all servers.</p>`;
  if (!live.data) return html`${title}<${Waiting} live=${live} />`;
  const { servers: all, copies } = live.data;
  if (!since) {
    return html`${title}<p>This page says which server can restart now, and when to continue with the next one. You restart the servers yourself.</p>
      <div><button type="button" class="main" onClick=${() => choose({ since: Date.parse(all.list[0].varz.now) })}>Begin</button></div>`;
  }
  const plan = restartPlan(needed(all), since, session.server);
  return html`<div class="row">${title}<span class="soft">since ${time(new Date(since).toISOString())}</span>
      <span class="right"><button type="button" onClick=${() => choose({ since: undefined })}>End</button></span></div>
    <${Problem} error=${live.error} />
    <${Panel}><div class="step" role="status"><${Step} plan=${plan} copies=${copies} own=${session.server} leader=${all.meta?.leader} /></div><//>
    <${Panel}><${Table} name="Servers" rows=${[...plan.done, ...plan.left.filter((name) => !plan.done.includes(name))]} ordered whole id=${(name) => name} here=${(name) => name === plan.next} columns=${[
      { title: "Server", show: (name) => html`<${Name} of=${name} />` },
      { title: "State", beside: true, show: (name) => html`<${State} of=${name} plan=${plan} />` },
      { title: "Streams without another replica", number: true, show: (name) => live.missing.includes(name) ? "not known" : count(copies.get(name) ?? 0) },
    ]} /><//>`;
}

function State({ of, plan }) {
  if (plan.wait?.name === of) return html`<${Tag} is="warn">${plan.done.includes(of) ? "catching up" : "wait"}<//>`;
  if (plan.done.includes(of)) return html`<${Tag} is="ok">restarted<//>`;
  return of === plan.next ? html`<${Tag} is="warn">next<//>` : html`<${Tag} is="idle">later<//>`;
}

function Step({ plan: { done, left, next, wait }, copies, own, leader }) {
  if (wait) {
    return html`<h2>Wait for <${Name} of=${wait.name} /></h2><p>${wait.text}${wait.since && ` Offline for ${duration(Date.now() - wait.since)}.`}</p>
      <p class="soft">Restart no other server before. If it does not return, its log has the cause: <code>journalctl -u weir</code></p>`;
  }
  if (!next) return html`<h2>All ${count(done.length)} servers have restarted</h2><p>They are healthy and have caught up.</p>`;
  const alone = copies.get(next) ?? 0;
  return html`<h2>Restart <${Name} of=${next} /> now</h2>
    <p>All servers are online and have caught up${left.length > 1 && next !== leader && next !== own ? ". It does not lead the cluster" : ""}.
      ${alone > 0 && ` ${plural(alone, "stream has", "streams have")} no other replica and ${alone === 1 ? "is" : "are"} offline meanwhile.`}
      ${next === own && " This page comes from it: log in again afterwards."}</p>
    <p>Type on <${Name} of=${next} />:</p><pre class="command" tabindex="0">sudo systemctl restart weir</pre>`;
}
