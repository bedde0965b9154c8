// Makes each call of the TypeScript library, as ../tour does with Go's.
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@nats-io/transport-node";
import { PermanentError, PutOffError, Queue, type RunningJob, type State } from "weir-jobs";

type Jobs = { task: string };

process.on("uncaughtException", (error) => {
  console.log(`failed: ${error.message}`);
  process.exit(1);
});
const [role, user, queue] = process.argv.slice(2);
const nc = await connect({ servers: process.env.NATS_URL?.split(","), user, pass: "secret" });
const q = await open();

async function open(): Promise<Queue<Jobs>> {
  if (queue !== "named") return new Queue(nc);
  if (role === "declare") return Queue.declare(nc, "mail");
  if (role === "administer") return Queue.declare(nc, "mail", { attempts: 6, maxBytes: 1 << 20 });
  return Queue.open(nc, "mail");
}

async function task(job: RunningJob<string>) {
  console.log("began", job.data);
  if (job.data === "fail") throw new PermanentError("as told");
  if (job.data === "put off") throw new PutOffError(3600_000);
  if (job.data === "hang") {
    await once(job.signal, "abort");
    console.log("aborted");
  }
  job.setProgress(1);
  return job.data;
}

async function add() {
  await q.add("task", "low", { priority: "low" });
  await q.add("task", "high", { priority: "high", key: "k", track: true });
  const options = { priority: "normal", idempotencyKey: "i" };
  await q.addMany("task", [{ data: "normal", options }]);
  await q.add("task", "later", { key: "later", delay: 3600_000 });
  await q.repeat("hourly", "task", "hourly", { every: 3600_000, skipUnfinished: true });
}

/** Adds a tracked job, and returns its ref when it has a state. */
async function begin(data: string, state: State) {
  const { ref } = await q.add("task", data, { track: true });
  while ((await q.get(ref))?.state !== state) await sleep(20);
  return ref;
}

async function follow() {
  const done = (await q.add("task", "wanted", { track: true })).ref;
  console.log("wait", await q.wait(done));
  console.log("remove", await q.remove(done));
  console.log("cancel", await q.cancel(await begin("hang", "running")));
  console.log("repeats", (await q.repeats()).length);
  console.log("removeRepeat", await q.removeRepeat("hourly"));
  console.log("removeDelayed", await q.removeDelayed("task", "later"));
}

async function repair() {
  const dead = [];
  for (let i = 0; i < 3; i++) dead.push(await begin("fail", "dead"));
  const retrying = await begin("put off", "retrying");
  await q.pause();
  const counts = await q.count();
  console.log("count", counts.retrying, counts.dead, counts.ended, counts.paused);
  for (const state of ["waiting", "delayed", "running", "retrying", "dead", "ended"] as const) {
    console.log("list", state, (await q.list(state)).jobs.length);
  }
  console.log("retry", await q.retry(retrying), await q.retry(dead[0]));
  console.log("remove", await q.remove(dead[1]));
  console.log("clearDead", await q.clearDead({ allTenants: true }));
  console.log("retryAll", await q.retryAll("dead"));
  console.log("clear", await q.clear({ allTenants: true }));
  await q.resume();
}

if (role === "add") await add();
if (role === "work") {
  const onError = (error: Error) => console.log("reported:", error.message);
  const stopped = once(process, "SIGTERM");
  const worker = await q.work({ task }, { onError, cancellable: true });
  await stopped;
  await worker.stop();
}
if (role === "administer") {
  await follow();
  await repair();
}
await nc.close();
