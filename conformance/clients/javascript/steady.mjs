// Works, watches and publishes until it is killed; see steady_test.go.
import { jetstream } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { connect } from "./connect.mjs";
import { pause } from "./steps.mjs";

const js = jetstream(await connect({ maxReconnectAttempts: -1, reconnectTimeWait: 50, reconnectJitter: 10 }));
const consumer = (role) => js.consumers.get("JOBS", `javascript-${role}`);

async function finish(role, messages) {
  for await (const m of messages) {
    m.ack();
    console.log(role, m.string());
  }
}

// consume reports a pull that asks for more than the buffer holds.
async function consume(role, options) {
  const messages = await (await consumer(role)).consume({ ...options });
  finish(role, messages);
  for await (const { type, options: pull } of messages.status()) {
    if (type === "next" && (pull.batch > options.max_messages || pull.max_bytes > options.max_bytes)) console.log(`${role} asks for too much: ${JSON.stringify(pull)}`);
  }
}

async function fetch() {
  const from = await consumer("fetcher");
  for (;;) await finish("fetcher", await from.fetch({ max_messages: 50 })).catch((err) => console.log(`fetch fails: ${err}`));
}

async function watch() {
  for await (const entry of await (await new Kvm(js).open("STATE")).watch()) console.log("watcher", entry.string());
}

async function readInOrder() {
  if (!process.env.PLANNED) return;
  for await (const m of await (await js.consumers.get("JOBS")).consume()) console.log("ordered", m.string());
}

async function publish() {
  for (;; await pause(50)) await js.publish("results", "", { timeout: 500 }).then(() => console.log("publisher"), () => {});
}

await Promise.all([consume("worker", { max_messages: 100 }), consume("bytes", { max_bytes: 10000 }), fetch(), watch(), readInOrder(), publish()]);
