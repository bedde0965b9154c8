// An object of 50 MB. On a busy machine the client cannot always read it from nats-server, so
// large.want has the expected output.
import { jetstream } from "@nats-io/jetstream";
import { Objm } from "@nats-io/obj";
import { connect, replicas } from "./connect.mjs";
import { info, read, stream } from "./objectparts.mjs";
import { step } from "./steps.mjs";

const nc = await connect();
const files = await new Objm(jetstream(nc, { timeout: 60_000 })).create("files", { replicas });
await step("a large object", async () => info(await files.put({ name: "large" }, stream(50_000_000, 100))));
await step("get it", async () => read(await files.get("large")));
await step("put while another client gets", async () => {
  const other = await connect();
  const theirs = await new Objm(jetstream(other)).open("files");
  const [got] = await Promise.all([theirs.get("large").then(read), files.put({ name: "second" }, stream(5_000_000, 10))]);
  await other.close();
  return got.error ?? got.size;
});
await nc.close();
process.exit(0);
