// Creating a key-value bucket or an object store, with the command that does the same.
import { html, useRef } from "../lib/html.js";
import { to } from "../lib/address.js";
import { Change } from "../lib/changes.js";
import { Command, flags, quote } from "../lib/command.js";
import { ConfigFields, readConfig } from "../lib/config.js";
import { Account, replicas, useAccount } from "./streamform.js";

const common = [
  { key: "name", label: "Name", kind: "bucket", required: true },
  { key: "description", label: "Description", kind: "text", flag: "--description" },
  { key: "num_replicas", label: "Replicas", kind: "number", flag: "--replicas", required: true, most: 5 },
  { key: "storage", label: "Storage", kind: ["file", "memory"], flag: "--storage" },
  { key: "max_age", label: "Max age", kind: "time", flag: "--ttl" },
  { key: "max_bytes", label: "Max size", kind: "size", flag: "--max-bucket-size" },
];

// Clients know a bucket and a store by these settings of their streams.
const settings = { retention: "limits", discard: "new", allow_direct: true, allow_rollup_hdrs: true };

const bucket = {
  title: "Create bucket", page: "kv", command: "nats kv add",
  fields: [...common, { key: "max_msgs_per_subject", label: "Values that a key keeps", kind: "number", flag: "--history", required: true, most: 64 }],
  initial: { num_replicas: 1, storage: "file", max_age: 0, max_bytes: -1, max_msgs_per_subject: 1, deny_delete: true, ...settings },
  stream: (name) => ({ name: `KV_${name}`, subjects: [`$KV.${name}.>`] }),
};

const store = {
  title: "Create object store", page: "objects", command: "nats object add",
  fields: common, initial: { num_replicas: 1, storage: "file", max_age: 0, max_bytes: -1, ...settings },
  stream: (name) => ({ name: `OBJ_${name}`, subjects: [`$O.${name}.C.>`, `$O.${name}.M.>`] }),
};

export const CreateBucket = (props) => html`<${Create} ...${props} kind=${bucket} />`;
export const CreateStore = (props) => html`<${Create} ...${props} kind=${store} />`;

function Create({ session, kind: { title, page, command, fields, initial: plain, stream } }) {
  const logins = session.logins.filter((l) => !l.system);
  const created = useRef("");
  const [login, choose] = useAccount(logins);
  const initial = { ...plain, num_replicas: replicas(session) };
  const request = (typed) => {
    const config = readConfig(fields, initial, typed);
    created.current = config.name;
    Object.assign(config, stream(config.name));
    if (config.max_age > 0) config.duplicate_window = Math.min(config.max_age, 120e9);
    return { subject: `$JS.API.STREAM.CREATE.${config.name}`, body: config };
  };
  const same = (typed) => {
    const config = readConfig(fields, initial, typed);
    return [command, quote(config.name || "NAME"), ...flags(fields, config, plain)].join(" ");
  };
  return html`<${Change} session=${session} login=${login} main title=${title} outcome=${() => `${created.current} was created.`} request=${request} done=${() => { location.hash = to(page, login.account, created.current); }}>
    <${Account} logins=${logins} login=${login} choose=${choose} />
    <${ConfigFields} fields=${fields} config=${initial} /><${Command} make=${same} /><//>`;
}
