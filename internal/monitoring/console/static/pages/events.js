// Events of the last hour, and as they happen: clients, servers, streams and consumers.
import { html, useEffect, useMemo, useState } from "../lib/html.js";
import { useChoice } from "../lib/address.js";
import { eventsAddress } from "../lib/api.js";
import { parse } from "../lib/json.js";
import { Nothing, Panel, Tag, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Filter } from "../lib/table.js";
import { clockTime, count, time } from "../lib/text.js";
import { EventLog, events, happened } from "../data/events.js";
import { Sentence } from "./sentences.js";

// The page is drawn every drawTime at most, with so many rows unless more are asked for.
const drawTime = 1000;
const firstRows = 100;

export function Events({ session }) {
  const log = useMemo(() => new EventLog(), [session]);
  const [list, setList] = useState([]);
  const [rows, setRows] = useState(firstRows);
  const [find] = useChoice("find");
  const [paused, setPaused] = useState(false);
  const [state, setState] = useState("connecting");
  const hour = useSurvey(session, events, [], 15000);
  useEffect(() => {
    if (!hour.data || paused) return;
    for (const e of hour.data) log.add(e);
    setList(log.rows());
  }, [hour.data, paused]);
  useEffect(() => {
    if (paused) return undefined;
    const source = new EventSource(eventsAddress(session.logins)), timer = setInterval(() => setList(log.rows()), drawTime);
    source.onopen = () => setState("open");
    source.onerror = () => setState("lost");
    source.onmessage = ({ data }) => {
      const { subject, event, account } = parse(data);
      log.add(happened(subject, { account, ...event }, Date.now()));
    };
    return () => {
      source.close();
      clearInterval(timer);
    };
  }, [session, paused]);
  const found = list.filter((e) => e.text.includes(find.toLowerCase()));
  return html`<div class="row"><h1>Events</h1>
      <span class="soft">Last hour · ${paused ? "paused" : state === "lost" ? "reconnecting to the server" : "live"}</span>
      <span class="right row"><${Filter} label="Filter by any name" /><button type="button" aria-pressed=${paused} onClick=${() => setPaused(!paused)}>Pause events</button></span></div>
    ${found.length === 0 ? html`<${Panel}>${hour.data ? html`<${Nothing} missing=${hour.missing}>${find ? "Nothing matches the filter." : "Nothing happened in the last hour."}<//>` : html`<${Waiting} live=${hour} />`}<//>`
      : html`<${Panel}><ol class="events">${found.slice(0, rows).map((e) => html`<${Row} key=${e.row} of=${e} />`)}</ol>
        ${found.length > rows && html`<div class="row"><button type="button" onClick=${() => setRows(rows + firstRows)}>Show older events</button></div>`}<//>`}`;
}

const Row = ({ of: e }) => html`<li><span class="soft" title=${time(new Date(e.at).toISOString())}>${clockTime(e.at, true)}</span>
  <span><${Sentence} of=${e} />${e.times > 1 && html` <${Tag} is="idle">${count(e.times)} like this since ${clockTime(e.first, true)}<//>`}</span></li>`;
