// Creating and editing a consumer, with the command that does the same.
import { html, useRef } from "../lib/html.js";
import { to } from "../lib/address.js";
import { Change, Destroy } from "../lib/changes.js";
import { Command, flags, quote } from "../lib/command.js";
import { ConfigFields, readConfig, withChanges } from "../lib/config.js";
import { write } from "../lib/json.js";
import { Tag } from "../lib/parts.js";
import { nameOf, nounOf } from "../data/names.js";
import { chosenMetadata, optionGroups, options } from "../data/options.js";
import { presentConsumer } from "../data/present.js";
import { lossOfEdit } from "./consumerlosses.js";

const editable = [
  { key: "description", label: "Description", kind: "text", flag: "--description" },
  { key: "ack_wait", label: "Ack wait", kind: "time", flag: "--wait", hint: "30s" },
  { key: "max_ack_pending", label: "Max ack pending", kind: "limit", flag: "--max-pending" },
  { key: "max_deliver", label: "Max deliver", kind: "limit", flag: "--max-deliver" },
];

const fields = [
  { key: "durable_name", label: "Name", kind: "name", required: true, hint: "billing" },
  { key: "filter_subjects", label: "Subjects", kind: "subjects", flag: "--filter", repeated: true, hint: "all of the stream" },
  { key: "deliver_policy", label: "Begin with messages", kind: ["all", "new", "last"], flag: "--deliver" },
  { key: "ack_policy", label: "Ack policy", kind: ["explicit", "all", "none"], flag: "--ack" },
  ...editable,
];

const initial = { durable_name: "", filter_subjects: [], deliver_policy: "all", ack_policy: "explicit", ack_wait: 30e9, max_ack_pending: 1000, max_deliver: -1 };

// withMetadata is a configuration with these entries as its metadata.
const withMetadata = ({ metadata: _, ...config }, entries) => entries.length > 0 ? { ...config, metadata: Object.fromEntries(entries) } : config;

// Fields has the fields of a configuration, and below them those of Weir's options. All other
// metadata is in the JSON.
function Fields({ of, config, edited }) {
  const metadata = chosenMetadata(config);
  return html`<${ConfigFields} fields=${of} edited=${edited} config=${withMetadata(config, Object.entries(metadata).filter(([key]) => !options.some((o) => o.key === key)))}>
    <div class="options">${optionGroups.map((group) => html`<details key=${group.title} open=${group.options.some((o) => o.key in metadata)}>
      <summary><b>${group.title}</b> <span class="soft">${group.about}</span></summary>
      ${group.options.map((o) => html`<${Option} key=${o.key} of=${o} value=${metadata[o.key]} disabled=${edited && o.fixed} />`)}</details>`)}</div><//>`;
}

function Option({ of: o, value, disabled }) {
  const field = { id: o.key, name: o.key, disabled, "aria-describedby": `${o.key}-help` };
  return html`<div class="option"><div><label for=${o.key} title=${o.key}>${o.label}</label>${o.fixed && html` <${Tag} is="idle">cannot change later<//>`}</div>
    ${o.choices ? html`<select ...${field}>${o.choices.map((choice, i) => html`<option value=${i === 0 && choice !== value ? "" : choice} selected=${choice === value}>${choice}</option>`)}</select>`
      : html`<input ...${field} defaultValue=${value ?? ""} placeholder=${disabled ? "not set" : `like ${o.example}`} spellcheck=${false} autocomplete="off" autocapitalize="none" />`}
    <p id="${o.key}-help" class="soft">${o.help}</p></div>`;
}

// read makes the configuration of what was typed. A disabled field keeps the value that it had.
function read(of, before, typed) {
  const config = readConfig(of, before, typed);
  const set = options.map(({ key }) => [key, typed[key]?.trim() ?? before.metadata?.[key]])
    .filter(([key, value]) => value || before.metadata?.[key]); // an empty value removes an option
  return withMetadata(config, [...Object.entries(config.metadata ?? {}), ...set]);
}

const request = (stream, name, config, action) => ({ subject: `$JS.API.CONSUMER.CREATE.${stream}.${name}`, body: { stream_name: stream, action, config } });

// command is that of the nats program, to create a consumer or to change the configuration before.
// What its flags cannot say is in a request.
function command(stream, name, config, before) {
  const [of, from] = before ? [editable, before] : [fields, initial];
  const others = (doc) => write(Object.entries(doc).filter(([key]) => key !== "metadata" && !of.some((f) => f.key === key)));
  const sorted = (doc) => Object.entries(chosenMetadata(doc)).sort(([a], [b]) => a < b ? -1 : 1);
  const metadata = sorted(config), sameMetadata = write(metadata) === write(sorted(from));
  // The program takes an empty value, and -1 for --max-pending, for a flag that was not given.
  const emptied = from.description && !config.description || config.max_ack_pending === -1 && from.max_ack_pending !== -1 || !sameMetadata && metadata.length === 0;
  if (emptied || others(config) !== others(from) || metadata.some(([key, value]) => /[:=]/.test(key) || typeof value !== "string")) {
    const { subject, body } = request(stream, name, config, before ? "update" : "create");
    return `nats request ${quote(subject)} ${quote(write(body))}`;
  }
  return ["nats consumer", before ? "edit" : "add", quote(stream), quote(name || "NAME"), ...before ? [] : ["--pull"], ...flags(of, config, from),
    ...sameMetadata ? [] : metadata.map(([key, value]) => `--metadata=${quote(`${key}:${value}`)}`), // these replace all labels
    before ? "--force" : "--defaults"].join(" ");
}

// CreateConsumer creates a consumer that clients pull from; the JSON has room for others.
export function CreateConsumer({ session, login, stream }) {
  const created = useRef("");
  const create = (typed) => {
    const config = read(fields, initial, typed);
    created.current = config.durable_name;
    return request(stream, config.durable_name, config, "create");
  };
  return html`<${Change} session=${session} login=${login} title="Create consumer" outcome="The consumer was created." request=${create} done=${() => { location.hash = to("consumers", login.account, stream, created.current); }}>
    <${Fields} of=${fields} config=${initial} /><${Command} make=${(typed) => command(stream, typed.durable_name.trim(), read(fields, initial, typed))} /><//>`;
}

export function EditConsumer({ session, login, of, done }) {
  const load = async () => {
    const { config } = await presentConsumer(login, of);
    return withMetadata(config, Object.entries(chosenMetadata(config)));
  };
  const update = async (typed, opened) => request(of.stream, of.name, withChanges(await load(), opened, read(editable, opened, typed)), "update");
  return html`<${Destroy} ...${{ session, login, load, done }} title="Edit" what=${nameOf(of)} seldom request=${update} outcome="The ${nounOf(of)} ${nameOf(of)} was changed."
    measure=${(typed, opened) => lossOfEdit({ session, login, of }, opened, read(editable, opened, typed))}
    form=${(opened) => html`<${Fields} of=${editable} config=${opened} edited /><${Command} make=${(typed) => command(of.stream, of.name, read(editable, opened, typed), opened)} />`} />`;
}
