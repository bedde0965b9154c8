// A worker for the stream JOBS of ../jobs.md. Put your code into work.
// Needs: npm install @nats-io/transport-node @nats-io/jetstream
import { hostname } from "node:os";
import { unescape } from "node:querystring";
import { setTimeout as sleep } from "node:timers/promises";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, nanos } from "@nats-io/transport-node";

// Permanent marks a failure that no retry can cure.
class Permanent extends Error {}

// work does one job. This example takes some seconds, and fails if the job says so.
async function work(text) {
  let job;
  try {
    job = JSON.parse(text);
  } catch (error) {
    throw new Permanent(`permanent: ${error.message}`);
  }
  if (job.fail) throw new Error("the service is down");
  await sleep(1000 * (job.seconds ?? 0));
}

// run does a job, and tells the server how it has ended.
async function run(job) {
  running++;
  const progress = setInterval(() => job.working(), 2000); // a long job stays with this worker
  const limit = setTimeout(() => clearInterval(progress), 3600_000); // for an hour
  try {
    await work(job.string());
    console.log(`${job.subject}: done`);
    job.ack();
  } catch (error) {
    const reason = error?.message ?? String(error);
    console.log(`${job.subject}: failed: ${reason}`);
    if (error instanceof Permanent) job.term(reason);
    else nc.publish(job.reply, `-NAK ${JSON.stringify({ reason })}`); // job.nak, with a reason
  } finally {
    clearInterval(progress);
    clearTimeout(limit);
    running--;
    deadline.refresh();
  }
}

const atOnce = 4;
const name = `worker-${hostname()}-${process.pid}`;
// The client ignores "user:password@" and "token@" in a URL, so they become options.
const inURL = /([^/,:\s]+)(?::([^/,]*))?@/g;
const [, user, pass] = inURL.exec(process.env.NATS_URL ?? "")?.map((s) => s && unescape(s)) ?? [];
const login = pass === undefined ? { token: user } : { user, pass };
const servers = process.env.NATS_URL?.replace(inURL, "").split(",");
const nc = await connect({ servers, ...login, name, maxReconnectAttempts: -1 });
const manager = await jetstreamManager(nc);
const config = {
  durable_name: "workers",
  filter_subject: "jobs.>",
  ack_policy: "explicit",
  ack_wait: nanos(30_000),
  max_deliver: 5,
  metadata: {
    "weir.worker_in_flight": String(atOnce),
    "weir.ack_wait_after_disconnect": "5s",
    "weir.retry_after": "1s,30s,10m",
    "weir.fair_by": "subject:2",
    "weir.dead_letter": "dead.jobs",
  },
};
await manager.consumers.info("JOBS", "workers").catch((error) => { // one that exists stays as it is
  if (error.code !== 10014) throw error; // 10014: it does not exist
  return manager.consumers.add("JOBS", config);
});
const consumer = await jetstream(nc).consumers.get("JOBS", "workers");

let stopping = false;
let running = 0;
// Without a server, the client waits for ever. So a stop ends at most 5 s after the last job.
const deadline = setTimeout(() => {
  if (!stopping || running > 0) return;
  console.error("no server answers, so the last jobs may run again");
  process.exit(1);
}, 5000).unref();
for (const signal of ["SIGTERM", "SIGINT"]) {
  process.once(signal, () => {
    stopping = true;
    deadline.refresh();
  });
}

// takeJobs runs one job after the other. It asks only when it is free, so a stop leaves none behind.
async function takeJobs() {
  while (!stopping && !nc.isClosed()) {
    try {
      const job = await consumer.next({ expires: 2000 });
      if (job) await run(job);
    } catch (error) {
      console.error(error.message);
      await sleep(1000);
    }
  }
}

console.log(`${name} is ready`);
await Promise.all(Array.from({ length: atOnce }, takeJobs));
await nc.drain();
