// Consumers of every kind: fetch, consume, next, ordered, push, priority groups, pause, reset.
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { createInbox, nanos } from "@nats-io/nats-core";
import { connect, replicas } from "./connect.mjs";
import { headersOf, pause, step, take, until } from "./steps.mjs";

const nc = await connect();
const js = jetstream(nc);
const jsm = await jetstreamManager(nc);
const stream = "work";
const explicit = { ack_policy: "explicit" };
const delivered = (m) => {
  const { stream, consumer, deliveryCount, streamSequence, deliverySequence, pending, redelivered } = m.info;
  return { subject: m.subject, data: m.string().slice(0, 20), headers: headersOf(m), stream, consumer, deliveryCount, streamSequence, deliverySequence, pending, redelivered };
};
const brief = (m) => [m.seq, m.info.deliveryCount, m.info.pending];
const position = ({ delivered, ack_floor, num_ack_pending, num_redelivered, num_waiting, num_pending, push_bound, paused }) => ({
  delivered: [delivered.consumer_seq, delivered.stream_seq], ack_floor: [ack_floor.consumer_seq, ack_floor.stream_seq],
  num_ack_pending, num_redelivered, num_waiting, num_pending, push_bound, paused,
});
const info = async (name) => position(await jsm.consumers.info(stream, name));
const settled = (name, check) => until(async () => check(await jsm.consumers.info(stream, name)));
const add = (name, config = {}) => jsm.consumers.add(stream, { durable_name: name, ...explicit, ...config });

await jsm.streams.add({ name: stream, subjects: ["work.>"], num_replicas: replicas });
for (let i = 1; i <= 30; i++) await js.publish(`work.${i % 3}`, `${i}`);

const options = {
  "no options": {},
  "a description": { description: "of work", metadata: { team: "shop" } },
  "ack none": { ack_policy: "none" },
  "ack all": { ack_policy: "all" },
  "last": { deliver_policy: "last" },
  "new": { deliver_policy: "new" },
  "last per subject": { deliver_policy: "last_per_subject", filter_subject: "work.*" },
  "a start sequence": { deliver_policy: "by_start_sequence", opt_start_seq: 20 },
  "a start time": { deliver_policy: "by_start_time", opt_start_time: new Date(0).toISOString() },
  "a filter": { filter_subject: "work.1" },
  "filters": { filter_subjects: ["work.1", "work.2"] },
  "overlapping filters": { filter_subjects: ["work.1", "work.>"] },
  "both kinds of filters": { filter_subject: "work.1", filter_subjects: ["work.2"] },
  "a filter of another stream": { filter_subject: "other" },
  "limits": { max_ack_pending: 5, max_deliver: 3, ack_wait: nanos(2000), max_waiting: 2, max_batch: 4, max_expires: nanos(5000), max_bytes: 500 },
  "backoff": { backoff: [nanos(100), nanos(500)], max_deliver: 3 },
  "backoff and too few deliveries": { backoff: [nanos(100), nanos(500)], max_deliver: 1 },
  "headers only": { headers_only: true },
  "memory": { mem_storage: true, num_replicas: 1 },
  "an inactive threshold": { inactive_threshold: nanos(60_000) },
  "original replay": { replay_policy: "original" },
  "samples": { sample_freq: "100%" },
  "an overflow group": { priority_groups: ["a"], priority_policy: "overflow" },
  "a pinned client": { priority_groups: ["a"], priority_policy: "pinned_client", priority_timeout: nanos(5000) },
  "priorities": { priority_groups: ["a"], priority_policy: "prioritized" },
  "a policy without groups": { priority_policy: "overflow" },
  "a rate limit for pulls": { rate_limit_bps: 1000 },
  "a start sequence and the wrong policy": { opt_start_seq: 3 },
  "flow control of a push": { deliver_subject: "push", flow_control: true, idle_heartbeat: nanos(1000) },
  "flow control without heartbeats": { deliver_subject: "push", flow_control: true },
  "a wildcard as deliver subject": { deliver_subject: "push.*" },
  "a queue group": { deliver_subject: "push", deliver_group: "g" },
  "another policy": { ack_policy: "sometimes" },
};
for (const [name, config] of Object.entries(options)) {
  await step(`a consumer with ${name}`, async () => {
    const { config: c, name: n, ...rest } = await add("option", config);
    return { name: n, config: c, ...position(rest) };
  });
  await jsm.consumers.delete(stream, "option").catch(() => {});
}
await step("an ephemeral consumer", async () => {
  const { name, config } = await jsm.consumers.add(stream, explicit);
  return { long: name.length > 5, config: { ...config, name: undefined, metadata: undefined }, deleted: await jsm.consumers.delete(stream, name) };
});
await step("create one that exists, differently", async () => {
  await add("twice");
  return add("twice", { deliver_policy: "new" });
});
await step("update", async () => (await jsm.consumers.update(stream, "twice", { description: "changed", max_ack_pending: 7, filter_subject: "work.1" })).config);
await step("update one that does not exist", () => jsm.consumers.update(stream, "missing", { description: "x" }));
await step("info of one that does not exist", () => jsm.consumers.info(stream, "missing"));
await step("delete one that does not exist", () => jsm.consumers.delete(stream, "missing"));
await step("a consumer of no stream", () => jsm.consumers.add("missing", explicit));
await step("get one that does not exist", () => js.consumers.get(stream, "missing"));
await step("list", () => take(jsm.consumers.list(stream), 99, (c) => c.name));
await jsm.consumers.delete(stream, "twice");

await add("fetch", { ack_wait: nanos(60_000) });
const fetching = await js.consumers.get(stream, "fetch");
await step("fetch", async () => take(await fetching.fetch({ max_messages: 3 }), 99, (m) => { m.ack(); return delivered(m); }));
// The end of a pull may overtake the messages of a replicated consumer of nats-server.
if (replicas === 1) await step("fetch by bytes", async () => {
  const got = [];
  const end = await take(await fetching.fetch({ max_bytes: 1000, expires: 1000 }), 99, (m) => { m.ack(); got.push(brief(m)); }).catch((err) => err);
  return { got, end };
});
await step("fetch more than there are", async () => take(await fetching.fetch({ max_messages: 100, expires: 1500 }), 99, (m) => { m.ack(); return brief(m); }));
await step("fetch nothing", async () => take(await fetching.fetch({ max_messages: 10, expires: 1000 }), 99));
await step("info after the fetches", async () => {
  await settled("fetch", (c) => c.num_ack_pending === 0);
  return info("fetch");
});
// No pull of these steps expires at the time of a heartbeat, because either could come first.
await step("fetch with a heartbeat", async () => {
  const messages = await fetching.fetch({ max_messages: 10, expires: 2700, idle_heartbeat: 600 });
  const statuses = (async () => { const all = []; for await (const s of messages.status()) all.push(s); return all; })();
  const got = await take(messages, 99, brief);
  return { got, statuses: await Promise.race([statuses, pause(100)]) };
});
await step("next without a message", () => fetching.next({ expires: 1000 }));
await step("next", async () => {
  const next = fetching.next({ expires: 5000 });
  await settled("fetch", (c) => c.num_waiting === 1);
  await js.publish("work.1", "just in time");
  const m = await next;
  return { m: delivered(m), acked: await m.ackAck(), again: await m.ackAck() };
});
await step("delete while fetching", async () => {
  const messages = await fetching.fetch({ max_messages: 10, expires: 3000 });
  const got = take(messages, 99, brief).catch((err) => err);
  await settled("fetch", (c) => c.num_waiting === 1);
  await jsm.consumers.delete(stream, "fetch");
  return got;
});
await step("fetch from a deleted one", async () => take(await fetching.fetch({ max_messages: 1, expires: 1000 }), 99));
await step("next of a deleted one", () => fetching.next({ expires: 1000 }));

await step("acknowledgements", async () => {
  await add("acks", { ack_wait: nanos(1000), max_deliver: 3 });
  const c = await js.consumers.get(stream, "acks");
  const seen = [];
  const messages = await c.consume({ max_messages: 10 });
  for await (const m of messages) {
    const n = m.info.deliveryCount;
    seen.push([m.seq, n, m.redelivered]);
    if (m.seq === 1) m.ack();
    else if (m.seq === 2 && n === 1) m.nak();
    else if (m.seq === 3 && n === 1) m.nak(300);
    else if (m.seq === 4) m.term("is broken");
    else if (m.seq === 5 && n === 1) m.working();
    else if (m.seq !== 6) m.ack();
    if (m.seq === 6 && n === 3) break;
  }
  await settled("acks", (i) => i.num_ack_pending === 0 || i.num_ack_pending === 1);
  return { seen: seen.filter(([seq]) => seq < 7).sort((a, b) => a[0] - b[0] || a[1] - b[1]) };
});

await step("consume with a callback", async () => {
  await add("callback");
  const c = await js.consumers.get(stream, "callback");
  const seen = [];
  let done;
  const all = new Promise((resolve) => done = resolve);
  const messages = await c.consume({ max_messages: 5, threshold_messages: 2, callback: (m) => { m.ack(); seen.push(m.seq); if (seen.length === 31) done(); } });
  await all;
  await messages.close();
  await settled("callback", (i) => i.num_ack_pending === 0);
  return { seen, closed: await messages.closed() };
});
await step("consume by bytes", async () => {
  const c = await js.consumers.get(stream, { filter_subjects: "work.1" });
  const messages = await c.consume({ max_bytes: 1024 });
  return take(messages, 11, (m) => m.seq);
});
await step("consume from one that is deleted", async () => {
  await add("vanishing", { deliver_policy: "new" });
  const c = await js.consumers.get(stream, "vanishing");
  const messages = await c.consume({ abort_on_missing_resource: true, expires: 2000 });
  const seen = new Set();
  const told = (async () => { for await (const s of messages.status()) seen.add(s.type); })();
  const all = take(messages, 99).catch((err) => err);
  await settled("vanishing", (i) => i.num_waiting > 0);
  await jsm.consumers.delete(stream, "vanishing");
  const got = await Promise.race([all, pause(8000)]);
  await Promise.race([told, pause(500)]);
  return { got, seen: [...seen].sort() };
});
await step("heartbeats while nothing comes", async () => {
  await add("quiet", { deliver_policy: "new" });
  const c = await js.consumers.get(stream, "quiet");
  const messages = await c.consume({ expires: 1750, idle_heartbeat: 500, callback: () => {} });
  const types = [];
  for await (const s of messages.status()) {
    types.push(s.type);
    if (types.filter((t) => t === "heartbeat").length === 4) break;
  }
  await messages.close();
  return [...new Set(types)].sort();
});

await step("limits of pulls", async () => {
  await add("limits", { max_batch: 4, max_waiting: 1, max_expires: nanos(2000), max_bytes: 100 });
  const c = await js.consumers.get(stream, "limits");
  const results = {};
  for (const [name, o] of Object.entries({ batch: { max_messages: 5, expires: 1000 }, expires: { max_messages: 1, expires: 9000 }, bytes: { max_bytes: 5000, expires: 1000 }, allowed: { max_messages: 4, expires: 1000 } })) {
    results[name] = await c.fetch(o).then((m) => take(m, 99, brief)).catch((err) => err);
  }
  return results;
});

for (const [name, o] of Object.entries({
  "everything": {}, "a filter": { filter_subjects: "work.1" }, "filters": { filter_subjects: ["work.1", "work.2"] },
  "the last": { deliver_policy: "last" }, "the last per subject": { deliver_policy: "last_per_subject" },
  "a sequence": { deliver_policy: "by_start_sequence", opt_start_seq: 25 }, "headers": { headers_only: true, opt_start_seq: 30, deliver_policy: "by_start_sequence" },
})) {
  await step(`an ordered consumer of ${name}`, async () => {
    const c = await js.consumers.get(stream, o);
    const pending = (await c.info()).num_pending;
    return take(await c.consume(), pending, (m) => [m.seq, m.subject, m.string(), headersOf(m)]);
  });
}
await step("an ordered push consumer", async () => {
  const c = await js.consumers.getPushConsumer(stream, { filter_subjects: "work.1" });
  return take(await c.consume(), 3, (m) => [m.seq, m.subject, m.string(), m.info.pending]);
});
await step("an ordered consumer whose consumer is deleted", async () => {
  const c = await js.consumers.get(stream, { name_prefix: "mine" });
  const messages = await c.consume({ expires: 1000, idle_heartbeat: 500 });
  const seen = [];
  for await (const m of messages) {
    seen.push(m.seq);
    if (seen.length === 5) {
      const { name } = await c.info(true);
      await jsm.consumers.delete(stream, name);
    }
    if (seen.length === 31) break;
  }
  return seen;
});

await step("push", async () => {
  await add("push", { deliver_subject: createInbox(), idle_heartbeat: nanos(1000), flow_control: true, max_ack_pending: 5 });
  const c = await js.consumers.getPushConsumer(stream, "push");
  const messages = await c.consume();
  const got = await take(messages, 31, (m) => { m.ack(); return m.seq; });
  await settled("push", (i) => i.num_ack_pending === 0 && !i.push_bound);
  return { got, info: await info("push") };
});
await step("push to a queue group", async () => {
  const deliver_subject = createInbox();
  await add("shared", { deliver_subject, deliver_group: "workers" });
  const seen = [0, 0];
  const all = await Promise.all(seen.map((_, i) => js.consumers.getBoundPushConsumer({ deliver_subject, deliver_group: "workers" })
    .then((c) => c.consume({ callback: (m) => { m.ack(); seen[i]++; } }))));
  await settled("shared", (i) => i.ack_floor.stream_seq === 31);
  for (const m of all) await m.close();
  return { all: seen[0] + seen[1], both: seen.every((n) => n > 0) };
});
await step("a push consumer as a pull consumer", () => js.consumers.get(stream, "push"));
await step("heartbeats of a push consumer", async () => {
  await add("beats", { deliver_subject: createInbox(), idle_heartbeat: nanos(500), deliver_policy: "new" });
  const messages = await (await js.consumers.getPushConsumer(stream, "beats")).consume({ callback: () => {} });
  const seen = [];
  for await (const s of messages.status()) {
    seen.push(s);
    if (seen.length === 3) break;
  }
  await messages.close();
  return seen;
});

await step("a lot with flow control", async () => {
  await jsm.streams.add({ name: "much", subjects: ["much"], num_replicas: replicas });
  for (let i = 0; i < 50; i++) await Promise.all(Array.from({ length: 100 }, () => js.publish("much", "x".repeat(2000))));
  await jsm.consumers.add("much", { durable_name: "much", ack_policy: "none", deliver_subject: createInbox(), idle_heartbeat: nanos(5000), flow_control: true });
  const messages = await (await js.consumers.getPushConsumer("much", "much")).consume();
  const flow = new Set();
  (async () => { for await (const s of messages.status()) flow.add(s.type); })();
  let ordered = true, count = 0;
  for await (const m of messages) {
    ordered &&= m.seq === ++count;
    if (count === 5000) break;
  }
  await jsm.streams.delete("much");
  return { ordered, count, flow: flow.has("flow_control") };
});

await step("overflow", async () => {
  await add("overflow", { priority_groups: ["a"], priority_policy: "overflow", max_ack_pending: 50 });
  const c = await js.consumers.get(stream, "overflow");
  const few = await take(await c.fetch({ max_messages: 2, expires: 1000, group: "a", min_pending: 100 }), 99, brief);
  const many = await take(await c.fetch({ max_messages: 2, expires: 1000, group: "a", min_pending: 10 }), 99, brief);
  const acks = await take(await c.fetch({ max_messages: 2, expires: 1000, group: "a", min_ack_pending: 2 }), 99, brief);
  const wrong = await c.fetch({ max_messages: 2, expires: 1000, group: "b" }).then((m) => take(m, 99, brief)).catch((err) => err);
  const none = await c.fetch({ max_messages: 2, expires: 1000 }).then((m) => take(m, 99, brief)).catch((err) => err);
  return { few, many, acks, wrong, none };
});
await step("priorities", async () => {
  await add("priorities", { priority_groups: ["a"], priority_policy: "prioritized", deliver_policy: "new" });
  const c = await js.consumers.get(stream, "priorities");
  const fetch = async (priority) => take(await c.fetch({ max_messages: 1, expires: 3000, group: "a", priority }), 9, brief);
  const low = fetch(5);
  await settled("priorities", (i) => i.num_waiting === 1);
  const high = fetch(1);
  await settled("priorities", (i) => i.num_waiting === 2);
  await js.publish("work.1", "for the first");
  return { high: await high, low: await low };
});
await step("pinned", async () => {
  await add("pinned", { priority_groups: ["a"], priority_policy: "pinned_client", priority_timeout: nanos(1500) });
  const c = await js.consumers.get(stream, "pinned");
  const first = await c.consume({ max_messages: 5, group: "a", expires: 2000 });
  const types = new Set();
  (async () => { for await (const s of first.status()) types.add(s.type); })();
  const got = await take(first, 5, (m) => { m.ack(); return [m.seq, headersOf(m)["Nats-Pin-Id"]?.length > 5]; });
  const pinned = (await jsm.consumers.info(stream, "pinned")).priority_groups?.map((g) => ({ group: g.group, pinned: !!g.pinned_client_id }));
  await jsm.consumers.unpin(stream, "pinned", "a");
  const second = await c.consume({ max_messages: 5, group: "a", expires: 2000 });
  const later = await take(second, 5, (m) => { m.ack(); return typeof m.seq; });
  return { got, pinned, later };
});
await step("unpin without a pinned client", () => jsm.consumers.unpin(stream, "overflow", "a"));

await step("pause", async () => {
  await add("paused");
  const c = await js.consumers.get(stream, "paused");
  const answer = await jsm.consumers.pause(stream, "paused", new Date(Date.now() + 60_000));
  const during = await take(await c.fetch({ max_messages: 2, expires: 1000 }), 9, brief);
  const shown = await info("paused");
  const { paused } = await jsm.consumers.resume(stream, "paused");
  return { paused: answer.paused, during, shown, after: [paused, await take(await c.fetch({ max_messages: 2, expires: 2000 }), 9, brief)] };
});
await step("reset", async () => {
  await add("reset");
  const c = await js.consumers.get(stream, "reset");
  await take(await c.fetch({ max_messages: 10, expires: 1000 }), 99, (m) => m.ack());
  await settled("reset", (i) => i.ack_floor.stream_seq === 10);
  const back = await jsm.consumers.reset(stream, "reset", 4);
  const again = await take(await c.fetch({ max_messages: 2, expires: 1000 }), 99, brief);
  return { back: [back.reset_seq, position(back)], again };
});
await step("reset to the ack floor", async () => position(await jsm.consumers.reset(stream, "reset")));
await step("reset of one that does not exist", () => jsm.consumers.reset(stream, "missing", 1));

await step("an inactive consumer is deleted", async () => {
  await jsm.consumers.add(stream, { name: "short", ...explicit, inactive_threshold: nanos(1000) });
  await until(() => jsm.consumers.info(stream, "short").then(() => false, () => true));
  return jsm.consumers.info(stream, "short");
});
await step("a work queue", async () => {
  await jsm.streams.add({ name: "queue", subjects: ["queue.>"], retention: "workqueue", num_replicas: replicas });
  for (let i = 0; i < 5; i++) await js.publish("queue.1", `${i}`);
  await jsm.consumers.add("queue", { durable_name: "only", ...explicit });
  const second = await jsm.consumers.add("queue", { durable_name: "second", ...explicit }).catch((err) => err);
  const c = await js.consumers.get("queue", "only");
  for await (const m of await c.fetch({ max_messages: 5 })) await m.ackAck();
  await until(async () => (await jsm.streams.info("queue")).state.messages === 0);
  return { second };
});
await jsm.streams.delete("queue");
await jsm.streams.delete(stream);
await nc.close();
process.exit(0);
