import { type JobHandlers, Queue } from "weir-jobs";
import { connect } from "weir-jobs/node";
import { cleanUp, type Email, makeInvoice, sendEmail } from "./business.js";

type Jobs = { email: Email; invoice: number; cleanup: null };
const handlers: JobHandlers<Jobs> = {
  email: (job) => sendEmail(job.data),
  invoice: (job) => makeInvoice(job.data),
  cleanup: () => cleanUp(),
};

const { NATS_URL, NATS_USER: user, NATS_PASSWORD: pass } = process.env;
const nc = await connect({ servers: NATS_URL?.split(","), user, pass });
const queue = await Queue.declare<Jobs>(nc, "shop");
const worker = await queue.work(handlers, { concurrency: 10 });
process.once("SIGTERM", () => worker.stop().finally(() => nc.close()));

const atNight = { cron: "0 4 * * *", zone: "Europe/Berlin" };
await queue.repeat("nightly", "cleanup", null, atNight);
await queue.add("email", { to: "ada@example.com" });
await queue.add("email", { to: "bob@example.com" }, { delay: 3600_000 });
const { ref } = await queue.add("invoice", 17, { track: true });
console.log("invoice:", await queue.wait(ref));
