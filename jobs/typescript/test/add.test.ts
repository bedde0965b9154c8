import assert from "node:assert/strict";
import { test } from "node:test";
import { codes } from "../src/answer.js";
import { type Added, type AddManyError, Queue, UnknownOutcomeError } from "../src/index.js";
import { FakeConnection, type Sent } from "./connection.js";

const numbers = (length: number) => Array.from({ length }, (_, data) => ({ data }));

const dataOf = (bundle: Sent) => bundle.data.split("\n").filter((_, i) => i > 0 && i % 2 === 0);

const manyAdds: Record<string, (c: FakeConnection) => Promise<PromiseSettledResult<Added>[]>> = {
  "waiting adds": ({ nc }) =>
    Promise.allSettled(numbers(3000).map(({ data }) => new Queue(nc).add("number", data))),
  "the jobs of addMany": ({ nc }) =>
    new Queue(nc).addMany("number", numbers(3000)).catch((error: AddManyError) => error.outcomes),
};

for (const [name, add] of Object.entries(manyAdds)) {
  test(`without any answer, ${name} fail together after one patience`, async (t) => {
    const c = new FakeConnection(t, ({ subject }) =>
      subject.includes(".COUNT.") ? {} : undefined,
    );
    await new Queue(c.nc).count();
    const adding = add(c);
    const took = await c.timeOf(adding);
    assert.ok(took >= 30_000 && took <= 40_000, `it took ${took} ms`);
    const unknown = (await adding).filter(
      (outcome) => outcome.status === "rejected" && outcome.reason instanceof UnknownOutcomeError,
    );
    assert.equal(unknown.length, 3000);
  });
}

for (const [name, add] of Object.entries(manyAdds)) {
  test(`${name} share bundles, keep their order, and have an outcome each`, async (t) => {
    const error = { err_code: codes.tooLarge, description: "too large" };
    const outcomeOf = (data: string) => (data === "500" ? { error } : { seq: +data });
    const c = new FakeConnection(t, (m) => ({ added: dataOf(m).map(outcomeOf) }));
    const outcomes = await add(c);
    assert.equal(c.sent.length, 3);
    assert.deepEqual(
      c.sent.flatMap(dataOf),
      numbers(3000).map(({ data }) => `${data}`),
    );
    assert.deepEqual(
      outcomes.map((o) => (o.status === "fulfilled" ? o.value.seq : o.reason.message)),
      numbers(3000).map(({ data }) => (data === 500 ? "too large (error 10054)" : data)),
    );
  });
}

test("a large batch on a thin line is sent once", async (t) => {
  let busyUntil = 0;
  const c = new FakeConnection(t, (m) => {
    busyUntil = Math.max(busyUntil, Date.now()) + m.data.length * 0.002; // 4 Mbit/s
    const answer = { added: dataOf(m).map(() => ({ seq: 1 })) };
    return new Promise((resume) => setTimeout(() => resume(answer), busyUntil + 200 - Date.now()));
  });
  const items = numbers(1200).map(() => ({ data: "x".repeat(20_000) }));
  const adding = new Queue(c.nc).addMany("text", items);
  await c.timeOf(adding);
  assert.ok((await adding).every((outcome) => outcome.status === "fulfilled"));
  assert.equal(c.sent.flatMap(dataOf).length, items.length);
});

test("a server that never answers is named soon", async (t) => {
  const c = new FakeConnection(t, () => undefined);
  const took = await c.timeOf(assert.rejects(new Queue(c.nc).add("n", 1), /needs Weir 0.11.0/));
  assert.ok(took < 10_000, `it took ${took} ms`);
});

test("a queue refuses a connection of nats 2, and a name in place of a connection", (t) => {
  const old = Object.assign(new FakeConnection(t, () => ({})).nc, { jetstream: () => ({}) });
  assert.throws(() => new Queue(old), /nats 2 does not work: use connect/);
  assert.throws(() => new Queue("mail" as never), /needs a connection first/);
});

test("addMany refuses the items of BullMQ before it sends any", async (t) => {
  const c = new FakeConnection(t, () => ({}));
  const items = [{ data: 1 }, { data: 2, opts: { delay: 5 } }];
  await assert.rejects(new Queue(c.nc).addMany("a", items), /no option opts: use options/);
  assert.deepEqual(c.sent, []);
});

test("in an ordered queue, adds keep their order through kinds and a repeated bundle", async (t) => {
  const seen: string[] = [];
  const c = new FakeConnection(t, (m) => {
    if (m.subject.includes(".OPEN.")) return { queue: { ordered: true } };
    return seen.push(dataOf(m).join()) === 1 ? undefined : { added: dataOf(m).map(() => ({})) };
  });
  const queue = await Queue.open(c.nc, "ledger");
  await c.timeOf(Promise.all(["a", "b", "a"].map((kind, i) => queue.add(kind, i, { group: "g" }))));
  assert.deepEqual(seen, ["0", "0", "1", "2"]);
});

test("a call refuses arguments that it would misread", async (t) => {
  const queue = new Queue(new FakeConnection(t, () => ({})).nc);
  const options = { tenant: "acme" } as never;
  await assert.rejects(queue.addMany("number", [], options), /give each item its own/);
  await assert.rejects(queue.retryAll("dead", options), /has no options/);
  await assert.rejects(queue.resume(options), /has no options/);
  await assert.rejects(queue.add(options, 1), /the kind or the name comes first/);
});
