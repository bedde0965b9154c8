// Streams: every option, updates, lists, messages by all requests, limits and errors.
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { headers, nanos } from "@nats-io/nats-core";
import { connect, replicas } from "./connect.mjs";
import { headersOf, step, take, until } from "./steps.mjs";

const nc = await connect();
const js = jetstream(nc);
const jsm = await jetstreamManager(nc);
const num_replicas = replicas;
const stored = (m) => m && { subject: m.subject, seq: m.seq, data: m.string(), headers: headersOf(m), pending: m.pending, lastSequence: m.lastSequence };
const brief = ({ config, state }) => ({ config, state: { ...state, deleted: state.deleted } });

await step("account info", async () => {
  const { api, ...rest } = await jsm.getAccountInfo();
  return { ...rest, level: api.level };
});

await step("add a stream with the defaults", () => jsm.streams.add({ name: "plain", subjects: ["plain.>"], num_replicas }).then(brief));
await step("add the same again", () => jsm.streams.add({ name: "plain", subjects: ["plain.>"], num_replicas }).then(brief));
await step("add it with another configuration", () => jsm.streams.add({ name: "plain", subjects: ["other"], num_replicas }));
await step("add one with overlapping subjects", () => jsm.streams.add({ name: "overlap", subjects: ["plain.1"] }));
await step("add one without a name", () => jsm.streams.add({ name: "" }));
await step("add one with a wrong name", () => jsm.streams.add({ name: "a.b" }));
await step("info of one that does not exist", () => jsm.streams.info("missing"));
await step("update one that does not exist", () => jsm.streams.update("missing", { subjects: ["x"] }));
await step("delete one that does not exist", () => jsm.streams.delete("missing"));

const options = {
  "a description": { description: "of orders", metadata: { team: "shop" } },
  "limits": { max_msgs: 10, max_bytes: 10_000, max_age: nanos(3_600_000), max_msg_size: 100, max_msgs_per_subject: 2, max_consumers: 3 },
  "discard new": { max_msgs: 2, discard: "new" },
  "discard new per subject": { max_msgs_per_subject: 1, discard: "new", discard_new_per_subject: true },
  "a work queue": { retention: "workqueue" },
  "interest": { retention: "interest" },
  "memory": { storage: "memory" },
  "compression": { compression: "s2" },
  "a first sequence": { first_seq: 1000 },
  "no acks": { no_ack: true },
  "a duplicate window": { duplicate_window: nanos(10_000) },
  "denied deletes": { deny_delete: true, deny_purge: true },
  "direct gets": { allow_direct: true },
  "rollups": { allow_rollup_hdrs: true },
  "a transform": { subject_transform: { src: "option.*", dest: "moved.{{wildcard(1)}}" } },
  "republish": { republish: { src: "option.>", dest: "again.>", headers_only: true } },
  "limits of consumers": { consumer_limits: { inactive_threshold: nanos(60_000), max_ack_pending: 7 } },
  "delete markers": { allow_msg_ttl: true, subject_delete_marker_ttl: nanos(60_000) },
  "counters": { allow_msg_counter: true },
  "schedules": { allow_msg_schedules: true },
  "batches": { allow_atomic: true, allow_batched: true },
  "async persistence": { persist_mode: "async" },
  "placement nowhere": { placement: { cluster: "elsewhere", tags: ["none"] } },
  "a wrong retention": { retention: "forever" },
  "a duplicate window above its age": { max_age: nanos(1000), duplicate_window: nanos(2000) },
  "nine replicas": { num_replicas: 9 },
};
for (const [name, config] of Object.entries(options)) {
  await step(`a stream with ${name}`, async () => {
    const created = await jsm.streams.add({ name: "option", subjects: ["option.>"], num_replicas, ...config });
    const acks = [];
    for (const subject of ["option.a", "option.a", "option.b"]) {
      acks.push(await js.publish(subject, "1", { timeout: 500 }).catch((err) => err));
    }
    const { state } = await jsm.streams.info("option", { subjects_filter: ">" });
    return { config: created.config, acks, state };
  });
  await jsm.streams.delete("option").catch(() => {});
}

await step("update", async () => {
  await jsm.streams.add({ name: "changing", subjects: ["changing.>"], num_replicas });
  return brief(await jsm.streams.update("changing", { subjects: ["changing.>", "more"], description: "changed", max_msgs: 5 }));
});
for (const [name, config] of Object.entries({
  storage: { storage: "memory" },
  retention: { retention: "workqueue" },
  "max_consumers": { max_consumers: 5 },
  "a mirror": { mirror: { name: "plain" } },
})) await step(`update of ${name}`, () => jsm.streams.update("changing", config).then(brief));

for (let i = 1; i <= 10; i++) {
  const h = headers();
  h.set("Number", `${i}`);
  await js.publish(`plain.${i % 3}`, `message ${i}`, { headers: h });
}
await step("get by sequence", () => jsm.streams.getMessage("plain", { seq: 4 }).then(stored));
await step("get the last of a subject", () => jsm.streams.getMessage("plain", { last_by_subj: "plain.2" }).then(stored));
await step("get what does not exist", () => jsm.streams.getMessage("plain", { seq: 400 }));
await step("get the last of nothing", () => jsm.streams.getMessage("plain", { last_by_subj: "plain.x" }));
await step("direct get without permission of the stream", () => jsm.direct.getMessage("plain", { seq: 1 }));
await jsm.streams.update("plain", { allow_direct: true });
await until(async () => (await jsm.streams.info("plain")).config.allow_direct);
await step("direct get by sequence", () => jsm.direct.getMessage("plain", { seq: 4 }).then(stored));
await step("direct get of the last", () => jsm.direct.getMessage("plain", { last_by_subj: "plain.2" }).then(stored));
await step("direct get of the next", () => jsm.direct.getMessage("plain", { next_by_subj: "plain.1", seq: 5 }).then(stored));
await step("direct get from a time", () => jsm.direct.getMessage("plain", { start_time: new Date(0) }).then(stored));
await step("direct get of what does not exist", () => jsm.direct.getMessage("plain", { seq: 400 }));
await step("direct get of nothing", () => jsm.direct.getMessage("plain", {}));
await step("a batch of direct gets", async () => take(await jsm.direct.getBatch("plain", { seq: 3, batch: 4 }), 99, stored));
await step("a batch of a subject", async () => take(await jsm.direct.getBatch("plain", { seq: 1, batch: 9, next_by_subj: "plain.1" }), 99, stored));
await step("a batch of few bytes", async () => take(await jsm.direct.getBatch("plain", { seq: 1, batch: 9, max_bytes: 150 }), 99, stored));
await step("a batch from a time", async () => take(await jsm.direct.getBatch("plain", { start_time: new Date(0), batch: 2 }), 99, stored));
await step("a batch behind the end", async () => take(await jsm.direct.getBatch("plain", { seq: 99, batch: 2 }), 99, stored));
await step("the last of several subjects", async () => take(await jsm.direct.getLastMessagesFor("plain", { multi_last: ["plain.*"] }), 99, stored));
await step("the last up to a sequence", async () => take(await jsm.direct.getLastMessagesFor("plain", { multi_last: ["plain.1", "plain.2"], up_to_seq: 5 }), 99, stored));
await step("the last of nothing, in a batch", async () => take(await jsm.direct.getLastMessagesFor("plain", { multi_last: ["nothing"] }), 99, stored));

await step("delete a message", () => jsm.streams.deleteMessage("plain", 4));
await step("delete one and keep its bytes", () => jsm.streams.deleteMessage("plain", 5, false));
await step("delete it again", () => jsm.streams.deleteMessage("plain", 5));
await step("info with details", async () => (await jsm.streams.info("plain", { deleted_details: true, subjects_filter: "plain.*" })).state);
await step("purge of a subject", () => jsm.streams.purge("plain", { filter: "plain.1" }));
await step("purge up to a sequence", () => jsm.streams.purge("plain", { seq: 7 }));
await step("purge but one", () => jsm.streams.purge("plain", { keep: 1 }));
await step("purge with two limits", () => jsm.streams.purge("plain", { keep: 1, seq: 2 }));
await step("purge", () => jsm.streams.purge("plain"));
await step("state after it", async () => (await jsm.streams.info("plain")).state);

await step("mirror and sources", async () => {
  await js.publish("plain.a", "1");
  await js.publish("plain.b", "2");
  await jsm.streams.add({ name: "mirror", mirror: { name: "plain" }, mirror_direct: true, num_replicas });
  await jsm.streams.add({
    name: "sourced", num_replicas,
    sources: [{ name: "plain", subject_transforms: [{ src: "plain.b", dest: "from.b" }] }, { name: "changing" }],
  });
  await until(async () => (await jsm.streams.info("mirror")).state.messages === 2);
  await until(async () => (await jsm.streams.info("sourced")).state.messages === 1);
  const mirror = await jsm.streams.info("mirror"), sourced = await jsm.streams.info("sourced");
  const source = ({ name, lag, error, subject_transforms }) => ({ name, lag, error, subject_transforms });
  return {
    mirror: [brief(mirror), source(mirror.mirror)],
    sourced: [brief(sourced), sourced.sources.map(source).sort((a, b) => a.name < b.name ? -1 : 1)],
    message: stored(await jsm.streams.getMessage("sourced", { seq: 1 })),
  };
});
await step("publish to a mirror", () => js.publish("mirror", "x", { timeout: 300 }));
await step("a source that does not exist", () => jsm.streams.add({ name: "lost", num_replicas: 1, sources: [{ name: "missing" }] }).then(brief));

await step("names", async () => (await take(jsm.streams.names(), 99)).sort());
await step("names by subject", () => take(jsm.streams.names("plain.a"), 99));
await step("list", async () => (await take(jsm.streams.list(), 99, (s) => s.config.name)).sort());
await step("find", () => jsm.streams.find("plain.a"));
await step("find what nobody stores", () => jsm.streams.find("nowhere"));
await step("a stream and its alternates", async () => {
  const stream = await js.streams.get("plain");
  return { name: stream.name, alternates: (await stream.alternates()).map((a) => a.name).sort(), best: typeof (await stream.best()).name };
});

await step("many streams in pages", async () => {
  for (let i = 0; i < 300; i++) await jsm.streams.add({ name: `page${i}`, subjects: [`page.${i}`], storage: "memory", num_replicas: 1 });
  const names = await take(jsm.streams.names("page.*"), 999), list = await take(jsm.streams.list("page.*"), 999);
  for (const name of names) await jsm.streams.delete(name);
  return [names.length, list.length];
});

await step("seal", async () => {
  await jsm.streams.add({ name: "sealed", subjects: ["sealed"], num_replicas });
  await js.publish("sealed", "1");
  const config = (await jsm.streams.update("sealed", { sealed: true })).config;
  return { config, publish: await js.publish("sealed", "2", { timeout: 300 }).catch((err) => err) };
});

await step("advisories", async () => {
  const seen = [];
  const all = (async () => {
    for await (const { kind, data } of jsm.advisories()) {
      if (kind === "api_audit" || data.stream !== "advised") continue;
      seen.push({ kind, action: data.action, type: data.type });
      if (data.action === "delete") return;
    }
  })();
  await nc.flush();
  await jsm.streams.add({ name: "advised", subjects: ["advised"], num_replicas: 1 });
  // Weir's advisory follows the answer, and the next change could overtake it.
  await until(() => seen.some((a) => a.action === "create"));
  await jsm.streams.update("advised", { subjects: ["advised", "twice"] });
  await until(() => seen.some((a) => a.action === "modify"));
  await jsm.streams.delete("advised");
  await all;
  return seen.filter((a) => a.kind === "stream_action");
});

for (const name of ["lost", "sealed", "sourced", "mirror", "changing", "plain"]) await jsm.streams.delete(name);
await step("no streams left", () => take(jsm.streams.names(), 99));
await nc.close();
process.exit(0);
