// A NestJS microservice and its clients: requests, events, headers, queue groups, errors.
import "reflect-metadata";
import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { ClientProxyFactory, Ctx, EventPattern, MessagePattern, NatsRecordBuilder, Payload, RpcException, Transport } from "@nestjs/microservices";
import { headers } from "@nats-io/transport-node";
import { firstValueFrom, from, lastValueFrom, timeout, toArray } from "rxjs";
import { pause, step, until } from "../javascript/steps.mjs";

const servers = process.argv[2].split(",").map((url) => url.replace("nats://", ""));
const events = [];

class Handlers {
  sum(numbers) { return numbers.reduce((a, b) => a + b, 0); }
  echo(data, context) { return { data, subject: context.getSubject(), header: context.getHeaders()?.get("X-Version") }; }
  count(n) { return from(Array.from({ length: n }, (_, i) => i)); }
  fail() { throw new RpcException({ status: "error", message: "refused" }); }
  created(order) { events.push(order); }
}
// decorate does what a compiler makes of decorators.
const decorate = (name, decorator) => {
  Reflect.decorate([decorator], Handlers.prototype, name, Object.getOwnPropertyDescriptor(Handlers.prototype, name));
  Payload()(Handlers.prototype, name, 0);
  Ctx()(Handlers.prototype, name, 1);
};
decorate("sum", MessagePattern("math.sum"));
decorate("echo", MessagePattern("echo.*"));
decorate("count", MessagePattern({ cmd: "count" }));
decorate("fail", MessagePattern("fail"));
decorate("created", EventPattern("order.created"));
class App {}
const { Controller } = await import("@nestjs/common");
Controller()(Handlers);
Module({ controllers: [Handlers] })(App);

const services = [];
for (let i = 0; i < 2; i++) {
  const service = await NestFactory.createMicroservice(App, { transport: Transport.NATS, options: { servers, queue: "shop", gracefulShutdown: true }, logger: false });
  await service.listen();
  services.push(service);
}
const client = ClientProxyFactory.create({ transport: Transport.NATS, options: { servers } });
await client.connect();
const ask = (pattern, data) => firstValueFrom(client.send(pattern, data).pipe(timeout(5000)));

await step("a request", () => ask("math.sum", [1, 2, 3]));
await step("a request by a wildcard", () => ask("echo.me", { a: 1 }));
await step("headers", () => {
  const h = headers();
  h.set("X-Version", "1.0.0");
  return ask("echo.me", new NatsRecordBuilder({ a: 1 }).setHeaders(h).build());
});
await step("a stream of answers", () => lastValueFrom(client.send({ cmd: "count" }, 5).pipe(toArray())));
await step("an error", () => ask("fail", {}).catch((err) => ({ refused: err })));
await step("a request that nobody serves", () => ask("nowhere", {}).catch((err) => ({ refused: err.message ?? err })));
await step("requests at once", async () => (await Promise.all(Array.from({ length: 200 }, (_, i) => ask("math.sum", [i, 1])))).reduce((a, b) => a + b));
await step("an event reaches one of two", async () => {
  await Promise.all(Array.from({ length: 20 }, (_, i) => lastValueFrom(client.emit("order.created", i), { defaultValue: null })));
  await until(() => events.length >= 20);
  await pause(100);
  return events.sort((a, b) => a - b);
});
await step("the status of the client", () => firstValueFrom(client.status));
await step("the services end", async () => {
  for (const service of services) await service.close();
  // The client's server may not know yet that the subscriptions have ended. This request then times
  // out, and only the next one is refused.
  await ask("math.sum", [1]).catch(() => {});
  return ask("math.sum", [1]).catch((err) => ({ refused: err.message ?? err }));
});
await client.close();
process.exit(0);
