// Key-value stores: every operation and option, watchers, history, messages that expire.
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { nanos } from "@nats-io/nats-core";
import { Kvm } from "@nats-io/kv";
import { connect, replicas } from "./connect.mjs";
import { pause, step, take, until } from "./steps.mjs";

const nc = await connect();
const kvm = new Kvm(jetstream(nc));
const jsm = await jetstreamManager(nc);
const entry = (e) => e && [e.key, e.revision, e.operation, e.string(), e.length, e.delta, e.isUpdate];
const status = async (kv) => {
  const { streamInfo, si: _, ...rest } = await kv.status();
  return { ...rest, config: streamInfo.config, state: streamInfo.state };
};

for (const [name, options] of Object.entries({
  "no options": {},
  "all options": {
    description: "prices", history: 5, max_bytes: 100_000, maxValueSize: 1000, ttl: 60_000, storage: "memory",
    republish: { src: ">", dest: "changes.>" }, compression: true, metadata: { team: "shop" }, markerTTL: 30_000,
  },
  "too much history": { history: 65 },
  "placement": { placement: { cluster: "nowhere" } },
  "no direct gets": { allow_direct: false },
})) {
  await step(`a bucket with ${name}`, async () => {
    const kv = await kvm.create("option", { replicas, ...options });
    await kv.put("a", "1");
    return status(kv);
  });
  await jsm.streams.delete("KV_option").catch(() => {});
}
await step("a bucket with a wrong name", () => kvm.create("a.b"));
await step("open one that does not exist", async () => (await kvm.open("missing")).get("a"));

const kv = await kvm.create("prices", { replicas, history: 5 });
await step("create it again", async () => status(await kvm.create("prices", { replicas, history: 5 })));
await step("create it differently", async () => status(await kvm.create("prices", { replicas, history: 7 })));
await step("put", () => kv.put("apple", "1"));
await step("put nothing", () => kv.put("nothing", ""));
await step("put binary", () => kv.put("binary", new Uint8Array([0, 255, 10, 13])));
await step("get", () => kv.get("apple").then(entry));
await step("get bytes", async () => [...(await kv.get("binary")).value]);
await step("get a missing key", () => kv.get("pear"));
await step("get by revision", () => kv.get("apple", { revision: 1 }).then(entry));
await step("get by the revision of another key", () => kv.get("apple", { revision: 2 }));
await step("get by a revision to come", () => kv.get("apple", { revision: 99 }));
for (const key of ["a b", ".a", "a.", "a*", "a>", "", "a=b/c_d-e", "ä", "a..b"]) await step(`the key '${key}'`, async () => [typeof await kv.put(key, "x"), (await kv.get(key))?.string()]);
await step("create a key", () => kv.create("plum", "1"));
await step("create a key that exists", () => kv.create("plum", "2"));
await step("update", async () => kv.update("plum", "2", (await kv.get("plum")).revision));
await step("update with an old revision", () => kv.update("plum", "3", 1));
await step("put with the previous revision", async () => kv.put("plum", "4", { previousSeq: (await kv.get("plum")).revision }));
await step("delete with an old revision", () => kv.delete("plum", { previousSeq: 1 }));
await step("delete", async () => [await kv.delete("plum"), entry(await kv.get("plum"))]);
await step("create a deleted key", () => kv.create("plum", "5"));
await step("history", async () => take(await kv.history({ key: "plum" }), 99, entry));
await step("history of all", async () => take(await kv.history(), 99, entry));
await step("purge with an old revision", () => kv.purge("plum", { previousSeq: 1 }));
await step("purge", async () => [await kv.purge("plum"), await take(await kv.history({ key: "plum" }), 99, entry)]);
await step("keys", async () => (await take(await kv.keys(), 99)).sort());
await step("keys by a filter", async () => take(await kv.keys("a*"), 99));
await step("keys by filters", async () => take(await kv.keys(["apple", "binary"]), 99));
await step("keys of nothing", async () => take(await kv.keys("none.>"), 99));

for (let i = 0; i < 3; i++) for (const key of ["x.a", "x.b", "y.a"]) await kv.put(key, `${i}`);
await kv.delete("x.b");
for (const [name, options] of Object.entries({
  "one key": { key: "x.a" }, "a wildcard": { key: "x.*" }, "several": { key: ["x.*", "y.*"] },
  "history": { key: "x.>", include: "history" }, "updates": { key: "x.>", include: "updates" },
  "no deletes": { key: "x.>", ignoreDeletes: true }, "headers only": { key: "x.>", headers_only: true },
  "a revision": { key: "x.>", resumeFromRevision: 20 },
})) {
  await step(`watch ${name}`, async () => {
    const watcher = await kv.watch(options);
    const seen = [];
    const all = (async () => {
      for await (const e of watcher) {
        seen.push(entry(e));
        if (e.key === "x.a" && e.string() === "end" || e.length === 3 && e.isUpdate) return;
      }
    })();
    await pause(100);
    await kv.put("x.a", "end");
    await all;
    await kv.put("x.a", "0");
    return seen;
  });
}
await step("two clients watch", async () => {
  const other = await connect();
  const theirs = await (await new Kvm(jetstream(other)).open("prices")).watch({ key: "both" });
  const ours = await kv.watch({ key: "both" });
  const value = (e) => [e.revision, e.string()];
  const both = Promise.all([take(theirs, 3, value), take(ours, 3, value)]);
  for (let i = 0; i < 3; i++) await kv.put("both", `${i}`);
  const seen = await both;
  await other.close();
  return seen;
});

await step("a value that expires", async () => {
  const short = await kvm.create("short", { replicas, ttl: 1000 });
  await short.put("a", "1");
  await until(async () => !(await short.get("a")));
  // Each replica of nats-server lets it expire by itself.
  await until(async () => (await jsm.streams.info("KV_short")).state.messages === 0);
  return take(await short.keys(), 99);
});
await step("a key that expires and its marker", async () => {
  const marked = await kvm.create("marked", { replicas, markerTTL: 2000 });
  const watcher = await marked.watch();
  const seen = take(watcher, 2, entry);
  await marked.create("lock", "mine", "1s");
  const taken = await marked.create("lock", "yours", "1s").catch((err) => err);
  const both = await seen;
  return { taken, both, again: await marked.create("lock", "yours") };
});
await step("a purge that expires", async () => {
  const marked = await kvm.open("marked");
  await marked.purge("lock", { ttl: "1s" });
  await until(async () => (await jsm.streams.info("KV_marked")).state.messages === 0);
});
await step("a key that expires where none may", () => kv.create("z", "1", "1s"));
await step("a value that is too large", async () => (await kvm.create("small", { maxValueSize: 10 })).put("a", "x".repeat(100)));
await step("a full bucket", async () => {
  const full = await kvm.create("full", { max_bytes: 300 });
  await full.put("a", "x".repeat(100));
  return full.put("b", "x".repeat(200));
});
await step("mirror and sources of buckets", async () => {
  const copy = await kvm.create("copy", { replicas, sources: [{ name: "prices" }] });
  await until(async () => await copy.get("apple"));
  return { entry: (await copy.get("apple")).string(), config: (await copy.status()).streamInfo.config };
});
await step("codecs", async () => {
  const coded = await kvm.create("coded", { codec: {
    key: { encode: (k) => btoa(k).replaceAll("=", "_"), decode: (k) => atob(k.replaceAll("_", "=")) },
    value: { encode: (v) => new TextEncoder().encode(`<${v}>`), decode: (v) => v },
  } });
  await coded.put("with space", "1");
  return [entry(await coded.get("with space")), await take(await coded.keys(), 9)];
});
await step("list of the buckets", async () => (await take(kvm.list(), 99, (s) => s.bucket)).sort());
await step("destroy", () => kv.destroy());
// A cluster of nats-server may not answer for a moment after the deletion.
if (replicas === 1) await step("use after it", () => kv.get("apple"));
for (const name of ["short", "marked", "small", "full", "copy", "coded"]) await jsm.streams.delete(`KV_${name}`);
await nc.close();
process.exit(0);
