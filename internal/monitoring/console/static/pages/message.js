// The panel that shows one message.
import { html } from "../lib/html.js";
import { ask, codes, payloadAddress } from "../lib/api.js";
import { Destroy } from "../lib/changes.js";
import { Download } from "../lib/download.js";
import { useLive } from "../lib/live.js";
import { Ago, Facts, Name } from "../lib/parts.js";
import { asText, decode, headersOf, hex, inLines, unescaped } from "../lib/payload.js";
import { bytes, count, time, visible, visibleLines } from "../lib/text.js";
import { getJob } from "../data/jobs.js";
import { declaredName, workers } from "../data/names.js";
import { queuesOf } from "../data/queues.js";
import { strandsParents } from "./flowlosses.js";
import { JobLink, JobState } from "./job.js";
import { Publish } from "./publish.js";

// jobOf asks for the job that a message is, or is the dead letter of: { queue, job }.
async function jobOf(login, stream, seq, header) {
  const isLetter = "Weir-Dead-Letter" in header;
  const name = isLetter ? header["Weir-Dead-Consumer"] : declaredName(stream) ? workers : (await queuesOf(login, stream))[0]?.name;
  const queue = { account: login.account, stream: isLetter ? header["Weir-Dead-Stream"] : stream, name };
  return { queue, job: name && await getJob(login, queue, { seq: isLetter ? BigInt(header["Weir-Dead-Sequence"]) : seq }) };
}

function JobOfMessage({ login, stream, seq, header }) {
  const live = useLive(() => jobOf(login, stream, seq, header), [login.login]);
  if (!live.data || live.error) return html`<span class="soft">${live.error ? `not known. ${visible(live.error.message)}` : "Loading…"}</span>`;
  const { queue, job } = live.data;
  if (!job) return html`<span class="soft">its queue does not list it</span>`;
  return job.repeat ? html`the repeat <${Name} of=${job.repeat.name} />` : html`<${JobLink} queue=${queue} of=${job} /> <${JobState} of=${job.state} />`;
}

// DeleteMessage is the button for one message. noun is what the page calls it.
export function DeleteMessage({ session, login, stream, seq, title = "Delete", noun = "message", done }) {
  const measure = async () => {
    const { message } = await ask(login, `$JS.API.STREAM.MSG.GET.${stream}`, { seq }, { fresh: true }).catch((error) => {
      if (error.code === codes.noMessage) return {};
      throw error;
    });
    if (!message) return { isVoid: true, text: `The ${noun} has left the stream already.` };
    const isChild = Boolean(message.hdrs) && headersOf(message.hdrs).some(([name]) => name === "Weir-Job-Parent");
    return { amount: 1, text: [
      `This deletes 1 ${noun} of ${stream} for good: ${message.subject}, ${bytes(decode(message.data).length)}, stored ${time(message.time)}.`,
      isChild && strandsParents,
    ] };
  };
  return html`<${Destroy} ...${{ session, login, title, measure, done }} what="${noun} ${count(seq)}" outcome="The ${noun} ${count(seq)} of ${stream} was deleted."
    request=${() => ({ subject: `$JS.API.STREAM.MSG.DELETE.${stream}`, body: { seq } })} />`;
}

export function Message({ of, session, login, stream, done }) {
  const data = decode(of.data);
  const headers = of.hdrs ? headersOf(of.hdrs) : [], header = Object.fromEntries(unescaped(headers));
  // A copy of a job or a letter would have the same id, and a letter's copy would never run.
  const isJob = Boolean(declaredName(stream)) || "Weir-Dead-Letter" in header || "Weir-Job-Id" in header;
  return html`<section class="panel message" aria-label="Message ${count(of.seq)}">
    <div class="row"><h2>${count(of.seq)}</h2><span class="soft mono"><${Name} of=${of.subject} /></span>
      <span class="right row">${of.size === data.length && !isJob && html`<${Publish} session=${session} login=${login} of=${{ subject: of.subject, headers, data }} />`}
      <${DeleteMessage} ...${{ session, login, stream, done }} seq=${of.seq} /></span></div>
    <${Facts} of=${[
      ["Job", isJob && html`<${JobOfMessage} ...${{ login, stream, header }} seq=${of.seq} />`],
      ["Received", html`${time(of.time)} (<${Ago} at=${of.time} />)`],
      ["Size", html`${bytes(of.size)}${of.size > 0 && html` · <${Download} href=${payloadAddress(login, stream, of.seq)}>Download<//>`}`],
      ...unescaped(headers).map(([name, value]) => [html`<${Name} of=${name} />`, html`<span class="mono"><${Name} of=${value} most=${1000} /></span>`]),
    ]} />
    ${of.size > 0 && html`<${Payload} data=${data} cut=${of.size > data.length} />`}
    ${of.size > data.length && html`<p class="soft">These are the first ${bytes(data.length)}.</p>`}</section>`;
}

// Payload shows JSON in lines, text as it is, and anything else as bytes.
export function Payload({ data, cut }) {
  const text = asText(data, cut);
  return html`<pre class="payload" tabindex="0" aria-label="Payload">${text === undefined ? hex(data.slice(0, 1024)) : visibleLines(inLines(text))}</pre>`;
}

// preview is the beginning of a payload in one line.
export function preview({ data, size }) {
  const begin = decode(data?.slice(0, 240)); // an empty payload is null
  const text = asText(begin, size > begin.length);
  return text === undefined ? "(binary)" : visible(text.replace(/\s+/g, " ")).slice(0, 160);
}
