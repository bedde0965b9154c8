// Publishing a message, and what comes back.
import { html } from "../lib/html.js";
import { publish, refusal } from "../lib/api.js";
import { Destroy } from "../lib/changes.js";
import { filterProblem } from "../lib/config.js";
import { parse } from "../lib/json.js";
import { Invalid } from "../lib/loss.js";
import { asText, decode, encode } from "../lib/payload.js";
import { count, plural, visible, visibleLines } from "../lib/text.js";
import { lossOfPublish } from "./publishlosses.js";

// notAgain are headers with which a stream would refuse a message the second time.
const notAgain = /^(Nats-Msg-Id|Nats-Expected-|Nats-Batch-)/i;

// inForm is a text as a form returns it: with a line feed at the end of each line.
const inForm = (text) => text.replace(/\r\n?/g, "\n");

// Publish is a button with a dialog. of is a message to publish again: { subject, headers, data }.
export function Publish({ session, login, of, main, subject = of?.subject, title = of ? "Publish again" : "Publish", done }) {
  const payload = of ? asText(of.data) : "";
  const run = async (typed) => {
    const same = of && (payload === undefined || typed.payload === inForm(payload));
    const data = same ? of.data : new TextEncoder().encode(typed.payload);
    const { replies } = await publish(login, { subject: subjectOf(typed), header: headersOf(typed.headers), data: encode(data) });
    const refused = replies.map(ackOf).find((ack) => ack?.error);
    if (refused) throw refusal(refused.error);
    return html`<${Replies} of=${replies} />`;
  };
  const measure = (typed) => lossOfPublish(session, login, {
    subject: subjectOf(typed), headers: headersOf(typed.headers), size: new Blob([typed.subject, typed.headers, typed.payload ?? of.data]).size,
  });
  return html`<${Destroy} ...${{ session, login, title, main, run, done }} keepsOpen seldom measure=${measure}>
    <label>Subject <input name="subject" required defaultValue=${subject} spellcheck=${false} autocapitalize="none" /></label>
    <label>Headers, one on each line <textarea name="headers" class="mono" rows="2" placeholder="Name: value" spellcheck=${false}
      defaultValue=${(of?.headers ?? []).filter(([name]) => !notAgain.test(name)).map(([name, value]) => `${name}: ${value}`).join("\n")}></textarea></label>
    ${payload === undefined ? html`<p class="soft">The payload of ${plural(of.data.length, "byte")} is not text and stays as it is.</p>`
      : html`<label>Payload <textarea name="payload" class="mono" rows="8" spellcheck=${false} defaultValue=${payload}></textarea></label>`}<//>`;
}

function subjectOf(typed) {
  const subject = typed.subject.trim(), hasWildcard = subject.split(".").some((token) => token === "*" || token === ">");
  const wrong = filterProblem(subject) || (hasWildcard && "The subject of a message cannot have the wildcards * and >.");
  if (wrong) throw new Invalid(wrong);
  return subject;
}

function headersOf(text) {
  const headers = Object.create(null);
  for (const line of text.split("\n").filter((l) => l.trim())) {
    const colon = line.indexOf(":");
    if (colon < 1 || !/^[!-~]+$/.test(line.slice(0, colon).trim())) throw new Invalid(`“${line}” is not a header. Write a name without spaces, a colon, and the value.`);
    (headers[line.slice(0, colon).trim()] ??= []).push(line.slice(colon + 1).trim());
  }
  return headers;
}

function Replies({ of }) {
  if (of.length === 0) return html`<p>Published. No reply arrived within 2 seconds.</p>`;
  return of.map((reply) => {
    const text = asText(decode(reply.data)) ?? "(binary)";
    const ack = ackOf(reply);
    return ack ? html`<p>Stored in ${visible(ack.stream)} as message ${count(ack.seq)}${ack.duplicate && ", as a duplicate"}.</p>`
      : html`<p>Reply:</p><pre tabindex="0">${visibleLines(text)}</pre>`;
  });
}

// ackOf reads the answer of a stream, which may have an error; undefined for another reply.
export function ackOf(reply) {
  try {
    const doc = parse(asText(decode(reply.data)));
    return (doc.stream && doc.seq) || doc.error?.err_code ? doc : undefined;
  } catch {
    return undefined;
  }
}
