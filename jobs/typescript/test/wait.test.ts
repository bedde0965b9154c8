import assert from "node:assert/strict";
import { test } from "node:test";
import { Queue } from "../src/index.js";
import { FakeConnection } from "./connection.js";

test("a wait outlasts an outage, and keeps to its job", async (t) => {
  const outage = 300_000;
  const c = new FakeConnection(t, ({ data }) => {
    const job = { ref: "t.k.key~id", seq: 7 };
    if (data !== JSON.stringify(job)) return { job: { ...job, state: "running" } };
    return Date.now() > end ? { job: { state: "done", output: 42 } } : undefined;
  });
  const end = Date.now() + outage;
  const waiting = new Queue(c.nc).wait("t.k.key");
  const took = await c.timeOf(waiting);
  assert.equal(await waiting, 42);
  assert.ok(took < outage + 30_000, `it took ${took} ms`);
});
