// Object stores: put, get, links, updates, watch, seal.
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { headers } from "@nats-io/nats-core";
import { Objm } from "@nats-io/obj";
import { connect, replicas } from "./connect.mjs";
import { info, read, stream } from "./objectparts.mjs";
import { pause, step, take } from "./steps.mjs";

const nc = await connect();
const objm = new Objm(jetstream(nc));
const jsm = await jetstreamManager(nc);
const status = ({ streamInfo, si: _, ...rest }) => ({ ...rest, config: streamInfo.config, messages: streamInfo.state.messages });

for (const [name, options] of Object.entries({
  "no options": {},
  "all options": { description: "files", ttl: 60_000_000_000, storage: "memory", max_bytes: 1_000_000, metadata: { team: "shop" }, compression: true },
})) {
  await step(`a store with ${name}`, async () => status(await (await objm.create("option", { replicas, ...options })).status()));
  await jsm.streams.delete("OBJ_option").catch(() => {});
}
await step("open one that does not exist", () => objm.open("missing"));
await step("a store with a wrong name", () => objm.create("a.b"));

const files = await objm.create("files", { replicas });
await step("put a blob", async () => info(await files.putBlob({ name: "hello", description: "a greeting", metadata: { lang: "en" } }, new TextEncoder().encode("hello world"))));
await step("get a blob", () => files.getBlob("hello"));
await step("put an empty blob", async () => info(await files.putBlob({ name: "empty" }, new Uint8Array(0))));
await step("get an empty blob", async () => (await files.getBlob("empty")).length);
await step("put a stream of small chunks", async () => {
  const h = headers();
  h.set("Kind", "test");
  return info(await files.put({ name: "small chunks", headers: h, options: { max_chunk_size: 1000 } }, stream(100_000, 10)));
});
await step("get a stream", async () => read(await files.get("small chunks")));
await step("get a missing object", () => files.get("missing"));
await step("get a missing blob", () => files.getBlob("missing"));
await step("info of a missing object", () => files.info("missing"));
await step("replace", async () => info(await files.putBlob({ name: "hello" }, new TextEncoder().encode("bye"))));
await step("replace with the previous revision", async () => info(await files.putBlob({ name: "hello" }, new TextEncoder().encode("again"), { previousRevision: (await files.info("hello")).revision })));
await step("replace with an old revision", () => files.putBlob({ name: "hello" }, new TextEncoder().encode("never"), { previousRevision: 1 }));
await step("the old one stays", () => files.getBlob("hello"));
await step("rename and describe", () => files.update("hello", { name: "greeting", description: "renamed", metadata: { a: "b" } }));
await step("rename to a name that exists", () => files.update("greeting", { name: "empty" }));
await step("update a missing object", () => files.update("missing", { name: "x" }));
await step("link", async () => info(await files.link("shortcut", await files.info("greeting"))));
await step("get through a link", () => files.getBlob("shortcut"));
await step("link to a link", async () => files.link("second", await files.info("shortcut")));
await step("link to a store", async () => info(await files.linkStore("other store", await objm.create("others", { replicas }))));
await step("get a link to a store", () => files.getBlob("other store"));
await step("list", async () => (await files.list()).map(info).sort((a, b) => a.name < b.name ? -1 : 1));
for (const options of [{}, { includeHistory: true }, { ignoreDeletes: true }]) {
  await step(`watch ${JSON.stringify(options)}`, async () => {
    const watcher = await files.watch(options);
    const seen = (async () => {
      const all = [];
      for await (const i of watcher) {
        if (i.name === "watched" && i.isUpdate) break;
        all.push(i.name);
      }
      return all.sort();
    })();
    await pause(100);
    await files.putBlob({ name: "watched" }, new Uint8Array(1));
    return seen;
  });
}
await step("delete", () => files.delete("greeting"));
await step("delete it again", () => files.delete("greeting"));
await step("delete a missing object", () => files.delete("missing"));
await step("get what was deleted", () => files.getBlob("greeting"));
await step("info of what was deleted", async () => info(await files.info("greeting")));
await step("a link to nothing", () => files.getBlob("shortcut"));
await step("more than the store may have", async () => {
  const small = await objm.create("little", { replicas, max_bytes: 10_000 });
  return small.put({ name: "much" }, stream(200_000, 2));
});
await step("status", async () => status(await files.status()));
await step("seal", async () => status(await files.seal()));
await step("put into a sealed store", () => files.putBlob({ name: "late" }, new Uint8Array(1)));
await step("list of the stores", async () => (await take(objm.list(), 99, (s) => s.bucket)).sort());
await step("destroy", () => files.destroy());
for (const name of ["others", "little"]) await jsm.streams.delete(`OBJ_${name}`);
await nc.close();
process.exit(0);
