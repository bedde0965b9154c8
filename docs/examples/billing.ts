// Adds a job to the queue of app.ts for each order, as ../processing.md describes it.
// Needs: npm install @nats-io/jetstream
import { jetstream } from "@nats-io/jetstream";
import { Queue } from "weir-jobs";
import { connect } from "weir-jobs/node";

const { NATS_URL, NATS_USER: user, NATS_PASSWORD: pass } = process.env;
const nc = await connect({ servers: NATS_URL?.split(","), user, pass });
const shop = await Queue.open<{ invoice: number }>(nc, "shop");
const billing = await jetstream(nc).consumers.get("ORDERS", "billing");
for await (const order of await billing.consume()) {
  await shop.add("invoice", order.seq, {
    idempotencyKey: `order-${order.seq}`,
  });
  order.ack();
}
