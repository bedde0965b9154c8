// What events say, in sentences.
import { html, useErrorBoundary } from "../lib/html.js";
import { Link, Name } from "../lib/parts.js";
import { bytes, count, plural } from "../lib/text.js";
import { untilWhen } from "../data/consumerstate.js";
import { wasDeleted } from "../data/events.js";
import { declaredName } from "../data/names.js";

const client = (c) => html`${c?.name ? html`<${Name} of=${c.name} />` : "A client"}${c?.user && html` (user <${Name} of=${c.user} />)`}${c?.host && html` at <${Name} of=${c.host} />`}`;
const server = (name) => html`<${Link} to=${["servers", name]} />`;
const stream = (e) => html`stream ${e.account ? html`<${Link} to=${["streams", e.account, e.stream]} />` : html`<${Name} of=${e.stream} />`}`;
const queue = (e) => html`queue ${e.account ? html`<${Link} to=${["queues", e.account, e.stream, e.consumer]} of=${declaredName(e.stream)} />` : html`<${Name} of=${declaredName(e.stream)} />`}`;
const consumer = (e) => declaredName(e.stream, e.consumer) ? queue(e) : html`consumer ${e.account ? html`<${Link} to=${["consumers", e.account, e.stream, e.consumer]} />` : html`<${Name} of=${e.consumer} />`} on <${Name} of=${e.stream} />`;
const done = { create: "created", delete: "deleted", modify: "edited" };
const moved = { begun: "begins to move", done: "has moved", given_up: "could not move" };
const moveReasons = { offline: "offline", full: "nearly full", excluded: "tagged !jetstream", uneven: "fuller than others" };

// sentences has one for each type of event, by the end of its name.
const sentences = {
  client_connect: (e) => html`${client(e.client)} connected to ${server(e.server.name)}.`,
  client_disconnect: (e) => html`${client(e.client)} disconnected from ${server(e.server.name)}: <${Name} of=${e.reason} />.`,
  account_connections: (e) => html`Account <${Name} of=${e.acc} /> has ${plural(e.conns, "client")} on ${server(e.server.name)}.`,
  stream_action: (e) => html`The ${stream(e)} was ${done[e.action] ?? e.action}.`,
  consumer_action: (e) => html`The ${consumer(e)} was ${done[e.action] ?? e.action}.`,
  consumer_pause: (e) => e.paused ? html`The ${consumer(e)} is paused ${untilWhen(e.pause_until)}.` : html`The ${consumer(e)} was resumed.`,
  consumer_group_pinned: (e) => html`The ${consumer(e)} pinned a client in group <${Name} of=${e.group} />.`,
  consumer_group_unpinned: (e) => html`The ${consumer(e)} unpinned its client in group <${Name} of=${e.group} />: <${Name} of=${e.reason} />.`,
  stream_leader_elected: (e) => html`${server(e.leader)} leads the ${stream(e)}.`,
  consumer_leader_elected: (e) => html`${server(e.leader)} runs the ${consumer(e)}.`,
  stream_quorum_lost: (e) => html`The ${stream(e)} lost the majority of its replicas.`,
  consumer_quorum_lost: (e) => html`The ${consumer(e)} lost the majority of its replicas.`,
  stream_batch_abandoned: (e) => html`The ${stream(e)} discarded an unfinished batch: <${Name} of=${e.reason} />.`,
  max_deliver: (e) => html`The ${consumer(e)} gave up message ${count(e.stream_seq)} after ${plural(e.deliveries, "delivery", "deliveries")}.`,
  terminated: (e) => wasDeleted(e) ? html`The stream deleted message ${count(e.stream_seq)} before a client of the ${consumer(e)} acknowledged it.`
    : html`A client of the ${consumer(e)} terminated message ${count(e.stream_seq)}${e.reason && html`: <${Name} of=${e.reason} most=${200} />`}.`,
  dead_letter_failed: (e) => html`The ${consumer(e)} cannot store dead letters: <${Name} of=${e.reason} most=${200} />.`,
  nak: (e) => html`A client of the ${consumer(e)} refused message ${count(e.stream_seq)} for now.`,
  domain_leader_elected: (e) => html`${server(e.replicas?.find((r) => r.peer === e.leader)?.name ?? e.leader)} leads the cluster.`,
  snapshot_create: (e) => html`${client(e.client)} began a backup of the ${stream(e)}.`,
  snapshot_complete: (e) => html`The backup of the ${stream(e)} ended${e.error ? html` with an error: <${Name} of=${e.error} />` : ""}.`,
  restore_create: (e) => html`${client(e.client)} began to restore the ${stream(e)}.`,
  restore_complete: (e) => html`The ${stream(e)} was restored with ${bytes(e.bytes)}.`,
  server_out_of_space: (e) => html`The disk of ${server(e.server)} is full.`,
  server_online: (e) => html`${server(e.server)} is online.`,
  server_offline: (e) => html`${server(e.server)} is offline.`,
  replica_move: (e) => html`A replica of the ${stream(e)} ${moved[e.state]} from ${server(e.from)} (${moveReasons[e.reason]}) to ${server(e.to)}.`,
  server_removed: (e) => html`The server <${Name} of=${e.server} /> was removed from the cluster.`,
  api_limit_reached: (e) => html`${server(e.server)} dropped ${plural(e.dropped, "API request")}, because too many were waiting.`,
};

// Sentence says what happened. Any client may publish an event, so it need not have the fields of
// its type.
export function Sentence({ of }) {
  const [error] = useErrorBoundary();
  return error ? html`Invalid event on <${Name} of=${of.subject} />.` : html`<${Text} ...${of} />`;
}

function Text({ subject, event }) {
  const type = (event.type ?? "").split(".").at(-1);
  if (Object.hasOwn(sentences, type)) return sentences[type](event);
  const name = event.name ?? event.server?.name ?? "";
  if (subject.endsWith(".SHUTDOWN")) return html`The server <${Name} of=${name} /> stops.`;
  if (subject.endsWith(".LAMEDUCK")) return html`The server <${Name} of=${name} /> drains: it sends its clients to the other servers.`;
  return html`<${Name} of=${type ? type.replaceAll("_", " ") : "Unknown event"} />${event.stream && html` of the ${stream(event)}`}${name && html` from <${Name} of=${name} />`}.`;
}
