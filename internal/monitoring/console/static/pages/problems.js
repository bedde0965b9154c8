// Problems as the servers describe them: all of them for the overview, and those of one thing.
import { html } from "../lib/html.js";
import { to } from "../lib/address.js";
import { Panel, Tag } from "../lib/parts.js";
import { count, duration, short, time, visible, visibleLines } from "../lib/text.js";
import { declaredName } from "../data/names.js";
import { labelOf, levelOf, listOf, pageOf } from "../data/problems.js";

const said = (text) => short(visible(text), 600);

// Groups has a row for each kind of problem. Warnings below the first row are brief.
export const Groups = ({ of }) => html`<ol class="causes">${of.map((g, i) => html`<li key=${g.kind + of.slice(0, i).filter((other) => other.kind === g.kind).length} class="${levelOf(g)} ${g.severity !== "critical" && i > 0 ? "brief" : ""}">
  <${Tag} is=${levelOf(g)}>${g.severity}<//><a href=${to(...listOf(g))}><b>${said(g.title)}</b></a><${Since} of=${g} />
  <div>${g.cause && html`<p class="soft">${said(g.cause)}</p>`}
    ${g.action && html`<p class="todo">${said(g.action)}</p>`}
    ${g.count === 1 ? html`<${Detail} of=${g.problems[0]} />` : html`<${Members} of=${g} />`}</div></li>`)}</ol>`;

const Since = ({ of }) => html`<span class="soft since" title="Since ${time(of.since)}">${duration(Math.max(1000, Date.now() - Date.parse(of.since)))}</span>`;

// onlySilences is Problem.OnlySilences of the package problems.
const onlySilences = (problem) => problem.command?.startsWith("weir alarms ");

const Detail = ({ of }) => html`${onlySilences(of) && html`<p class="soft">To silence this without fixing it:</p>`}
  ${of.command && html`<pre class="command">${visible(of.command)}</pre>`}
  ${of.detail && html`<details><summary>Error</summary><pre class="command">${short(visibleLines(of.detail), 4000)}</pre></details>`}`;

// Members lists the problems of a group on request, with what the group does not say of them.
function Members({ of: g }) {
  if (g.cause && g.action && g.problems.every((p) => !p.stream && !p.detail)) return null; // the title names the servers
  const first = g.problems.slice(0, 3).map((p) => short(visible(declaredName(p.stream, p.consumer) || p.consumer || p.stream || p.server), 40)).join(", ");
  return html`<details><summary>${first}${g.count > 3 && ` and ${count(g.count - 3)} more`}</summary><ul>
    ${g.problems.map((p) => html`<li><p><a href=${to(...pageOf(p))}>${said(p.title)}</a>${!g.cause && html` <span class="soft">${said(p.cause)}</span>`}${!g.action && ` ${said(p.action)}`}</p><${Detail} of=${p} /></li>`)}
    ${g.count > g.problems.length && html`<li class="soft">and ${count(g.count - g.problems.length)} more</li>`}</ul></details>`;
}

// Problems shows the problems of the thing whose page this is.
export const Problems = ({ of, children }) => of.map((p) => html`<div key=${p.kind + p.title} class="notice ${levelOf(p)}">
  <div class="row"><b>${said(p.title)}</b><span class="right"><${Since} of=${p} /></span></div>
  <p>${said(p.cause)}</p><p>${said(p.action)} ${children}</p><${Detail} of=${p} /></div>`);

// ProblemTag is the state of something that has a problem.
export const ProblemTag = ({ of }) => html`<span title=${said(of.title)}><${Tag} is=${levelOf(of)}>${labelOf(of)}<//></span>`;

// Unknown says what the servers cannot know at present.
export const Unknown = ({ status }) => (status.data?.problems.unknown ?? []).map((text) => html`<p class="notice unknown">${said(text)}</p>`);

// Notes say what the cluster does by itself, which is no problem.
export const Notes = ({ of = [] }) => of.length > 0 && html`<div class="notes"><${Panel} title="Repairs, moves and upgrades">${of.map((text) => html`<p>${said(text)}</p>`)}<//></div>`;
