// What repairs a consumer, and who has its unacknowledged messages.
import { html, useState } from "../lib/html.js";
import { to } from "../lib/address.js";
import { act, messages, publish } from "../lib/api.js";
import { Change, Destroy } from "../lib/changes.js";
import { positive } from "../lib/config.js";
import { Invalid } from "../lib/loss.js";
import { Ago, Link, Name, Panel } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Table } from "../lib/table.js";
import { count, fieldTime, fieldZone, readFieldTime } from "../lib/text.js";
import { endless, isPaused, untilWhen } from "../data/consumerstate.js";
import { holders } from "../data/holders.js";
import { nameOf, nounOf } from "../data/names.js";
import { presentStream } from "../data/present.js";
import { EditConsumer } from "./consumerform.js";
import { lossOfDelete, lossOfReset, lossOfSkip } from "./consumerlosses.js";
import { ChangeAll } from "./jobchanges.js";

const subjectOf = (verb, of) => `$JS.API.CONSUMER.${verb}.${of.stream}.${of.name}`;

// named begins a sentence about a consumer.
const named = (of) => `The ${nounOf(of)} ${nameOf(of)}`;

// Holders lists the clients with unacknowledged messages, and lets the oldest one be skipped.
export function Holders({ session, login, of, done }) {
  const live = useSurvey(session, (s) => holders(s, of), [of.account, of.stream, of.name]);
  if (!live.data?.length) return null;
  return html`<${Panel} title="Deliveries by client"><${Table} name="Deliveries by client" rows=${live.data} ordered id=${(h) => `${h.server} ${h.cid}`} columns=${[
    { title: "Client", show: (h) => html`<${Client} of=${h} />` },
    { title: "Server", beside: true, show: (h) => h.server ? html`<${Link} to=${["servers", h.server]} />` : "–" },
    { title: "Messages", number: true, show: (h) => count(h.messages) },
    { title: "Oldest", number: true, show: (h) => html`<a class="link" href=${to("messages", of.account, of.stream, { seq: h.oldest_seq })}>${count(h.oldest_seq)}</a>` },
    { title: "Delivered", number: true, show: (h) => html`<${Ago} at=${h.oldest_delivered} />` },
    { title: "Change", beside: true, show: (h) => html`<${Skip} key=${String(h.oldest_seq)} ...${{ session, login, of, done }} seq=${h.oldest_seq} />` },
  ]} /><//>`;
}

function Client({ of: { client, cid } }) {
  if (client) return html`<${Name} of=${client.name || client.authorized_user || "no name"} /> <span class="soft"><${Name} of=${client.port ? `${client.ip}:${client.port}` : client.ip} /></span>`;
  return html`<span class="soft">${cid ? `disconnected (connection ${count(cid)})` : "unknown: delivered by push, or before the consumer moved"}</span>`;
}

function Skip({ session, login, of, seq, done }) {
  const run = async () => {
    const { replies } = await publish(login, { subject: `$JS.ACK.${of.stream}.${of.name}.1.${seq}.1.0.0`, data: btoa("+TERM") });
    if (replies.length === 0) throw new Error("It is not known whether the message was skipped, because the consumer has not answered.");
    if (replies[0].size > 0) throw new Error("It is not known whether the message was skipped, because the answer is not that of a consumer.");
    // The consumer also confirms if an ack has come first.
    return `Message ${count(seq)} was skipped, unless its client had just finished it.`;
  };
  return html`<${Destroy} ...${{ session, login, done, run }} title="Skip" what="message ${count(seq)}" measure=${() => lossOfSkip({ session, login, of }, seq)} />`;
}

// Repair has the buttons of a consumer's page.
export function Repair({ session, login, of, info, done }) {
  const common = { session, login, done };
  const groups = info?.config.priority_policy === "pinned_client" ? info.config.priority_groups ?? [] : [];
  return html`<${Reset} ...${common} of=${of} /><${Pause} ...${common} of=${of} />
    ${of.jobs?.retries?.waiting > 0 && html`<${ChangeAll} ...${common} queue=${of} state="retrying" filter=${{}} />`}
    ${groups.map((group) => html`<${Change} key=${group} ...${common} title="Unpin" what="group ${group}" question="The next client that asks becomes the pinned one."
      outcome="The group ${group} has no pinned client." request=${() => ({ subject: subjectOf("UNPIN", of), body: { group } })} />`)}
    <${EditConsumer} ...${common} of=${of} />
    <${Destroy} ...${common} title="Delete" what=${nounOf(of) === "queue" ? `the consumer of ${nameOf(of)}` : of.name} typed=${nameOf(of)} measure=${() => lossOfDelete({ session, login, of })}
      outcome="The consumer was deleted." request=${() => ({ subject: subjectOf("DELETE", of) })} done=${() => { location.hash = to("streams", of.account, of.stream); }} />`;
}

// Pause is the button that pauses or resumes a consumer.
export function Pause({ session, login, of, done }) {
  const [ends, setEnds] = useState("never"), common = { session, login, done, what: nameOf(of) };
  const set = (paused, until) => act(login, subjectOf("PAUSE", of), paused ? { pause_until: until ?? endless } : {});
  const resume = () => set(false).then(() => `${named(of)} was resumed.`);
  const pause = async (typed) => {
    const end = typed.until && readFieldTime(typed.until);
    if (typed.until && !(end > Date.now() && end < Date.parse(endless))) throw new Invalid(`Enter a time in the future, in ${fieldZone()}.`);
    const until = end && new Date(end).toISOString();
    await set(true, until);
    return `${named(of)} is paused ${untilWhen(until ?? endless)}.`;
  };
  if (isPaused(of)) return html`<${Change} key="resume" ...${common} title="Resume" question="It delivers messages again." run=${resume} />`;
  return html`<${Change} key="pause" ...${common} title="Pause" question="It delivers nothing meanwhile. The stream keeps taking messages, and its limits still apply." run=${pause}>
    <label>Until <select name="ends" value=${ends} onChange=${(e) => setEnds(e.target.value)}><option value="never">I resume it</option><option value="time">a time</option></select></label>
    ${ends === "time" && html`<${TimeField} name="until" from=${3600000} />`}<//>`;
}

// TimeField begins with the time that is so many milliseconds from now.
function TimeField({ name, from }) {
  const [initial] = useState(() => fieldTime(Date.now() + from));
  return html`<label>Time, in ${fieldZone()} <input name=${name} type="datetime-local" step="1" required defaultValue=${initial} /></label>`;
}

// Reset lets a consumer deliver from a message or a time on.
function Reset({ session, login, of, done }) {
  const [begin, setBegin] = useState("sequence");
  // A consumer that is reset past the end passes by the messages that are published until then.
  const withinStream = async (seq) => {
    const next = BigInt((await presentStream(session, login, of.stream)).state.last_seq) + 1n;
    if (seq > next) throw new Invalid(`Enter at most ${count(next)}, the sequence of the stream's next message. A higher one would skip messages that are not published yet.`);
    return seq;
  };
  const start = async ({ seq, time }) => {
    if (time === undefined) return withinStream(positive(seq));
    if (!time) throw new Invalid("Enter a time.");
    const { messages: [first] } = await messages(login, { stream: of.stream, since: new Date(readFieldTime(time)).toISOString(), first: 1, last: 2n ** 63n, limit: 1 });
    if (!first) throw new Invalid("The stream has no message since then.");
    return first.seq;
  };
  return html`<${Destroy} session=${session} login=${login} title="Reset" what=${nameOf(of)} typed=${nameOf(of)} seldom done=${done} question="It continues from there, backward or forward."
    measure=${async (typed) => lossOfReset({ session, login, of }, await start(typed))} outcome=${(answer) => `${named(of)} continues at message ${count(answer.reset_seq)}.`}
    request=${async (typed) => ({ subject: subjectOf("RESET", of), body: { seq: await start(typed) } })}>
    <label>From <select name="begin" value=${begin} onChange=${(e) => setBegin(e.target.value)}><option value="sequence">a sequence</option><option value="time">a time</option></select></label>
    ${begin === "sequence" ? html`<label key="seq">Sequence <input name="seq" type="number" min="1" required defaultValue="1" /></label>` : html`<${TimeField} name="time" from=${-3600000} />`}<//>`;
}
