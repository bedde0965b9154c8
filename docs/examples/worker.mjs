// Processes the orders of each customer in order.
// Needs: npm install @nats-io/transport-node @nats-io/jetstream
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";

const nc = await connect({ pingInterval: 5000, timeout: 2000 });
const manager = await jetstreamManager(nc);
await manager.consumers.add("ORDERS", {
  durable_name: "shipping",
  ack_policy: "explicit",
  metadata: { "weir.order_by": "subject:2" },
});
const worker = await jetstream(nc).consumers.get("ORDERS", "shipping");
for await (const order of await worker.consume()) {
  console.log(`${order.subject}: ${order.string()}`);
  order.ack(); // the customer's next order can be delivered
}
