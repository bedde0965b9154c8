// Moleculer nodes that find each other over NATS: balanced actions, events, errors, streams.
import { Readable } from "node:stream";
import moleculer from "moleculer";
import { step, until } from "../javascript/steps.mjs";

const { ServiceBroker, Errors } = moleculer;
const seen = { events: [], groups: [], everywhere: [] };

const broker = (nodeID, options = {}) => new ServiceBroker({
  nodeID, logger: false, requestTimeout: 30_000, heartbeatInterval: 1,
  transporter: process.argv[2], ...options,
});
const math = {
  name: "math",
  actions: {
    add: (ctx) => ctx.params.a + ctx.params.b,
    where: (ctx) => ({ caller: ctx.caller, meta: ctx.meta.user, hops: ctx.level }),
    fail() { throw new Errors.MoleculerClientError("refused", 422, "REFUSED", { a: 1 }); },
    long: (ctx) => "x".repeat(ctx.params.length),
    async size(ctx) {
      let size = 0;
      for await (const chunk of ctx.params) size += chunk.length;
      return size;
    },
  },
  events: {
    "order.created": { group: "mail", handler(ctx) { seen.groups.push(ctx.params); } },
    "order.*": { group: "audit", handler(ctx) { seen.events.push(`${ctx.eventName} ${ctx.params}`); } },
    "cache.clean": (ctx) => { seen.everywhere.push(ctx.nodeID); },
  },
};

// With its own balancer switched off, Moleculer has queue groups of NATS choose the node.
for (const [kind, options] of Object.entries({ "its own balancer": {}, "queue groups": { disableBalancer: true } })) {
  const namespace = kind.replaceAll(" ", "-");
  const workers = ["worker-1", "worker-2"].map((id) => {
    const worker = broker(id, { namespace, ...options });
    worker.createService(math);
    return worker;
  });
  const client = broker("client", { namespace, ...options });
  await step(`${kind}: start`, async () => {
    await Promise.all([...workers, client].map((b) => b.start()));
    await client.waitForServices("math", 10_000);
    // A node joins its queue groups a second after its start, but may name its services earlier.
    for (const { transit } of options.disableBalancer ? [...workers, client] : []) {
      await until(() => transit.tx.subscriptions.length > 0);
      await transit.tx.client.flush();
    }
    await until(async () => (await client.call("$node.list")).filter((n) => n.available).length === 3);
  });
  await step(`${kind}: an action`, () => client.call("math.add", { a: 1, b: 2 }));
  await step(`${kind}: its context`, () => client.call("math.where", {}, { meta: { user: "ann" } }));
  await step(`${kind}: an action of one node`, () => client.call("math.add", { a: 1, b: 2 }, { nodeID: "worker-2" }));
  await step(`${kind}: an error`, () => client.call("math.fail").catch((err) => [err.name, err.code, err.type, err.data, err.message]));
  await step(`${kind}: a long answer`, async () => (await client.call("math.long", { length: 900_000 })).length);
  await step(`${kind}: actions at once`, async () => {
    const sums = await Promise.all(Array.from({ length: 300 }, (_, i) => client.call("math.add", { a: i, b: 1 })));
    return sums.reduce((a, b) => a + b);
  });
  await step(`${kind}: a stream`, () => client.call("math.size", Readable.from(Array.from({ length: 50 }, () => Buffer.alloc(10_000))), { nodeID: "worker-1" }));
  await step(`${kind}: events`, async () => {
    seen.events.length = seen.groups.length = seen.everywhere.length = 0;
    for (let i = 0; i < 20; i++) await client.emit("order.created", i);
    await client.emit("order.paid", 20);
    await client.broadcast("cache.clean");
    await until(() => seen.groups.length >= 20 && seen.events.length >= 21 && seen.everywhere.length >= 2);
    return [seen.groups.sort((a, b) => a - b), seen.events.sort(), seen.everywhere.length];
  });
  await step(`${kind}: ping`, async () => Object.keys(await client.ping()).sort());
  await step(`${kind}: one worker ends`, async () => {
    await workers[0].stop();
    await until(async () => !(await client.call("$node.list")).find((n) => n.id === "worker-1")?.available);
    return client.call("math.add", { a: 2, b: 2 });
  });
  await step(`${kind}: the other one, too`, async () => {
    await workers[1].stop();
    return client.call("math.add", { a: 2, b: 2 }, { timeout: 500 }).catch((err) => [err.name, err.type]);
  });
  await client.stop();
}
process.exit(0);
