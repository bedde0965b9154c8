// Creating, editing, purging and deleting a stream, with the command that does the same.
import { html, useRef, useState } from "../lib/html.js";
import { to } from "../lib/address.js";
import { Change } from "../lib/changes.js";
import { Command, flags, quote } from "../lib/command.js";
import { ConfigFields, readConfig } from "../lib/config.js";
import { parse, write } from "../lib/json.js";
import { plural, visible } from "../lib/text.js";

const fields = [
  { key: "name", label: "Name", kind: "name", fixed: true, required: true, hint: "ORDERS" },
  { key: "subjects", label: "Subjects", kind: "list", flag: "--subjects", hint: "orders.>" },
  { key: "description", label: "Description", kind: "text", flag: "--description" },
  { key: "num_replicas", label: "Replicas", kind: "number", flag: "--replicas", required: true },
  { key: "storage", label: "Storage", kind: ["file", "memory"], fixed: true, flag: "--storage" },
  { key: "retention", label: "Retention", kind: ["limits", "interest", "workqueue"], flag: "--retention" },
  { key: "discard", label: "When full, discard", kind: ["old", "new"], flag: "--discard" },
  { key: "max_age", label: "Max age", kind: "time", flag: "--max-age" },
  { key: "max_bytes", label: "Max size", kind: "size", flag: "--max-bytes" },
  { key: "max_msgs", label: "Max messages", kind: "limit", flag: "--max-msgs" },
  { key: "max_msgs_per_subject", label: "Max messages for each subject", kind: "limit", flag: "--max-msgs-per-subject" },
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
  return html`<${Change} session=${session} login=${login} main title="Create stream" request=${request} done=${() => { location.hash = to("streams", login.account, created.current); }}>
    <${Account} logins=${logins} login=${login} choose=${choose} />
    <${ConfigFields} fields=${fields} config=${initial} /><${Command} make=${(typed) => command(readConfig(fields, initial, typed))} /><//>`;
}

export const EditStream = ({ session, login, config, done }) => html`<${Change} session=${session} login=${login} title="Edit" what=${config.name} done=${done}
  request=${(typed) => ({ subject: `$JS.API.STREAM.UPDATE.${config.name}`, body: readConfig(fields, config, typed) })}>
  <${ConfigFields} fields=${fields} config=${config} edited /><${Command} make=${(typed) => command(readConfig(fields, config, typed), config)} /><//>`;

// DeleteStream is also for buckets and object stores, which are called what and listed on page.
export const DeleteStream = ({ session, login, title = "Delete stream", stream, what = stream, page = "streams", question, command: same = `nats stream rm ${quote(stream)} --force` }) => html`<${Change}
  session=${session} login=${login} title=${title} what=${what} typed=${what} question=${question}
  request=${() => ({ subject: `$JS.API.STREAM.DELETE.${stream}` })} done=${() => { location.hash = to(page); }}><${Command} make=${() => same} /><//>`;

// purged is the body of the request for what was typed: all messages, those of a subject, those
// before a sequence, or all but the newest.
function purged({ filter, which, number }) {
  const body = filter.trim() ? { filter: filter.trim() } : {};
  if (which === "before") body.seq = parse(number);
  if (which === "but") body.keep = parse(number);
  return body;
}

function purgeCommand(name, { filter, seq, keep }) {
  return ["nats stream purge", quote(name), filter && `--subject=${quote(filter)}`, seq && `--seq=${seq}`, keep && `--keep=${keep}`, "--force"].filter(Boolean).join(" ");
}

export function PurgeStream({ session, login, name, state, done }) {
  const [which, setWhich] = useState("all");
  return html`<${Change} session=${session} login=${login} title="Purge" what=${name} typed=${name} done=${done} question="This deletes messages for good. The stream has ${plural(state.messages, "message")}."
    request=${(typed) => ({ subject: `$JS.API.STREAM.PURGE.${name}`, body: purged(typed) })}>
    <label>Only of subject <input name="filter" placeholder="all subjects" spellcheck=${false} /></label>
    <label>Delete <select name="which" value=${which} onChange=${(e) => setWhich(e.target.value)}><option value="all">all messages</option>
      <option value="before">messages before a sequence</option><option value="but">all but the newest</option></select></label>
    ${which !== "all" && html`<label>${which === "before" ? "First sequence to keep" : "Messages to keep"} <input name="number" type="number" min="1" required /></label>`}
    <${Command} key=${which} make=${(typed) => purgeCommand(name, purged(typed))} /><//>`;
}
