// Creating, editing, purging and deleting a stream, with the command that does the same.
import { html, useRef, useState } from "../lib/html.js";
import { to } from "../lib/address.js";
import { Change, Destroy } from "../lib/changes.js";
import { Command, flags, quote } from "../lib/command.js";
import { ConfigFields, filterProblem, isSame, positive, readConfig, withChanges } from "../lib/config.js";
import { write } from "../lib/json.js";
import { Invalid } from "../lib/loss.js";
import { plural, visible } from "../lib/text.js";
import { partOfQueue } from "../data/names.js";
import { presentStream } from "../data/present.js";
import { lossOfDelete, lossOfEdit, lossOfPurge } from "./streamlosses.js";

const fields = [
  { key: "name", label: "Name", kind: "name", fixed: true, required: true, hint: "ORDERS" },
  { key: "subjects", label: "Subjects", kind: "subjects", flag: "--subjects", hint: "orders.>" },
  { key: "description", label: "Description", kind: "text", flag: "--description" },
  { key: "num_replicas", label: "Replicas", kind: "number", flag: "--replicas", required: true, most: 5 },
  { key: "storage", label: "Storage", kind: ["file", "memory"], fixed: true, flag: "--storage" },
  { key: "retention", label: "Retention", kind: ["limits", "interest", "workqueue"], flag: "--retention" },
  { key: "discard", label: "When full, discard", kind: ["old", "new"], flag: "--discard" },
  { key: "max_age", label: "Max age", kind: "time", flag: "--max-age" },
  { key: "max_bytes", label: "Max size", kind: "size", flag: "--max-bytes" },
  { key: "max_msgs", label: "Max messages", kind: "limit", flag: "--max-msgs" },
  { key: "max_msgs_per_subject", label: "Max messages for each subject", kind: "limit", flag: "--max-msgs-per-subject" },
  { key: "duplicate_window", label: "Duplicate window, at most the max age", kind: "time", flag: "--dupe-window", hint: "2m" },
];

// plain is what the nats program creates without flags.
const plain = {
  name: "", subjects: [], num_replicas: 1, storage: "file", retention: "limits", discard: "old", max_age: 0, max_bytes: -1, max_msgs: -1, max_msgs_per_subject: -1,
  allow_direct: true,
};

// replicas is how many copies survive the loss of a server, if there are servers for them.
export const replicas = (session) => session.servers >= 3 ? 3 : 1;

// command is that of the nats program for a configuration. What has no flag here is in a request.
function command(config, before) {
  const known = (doc) => write(Object.entries(doc).filter(([key]) => !fields.some((f) => f.key === key)));
  if (known(config) !== known(before ?? plain)) {
    return `nats request ${quote(`$JS.API.STREAM.${before ? "UPDATE" : "CREATE"}.${config.name}`)} ${quote(write(config))}`;
  }
  return ["nats stream", before ? "edit" : "add", quote(config.name || "NAME"), ...flags(before ? fields.filter((f) => !f.fixed) : fields, config, before ?? plain),
    before ? "--force" : "--defaults"].join(" ");
}

// Account is a field for which of several accounts something is created in.
export function Account({ logins, login, choose }) {
  return logins.length > 1 && html`<label>Account <select onChange=${(e) => choose(e.target.value)}>${logins.map((l) =>
    html`<option value=${l.login} selected=${l === login}>${visible(l.account)}</option>`)}</select></label>`;
}

// useAccount is [login, choose] for such a field.
export function useAccount(logins) {
  const [id, choose] = useState();
  return [logins.find((l) => l.login === id) ?? logins[0], choose];
}

// CreateStream creates one in the account of a login. With several, the form asks for which.
export function CreateStream({ session, logins }) {
  const created = useRef("");
  const [login, choose] = useAccount(logins);
  const initial = { ...plain, num_replicas: replicas(session) };
  const request = (typed) => {
    const body = readConfig(fields, initial, typed);
    created.current = body.name;
    return { subject: `$JS.API.STREAM.CREATE.${body.name}`, body };
  };
  return html`<${Change} session=${session} login=${login} main title="Create stream" outcome="The stream was created." request=${request} done=${() => { location.hash = to("streams", login.account, created.current); }}>
    <${Account} logins=${logins} login=${login} choose=${choose} />
    <${ConfigFields} fields=${fields} config=${initial} /><${Command} make=${(typed) => command(readConfig(fields, initial, typed))} /><//>`;
}

// edited is the configuration of what was typed. A duplicate window that the user has left alone
// follows a lower max age, because the server takes no longer one.
function edited(opened, typed) {
  const config = readConfig(fields, opened, typed);
  const isTooLong = config.max_age > 0 && config.duplicate_window > config.max_age;
  return isTooLong && isSame(config.duplicate_window, opened.duplicate_window) ? { ...config, duplicate_window: config.max_age } : config;
}

// inUsersWords returns what a dialog calls a stream, and the name to be typed. The streams of a
// declared queue go by the queue's name.
export function inUsersWords(stream, config) {
  const { queue = stream, holds, isSide } = partOfQueue(stream, config) ?? {};
  return { what: isSide ? `${queue} (${holds})` : queue, typed: queue };
}

export function EditStream({ session, login, name, config, done }) {
  const load = async () => (await presentStream(session, login, name)).config;
  const request = async (typed, opened) => ({ subject: `$JS.API.STREAM.UPDATE.${name}`, body: withChanges(await load(), opened, edited(opened, typed)) });
  return html`<${Destroy} ...${{ session, login, load, request, done }} title="Edit" ...${inUsersWords(name, config)} seldom
    measure=${(typed, opened) => lossOfEdit({ session, login, name }, opened, edited(opened, typed))} outcome=${(info) => `The stream ${name} was changed. It has ${plural(info.state.messages, "message")}.`}
    form=${(opened) => html`<${ConfigFields} fields=${fields} config=${opened} edited /><${Command} make=${(typed) => command(edited(opened, typed), opened)} />`} />`;
}

// DeleteStream is also for buckets and object stores, which have another noun, are called what, and
// are listed on page.
export const DeleteStream = ({
  session, login, stream, noun = "stream", what, typed = what, page = "streams",
  measure = () => lossOfDelete({ session, login, name: stream }), command: same = `nats stream rm ${quote(stream)} --force`,
}) => html`<${Destroy} ...${{ session, login, what, typed, measure }} title="Delete ${noun}" outcome="The ${noun} ${noun === "stream" ? stream : what} was deleted."
  request=${() => ({ subject: `$JS.API.STREAM.DELETE.${stream}` })} done=${() => { location.hash = to(page); }}><${Command} make=${() => same} /><//>`;

// purged is the body of the request for what was typed: all messages, those of a subject, those
// before a sequence, or all but the newest.
function purged({ filter, which, number }) {
  const body = filter.trim() ? { filter: filter.trim() } : {}, wrong = body.filter && filterProblem(body.filter);
  if (wrong) throw new Invalid(wrong);
  if (which === "before") body.seq = positive(number);
  if (which === "but") body.keep = positive(number);
  return body;
}

function purgeCommand(name, { filter, seq, keep }) {
  return ["nats stream purge", quote(name), filter && `--subject=${quote(filter)}`, seq && `--seq=${seq}`, keep && `--keep=${keep}`, "--force"].filter(Boolean).join(" ");
}

export function PurgeStream({ session, login, name, config, done }) {
  const [which, setWhich] = useState("all");
  return html`<${Destroy} session=${session} login=${login} title="Purge" ...${inUsersWords(name, config)} done=${done} question="This deletes messages for good."
    measure=${(typed) => lossOfPurge({ session, login, name }, purged(typed))} outcome=${(answer) => `Deleted ${plural(answer.purged, "message")} of ${name}.`}
    request=${(typed) => ({ subject: `$JS.API.STREAM.PURGE.${name}`, body: purged(typed) })}>
    <label>Only of subject <input name="filter" placeholder="all subjects" spellcheck=${false} /></label>
    <label>Delete <select name="which" value=${which} onChange=${(e) => setWhich(e.target.value)}><option value="all">all messages</option>
      <option value="before">messages before a sequence</option><option value="but">all but the newest</option></select></label>
    ${which !== "all" && html`<label>${which === "before" ? "First sequence to keep" : "Messages to keep"} <input name="number" type="number" min="1" required /></label>`}
    <${Command} key=${which} make=${(typed) => purgeCommand(name, purged(typed))} /><//>`;
}
