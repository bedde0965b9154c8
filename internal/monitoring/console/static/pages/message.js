// The panel that shows one message.
import { html } from "../lib/html.js";
import { payloadAddress } from "../lib/api.js";
import { Change } from "../lib/changes.js";
import { Ago, Facts, Name } from "../lib/parts.js";
import { asText, decode, headersOf, hex, inLines, unescaped } from "../lib/payload.js";
import { bytes, count, time, visible, visibleLines } from "../lib/text.js";
import { Publish } from "./publish.js";

export function Message({ of, session, login, stream, done }) {
  const data = decode(of.data);
  const headers = of.hdrs ? headersOf(of.hdrs) : [];
  return html`<section class="panel message" aria-label="Message ${count(of.seq)}">
    <div class="row"><h2>${count(of.seq)}</h2><span class="soft mono"><${Name} of=${of.subject} /></span>
      <span class="right row">${of.size === data.length && html`<${Publish} session=${session} login=${login} of=${{ subject: of.subject, headers, data }} />`}
      <${Change} session=${session} login=${login} title="Delete" question="This deletes message ${count(of.seq)}." done=${done}
        request=${() => ({ subject: `$JS.API.STREAM.MSG.DELETE.${stream}`, body: { seq: of.seq } })} /></span></div>
    <${Facts} of=${[
      ["Received", html`${time(of.time)} (<${Ago} at=${of.time} />)`],
      ["Size", html`${bytes(of.size)}${of.size > 0 && html` · <a href=${payloadAddress(login, stream, of.seq)} download>Download</a>`}`],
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
