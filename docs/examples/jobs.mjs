// A worker for ../queues.md, on the library of ../application.md. Put your code into work.
// Needs: npm install @nats-io/transport-node ./weir-jobs-*.tgz
import { hostname } from "node:os";
import { unescape } from "node:querystring";
import { setTimeout as sleep } from "node:timers/promises";
import { Queue } from "weir-jobs";
import { connect } from "weir-jobs/node";

// work does one job. This example takes some seconds, and fails if the job says so.
async function work({ subject, data, signal }) {
  if (data.fail) throw new Error("the service is down");
  await sleep(1000 * (data.seconds ?? 0), null, { signal });
  console.log(`${subject}: done`);
}

const name = `worker-${hostname()}-${process.pid}`;
// The client ignores "user:password@" and "token@" in a URL, so they become options.
const inURL = /([^/,:\s]+)(?::([^/,]*))?@/g;
const [, user, pass] = inURL.exec(process.env.NATS_URL ?? "")?.map((s) => s && unescape(s)) ?? [];
const login = pass === undefined ? { token: user } : { user, pass };
const servers = process.env.NATS_URL?.replace(inURL, "").split(",");
const nc = await connect({ servers, ...login, name });

const worker = await new Queue(nc).work({ "": work }); // for jobs of any kind
for (const signal of ["SIGTERM", "SIGINT"]) {
  process.once(signal, () => worker.stop().finally(() => nc.close()));
}
console.log(`${name} is ready`);
