// Dead letters: which consumers store what they give up, and the letters of one, to send back or
// to discard.
import { html, useEffect, useState } from "../lib/html.js";
import { choose, to, useChoice } from "../lib/address.js";
import { ask, lacksField } from "../lib/api.js";
import { useLive } from "../lib/live.js";
import { Ago, Link, Name, Panel, Problem, Tag, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Filter, Table, useRows } from "../lib/table.js";
import { count, plural, visible } from "../lib/text.js";
import { loginOf } from "../data/ask.js";
import { firstLetters, letters, storeOf } from "../data/letters.js";
import { declaredName, nameOf, namesIn, pageOfConsumer, subjectsOfTenant } from "../data/names.js";
import { numberOfLetters, recountLetters } from "../data/status.js";
import { Attempts } from "./attempts.js";
import { ConsumerLink, ConsumerState } from "./consumers.js";
import { ChangeMatches, ChangeSelected } from "./letterchanges.js";
import { preview } from "./message.js";

export function DeadLetters({ session }) {
  const [name] = useChoice("find");
  const limit = useRows();
  const live = useSurvey(session, (s) => letters(s, { name, limit }), [name, limit], 15000);
  if (!live.data) return html`<h1>Dead letters</h1><${Waiting} live=${live} />`;
  return html`<div class="row"><h1>Dead letters</h1><span class="right"><${Filter} label="Filter by name" /></span></div>
    <${Problem} error=${live.error} />
    <${Panel}><${Table} name="Consumers with dead letters" rows=${live.data.list} total=${live.data.total} missing=${live.missing} ordered first="name" id=${(c) => JSON.stringify([c.account, c.stream, c.name])}
      empty=${name ? "Nothing matches the filter." : html`No consumer stores what it gives up. Set <code>weir.dead_letter</code> in its metadata.`} columns=${[
        { title: "Consumer", show: (c) => html`<${ConsumerLink} of=${c} page=${["letters", c.account, c.stream, c.name]} />` },
        { title: "Stream", show: (c) => html`<${Link} to=${["streams", c.account, c.stream]} />` },
        { title: "State", beside: true, show: (c) => html`<${ConsumerState} of=${c} />` },
        { title: "Letters", number: true, show: (c) => c.letters ? count(c.letters.number) : "–" },
        { title: "Oldest", number: true, show: (c) => c.letters?.oldest ? html`<${Ago} at=${c.letters.oldest} />` : "–" },
        { title: "Letters go to", bare: true, show: (c) => html`<span class="mono"><${Name} of=${c.dead_letter} /></span>` },
      ]} /><//>`;
}

export function Letters({ session, status, account, stream, name }) {
  const login = loginOf(session, account);
  const live = useLive(() => login && findLetters(session, login, stream, name), [session, account, stream, name], 60000);
  const title = html`<h1><a href="#/letters">Dead letters</a> / <${Link} to=${pageOfConsumer({ account, stream, name })} of=${nameOf({ stream, name })} /></h1>`;
  if (!login) return html`${title}<p><a href="#/login">Log in</a> as a user of the account <${Name} of=${account} /> to see its dead letters.</p>`;
  if (!live.data) return html`${title}<${Waiting} live=${live} />`;
  return html`<${List} ...${{ session, status, login, title, account, stream, name }} ...${live.data} />`;
}

// findLetters returns the subject of a consumer's letters and the stream that has them.
async function findLetters(session, login, stream, name) {
  const info = await ask(login, `$JS.API.CONSUMER.INFO.${stream}.${name}`);
  const subject = info.config.metadata?.["weir.dead_letter"];
  if (!subject) throw new Error("This consumer does not store what it gives up. Set weir.dead_letter in its metadata.");
  const store = await storeOf(login, subject);
  if (!store) throw new Error(`No stream takes ${visible(subject)}: the dead letters wait until there is one.`);
  return { subject, store, waiting: info.dead_letters };
}

const ages = [["", "Any time"], ["1", "Last hour"], ["24", "Last day"], ["168", "Last week"]];

// Filters are those of weir letters. The servers apply them. A declared queue's subjects are escaped,
// so its letters go by their tenants.
const Filters = ({ hours, isDeclared }) => html`<div class="row"><${Filter} label="Filter by reason" name="reason" />
  ${isDeclared ? html`<${Filter} label="Filter by tenant" name="tenant" />` : html`<${Filter} label="Filter by subject, with * or >" name="subject" />`}
  <select aria-label="Given up" value=${hours} onChange=${(e) => choose({ hours: e.target.value, page: undefined })}>${ages.map(([value, text]) => html`<option value=${value}>${text}</option>`)}</select></div>`;

const subjectColumn = { title: "Subject", bare: true, wraps: true, show: (m) => html`<span class="mono"><${Name} of=${m.subject} most=${200} /></span>` };

const nameColumns = [["Tenant", "tenant"], ["Kind", "kind"], ["Key or id", "key"]].map(([title, key]) => ({ title, show: (m) => html`<${Name} of=${namesIn(m.subject)[key] ?? "–"} most=${40} />` }));

function List({ session, status, login, title, account, stream, name, subject, store, waiting }) {
  const [reason] = useChoice("reason"), [typed] = useChoice("subject"), [tenant] = useChoice("tenant"), [hours] = useChoice("hours"), [group] = useChoice("group");
  const isDeclared = Boolean(declaredName(stream, name));
  const original = isDeclared ? tenant && subjectsOfTenant(stream, tenant) : typed;
  const [selected, setSelected] = useState(new Set()), [opened, setOpened] = useState(), [times, setTimes] = useState(1);
  const isFiltered = Boolean(reason || group || original || hours);
  const request = () => ({ filter: subject, letters: { stream, consumer: name, reason, group: group || undefined, subject: original.trim().replace(/\.$/, ".>"),
    ...hours && { since: new Date(Date.now() - hours * 3600e3).toISOString() } } });
  const found = useLive(() => firstLetters(login, store, request(), times), [session, store, stream, name, reason, group, original, hours, times], 60000);
  const list = found.data?.list ?? [], chosen = list.filter((m) => selected.has(m.seq));
  // An empty list does not stay empty while the menu counts new letters.
  useEffect(() => {
    if (found.data?.done && list.length === 0) found.again();
  }, [status.data && numberOfLetters(status.data.letters)]);
  // An older server can only search for a part of the reason; compat(0.10.0).
  useEffect(() => {
    if (lacksField(found.error, "group")) choose({ reason: group, group: undefined });
  }, [found.error]);
  const select = (letters, on) => setSelected(new Set(on ? [...selected, ...letters.map((m) => m.seq)] : [...selected].filter((seq) => !letters.some((m) => m.seq === seq))));
  const done = () => {
    setSelected(new Set());
    found.again();
    recountLetters();
    status.again();
  };
  const change = { session, login, done, store, consumer: { account, stream, name } };
  return html`<div class="row">${title}<span class="soft">in <${Link} to=${["streams", account, store]} /></span>
      <span class="right row"><${ChangeMatches} ...${change} request=${request} isFiltered=${isFiltered} /></span></div>
    <${Filters} hours=${hours} isDeclared=${isDeclared} />
    <${Problem} error=${found.error} />
    ${waiting?.error && html`<${Problem} error=${{ message: `${plural(waiting.waiting, "dead letter is", "dead letters are")} not stored yet: ${waiting.error}` }} />`}
    ${(list.length > 0 || group) && html`<${Reasons} of=${list} here=${group} whole=${found.data?.done} />`}
    <${Panel}>${session.actions && html`<div class="row selection" hidden=${list.length === 0}><label><input type="checkbox" checked=${list.length > 0 && chosen.length === list.length}
        onChange=${(e) => select(list, e.target.checked)} /> ${chosen.length > 0 ? `${count(chosen.length)} of ${count(list.length)} selected` : `Select all ${count(list.length)}`}</label>
      <span class="right row"><${ChangeSelected} ...${change} request=${request} chosen=${chosen} /></span></div>`}
    <${Table} name="Dead letters" rows=${list} ordered id=${(m) => String(m.seq)} empty=${!found.data ? "Searching…" : !found.data.done ? "There are none so far." : isFiltered ? `Nothing matches the filters.${isDeclared && tenant ? " Enter a tenant's whole name." : ""}` : "There are none."} columns=${[
      { title: "Letter", show: (m) => html`${session.actions && html`<input type="checkbox" aria-label="Select letter ${String(m.seq)}" checked=${selected.has(m.seq)}
          onChange=${(e) => select([m], e.target.checked)} /> `}<a href=${to("messages", account, store, { seq: String(m.seq) })}>Letter ${String(m.seq)}</a>` },
      { title: "Job", number: true, minor: true, show: (m) => String(m.stream_seq) },
      ...isDeclared ? nameColumns : [subjectColumn],
      { title: "Reason", bare: !isDeclared, show: (m) => html`<${Name} of=${m.reason} most=${60} />` },
      { title: "Deliveries", number: true, show: (m) => count(m.deliveries) },
      { title: "Attempts", number: true, show: (m) => m.attempts ? html`<button type="button" class="plain" onClick=${() => setOpened(m)}>Show ${m.attempts.length}</button>` : "–" },
      { title: "Sent back", minor: true, number: true, show: (m) => m.returns ? plural(m.returns, "time") : "–" },
      { title: "Given up", number: true, show: (m) => html`<${Ago} at=${m.time} />` },
      { title: "Payload", bare: true, wide: true, fill: true, show: (m) => html`<span class="mono soft">${preview({ data: m.preview, size: m.size })}</span>` },
    ]} />
    ${found.data?.done === false && html`<div class="row"><button type="button" onClick=${() => setTimes(times + 1)}>Read newer dead letters</button></div>`}<//>
    ${opened && html`<${Attempts} seq=${String(opened.stream_seq)} attempts=${opened.attempts} close=${() => setOpened(undefined)} />`}`;
}

// mostReasons bounds the buttons for reasons, which may differ in each letter.
const mostReasons = 8;

// Reasons has a button for each of the commonest reasons, which shows only its letters.
function Reasons({ of, here, whole }) {
  const groups = [...Map.groupBy(of, (m) => m.group)].sort(([, a], [, b]) => b.length - a.length).slice(0, mostReasons);
  const button = (reason, text, n) => html`<button key=${reason} type="button" aria-pressed=${here === reason} onClick=${() => choose({ group: reason, page: undefined })}><span class="reason">${text}</span> ${n > 0 && html`<${Tag} is="idle">${count(n)}<//>`}</button>`;
  return html`<div class="row reasons" role="group" aria-label="Reasons">${button("", whole || here ? "All reasons" : "The oldest", here ? 0 : of.length)}
    ${groups.filter(([reason]) => reason).map(([reason, list]) => button(reason, html`<${Name} of=${reason} most=${40} />`, list.length))}</div>`;
}
