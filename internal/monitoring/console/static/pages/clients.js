// Clients: who is connected, which of them are slow or publish most, and why others were disconnected.
import { html } from "../lib/html.js";
import { useChoice } from "../lib/address.js";
import { Change } from "../lib/changes.js";
import { Ago, Link, Name, Panel, Problem, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Filter, Table } from "../lib/table.js";
import { bytes, count, rate } from "../lib/text.js";
import { systemLogin } from "../data/ask.js";
import { clients, withRates } from "../data/clients.js";

const common = [
  { title: "Client", show: (c) => c.name ? html`<${Name} of=${c.name} />` : html`<span class="soft">no name</span>` },
  { title: "User", show: (c) => html`${c.authorized_user && html`<${Name} of=${c.authorized_user} most=${20} /> in `}<${Name} of=${c.account ?? ""} most=${20} />` },
  { title: "Address", show: (c) => html`<${Name} of=${c.ip} />${c.port > 0 && html`<span class="minor">:${c.port}</span>`}` },
  { title: "Server", minor: true, show: (c) => html`<${Link} to=${["servers", c.server]} />` },
  { title: "Library", wide: true, show: (c) => html`<${Name} of=${`${c.lang ?? ""} ${c.version ?? ""}`} most=${24} />` },
];

const connected = [...common,
  { title: "Waiting", key: "pending", number: true, value: (c) => c.pending_bytes, show: (c) => bytes(c.pending_bytes) },
  { title: "Publish rate", minor: true, key: "rate", number: true, value: (c) => c.rate, show: (c) => rate(c.rate) || html`<span class="soft">measuring</span>` },
  { title: "Published", minor: true, key: "msgs_from", number: true, value: (c) => c.in_msgs },
  { title: "Received", minor: true, key: "msgs_to", number: true, value: (c) => c.out_msgs },
  { title: "Last active", minor: true, key: "idle", number: true, value: (c) => c.last_activity, show: (c) => html`<${Ago} at=${c.last_activity} />` },
];

const closed = [...common,
  { title: "Reason", show: (c) => html`<${Name} of=${c.reason ?? ""} />` },
  { title: "Disconnected", beside: true, number: true, show: (c) => html`<${Ago} at=${c.stop} />` },
];

const disconnect = (session, again) => ({ title: "Change", beside: true, show: (c) => html`<${Change} session=${session} login=${systemLogin(session)} title="Disconnect"
  what=${c.name || `connection ${c.cid}`} question=${html`This closes the connection from <${Name} of=${c.ip} /> to <${Name} of=${c.server} />. Most clients reconnect at once.`} outcome="The client was disconnected."
  done=${again} request=${() => ({ subject: `$SYS.REQ.SERVER.${c.serverID}.KICK`, body: { cid: c.cid } })} />` });

export function Clients({ session }) {
  const [show, setShow] = useChoice("show", "connected");
  const [sort] = useChoice("sort", "pending");
  const [account] = useChoice("account");
  const gone = show === "disconnected";
  const live = useSurvey(session, async (s) => ({ gone, ...await clients(s, gone, gone ? "stop" : sort, account) }), [gone, sort, account]);
  const title = html`<div class="row"><h1>Clients${account && html` of <${Link} to=${["accounts", account]} />`}</h1>
    <select aria-label="Which clients" value=${show} onChange=${(e) => setShow(e.target.value)}><option value="connected">Connected</option><option value="disconnected">Disconnected</option></select>
    ${live.data?.total > live.data?.list.length && html`<span class="soft">the first ${count(live.data.list.length)} of ${count(live.data.total)}</span>`}
    <span class="right row"><${Filter} label="Filter by name, user or address" /></span></div>`;
  if (!live.data) return html`${title}<${Waiting} live=${live} />`;
  const rows = withRates(live.data.list, live.before?.list);
  if (sort === "rate" && !live.data.gone) rows.sort((a, b) => (b.rate ?? 0) - (a.rate ?? 0));
  const actions = session.actions && systemLogin(session) ? [disconnect(session, live.again)] : [];
  return html`${title}<${Problem} error=${live.error} />
    <${Panel}><${Table} key=${live.data.gone} name="Clients" rows=${rows} missing=${live.missing} ordered first="pending" columns=${live.data.gone ? closed : [...connected, ...actions]}
      id=${(c) => `${c.server} ${c.cid}`} text=${(c) => [c.name, c.authorized_user, c.account, c.ip, c.lang].join(" ")} /><//>`;
}
