import assert from "node:assert/strict";
import { test } from "node:test";
import { codes } from "../src/answer.js";
import { type Added, Queue, UnknownOutcomeError } from "../src/index.js";
import { FakeConnection } from "./connection.js";

const numbers = (length: number) => Array.from({ length }, (_, data) => ({ data }));

const manyAdds: Record<string, (c: FakeConnection) => Promise<PromiseSettledResult<Added>[]>> = {
  "waiting adds": ({ nc }) =>
    Promise.allSettled(numbers(3000).map(({ data }) => new Queue(nc).add("number", data))),
  "the jobs of addMany": ({ nc }) => new Queue(nc).addMany("number", numbers(3000)),
};

for (const [name, add] of Object.entries(manyAdds)) {
  test(`without any answer, ${name} fail together after one patience`, async (t) => {
    const c = new FakeConnection(t, () => undefined);
    const adding = add(c);
    const took = await c.timeOf(adding);
    assert.ok(took >= 30_000 && took <= 40_000, `it took ${took} ms`);
    const unknown = (await adding).filter(
      (outcome) => outcome.status === "rejected" && outcome.reason instanceof UnknownOutcomeError,
    );
    assert.equal(unknown.length, 3000);
    assert.equal(new Set(c.sent.map((m) => m.data)).size, 256);
  });
}

test("addMany keeps the order, and has an outcome for each job", async (t) => {
  const error = { err_code: codes.tooLarge, description: "too large" };
  const c = new FakeConnection(t, ({ data }) => (data === "500" ? { error } : { seq: +data }));
  const outcomes = await new Queue(c.nc).addMany("number", numbers(1000));
  assert.deepEqual(
    c.sent.map((m) => ({ data: Number(m.data) })),
    numbers(1000),
  );
  assert.deepEqual(
    outcomes.map((o) => (o.status === "fulfilled" ? o.value.seq : o.reason.message)),
    numbers(1000).map(({ data }) => (data === 500 ? "too large (error 10054)" : data)),
  );
});

test("an add that meets its own first try is no duplicate", async (t) => {
  const answers = [undefined, { seq: 7, duplicate: true }];
  const c = new FakeConnection(t, () => answers.shift());
  const adding = new Queue(c.nc).add("number", 1, { jobId: "id" });
  await c.timeOf(adding);
  assert.deepEqual(await adding, { seq: 7, duplicate: false, ref: "default.number.~id" });
});

test("repeat refuses servers that would not skip", async (t) => {
  const queue = new Queue(new FakeConnection(t, () => ({ config: {}, jobs: {} })).nc);
  const options = { every: 1000, skipUnfinished: true };
  await assert.rejects(queue.repeat("n", "number", 1, options), /cannot skip unfinished runs/);
});
