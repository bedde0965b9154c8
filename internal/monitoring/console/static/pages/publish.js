// Publishing a message, and what comes back.
import { html } from "../lib/html.js";
import { ask, publish, refusal } from "../lib/api.js";
import { Destroy } from "../lib/changes.js";
import { filterProblem } from "../lib/config.js";
import { parse } from "../lib/json.js";
import { Invalid } from "../lib/loss.js";
import { asText, decode, encode } from "../lib/payload.js";
import { count, plural, visible, visibleLines } from "../lib/text.js";
import { presentStream } from "../data/present.js";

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
  return html`<${Destroy} ...${{ session, login, title, main, run, done }} keepsOpen seldom measure=${(typed) => lossOfPublish(session, login, typed, of?.data.length ?? 0)}>
    <label>Subject <input name="subject" required defaultValue=${subject} spellcheck=${false} autocapitalize="none" /></label>
    <label>Headers, one on each line <textarea name="headers" class="mono" rows="2" placeholder="Name: value" spellcheck=${false}
      defaultValue=${(of?.headers ?? []).filter(([name]) => !notAgain.test(name)).map(([name, value]) => `${name}: ${value}`).join("\n")}></textarea></label>
    ${payload === undefined ? html`<p class="soft">The payload of ${plural(of.data.length, "byte")} is not text and stays as it is.</p>`
      : html`<label>Payload <textarea name="payload" class="mono" rows="8" spellcheck=${false} defaultValue=${payload}></textarea></label>`}<//>`;
}

// mostOverhead is more than a stream stores with a message beside its subject, headers and payload.
const mostOverhead = 64;

// lossOfPublish measures what a stream deletes for a new message: for its headers, and to keep its
// limits. size is that of a payload which the form does not show.
async function lossOfPublish(session, login, typed, size) {
  const subject = subjectOf(typed), headers = Object.entries(headersOf(typed.headers));
  const header = (wanted) => headers.find(([name]) => name.toLowerCase() === wanted)?.[1][0];
  const [stream] = (await ask(login, "$JS.API.STREAM.NAMES", { subject })).streams ?? [];
  if (!stream) return undefined;
  const { config, state } = await presentStream(session, login, stream, { subjects_filter: subject });
  const onSubject = Number(Object.values(state.subjects ?? {})[0] ?? 0), rollup = header("nats-rollup")?.toLowerCase();
  const isSchedule = header("nats-schedule") && config.allow_msg_schedules;
  const endsSchedule = header("nats-schedule-next")?.toLowerCase() === "purge" && header("nats-scheduler");
  const hasSubjectLimit = config.max_msgs_per_subject > 0 && !config.discard_new_per_subject;
  const deletes = (amount, text) => amount > 0 && { amount, text: text(plural(amount, "message")) };
  let replaced;
  if (rollup === "all") replaced = deletes(Number(state.messages), (n) => `With Nats-Rollup, this deletes ${n} of ${stream}, if that stream allows rollups.`);
  else if (config.subject_transform && (rollup || isSchedule || hasSubjectLimit)) replaced = { amount: 1, text: `${stream} changes the subject, so it is not known which of its messages this replaces.` };
  else if (rollup) replaced = deletes(onSubject, (n) => `With Nats-Rollup, this deletes ${n} of ${stream}, if that stream allows rollups.`);
  else if (isSchedule) replaced = deletes(onSubject, (n) => `A schedule replaces its subject, so this deletes ${n} of ${stream}.`);
  else if (hasSubjectLimit && onSubject >= config.max_msgs_per_subject) replaced = { amount: 1, text: `This replaces the ${onSubject === 1 ? "only" : "oldest"} message on ${subject} for good, because ${stream} keeps ${plural(config.max_msgs_per_subject, "message")} of each subject.` };
  const needed = new Blob([subject, typed.headers, typed.payload ?? ""]).size + (typed.payload === undefined ? size : 0) + mostOverhead;
  const hasNoPlace = config.max_msgs > 0 && state.messages >= config.max_msgs && (!replaced || config.subject_transform);
  const hasNoRoom = config.max_bytes > 0 && Number(state.bytes) + needed > config.max_bytes;
  const losses = [
    replaced,
    endsSchedule && { amount: 1, text: `This deletes the schedule on ${endsSchedule}, if there is one.` },
    (hasNoPlace || hasNoRoom) && config.discard === "old" && state.messages > 0 && { amount: 1, text: `${stream} is full, so it deletes its oldest messages to make room.` },
  ].filter(Boolean);
  return losses.length > 0 ? { amount: losses.reduce((sum, loss) => sum + loss.amount, 0), text: losses.map((loss) => loss.text) } : undefined;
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
