import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { answerOf, judge, misfitDelay, misfitPause } from "../src/failure.js";
import { type End, PermanentError, PutOffError, RetryError } from "../src/index.js";
import { reasonOf } from "../src/reason.js";
import { table } from "./table.js";

interface Row {
  name: string;
  error: "plain" | "permanent" | "retry" | "put off";
  asks?: number;
  attempt: number;
  attempts?: number;
  waits?: number[];
  end: End;
  delay: number;
  answer: string;
}

for (const { name, asks = 0, end, delay, ...row } of table<Row>("verdicts")) {
  test(`the verdict and its answer: ${name}`, () => {
    const reason = 'no "luck"';
    const error = {
      plain: new Error(reason),
      permanent: new PermanentError(reason),
      retry: new RetryError(asks, reason),
      "put off": new PutOffError(asks, reason),
    }[row.error];
    const verdict = judge(error, row.attempt, row.attempts, row.waits);
    assert.deepEqual(verdict, { end, delay });
    const count = end === "put_off" ? false : undefined;
    const nak = JSON.stringify({ reason, delay: delay ? `${delay}ms` : undefined, count });
    assert.equal(answerOf(verdict, error), `${row.answer} ${end === "given_up" ? reason : nak}`);
  });
}

test("an odd delay is one that the server takes", () => {
  const answer = (error: Error) => answerOf(judge(error, 1), error);
  assert.equal(answer(new RetryError(0, "x")), '-NAK {"reason":"x","delay":"1ms"}');
  assert.equal(answer(new RetryError(1.5, "x")), '-NAK {"reason":"x","delay":"2ms"}');
  assert.equal(answer(new RetryError(NaN, "x")), '-NAK {"reason":"x"}');
  assert.deepEqual(judge(new PutOffError(NaN), 1), { end: "put_off", delay: 1000 });
  const century = 3_153_600_000_000;
  assert.deepEqual(judge(new PutOffError(Infinity), 1), { end: "put_off", delay: century });
  assert.deepEqual(judge(new Error(), 1, 0, [1e30]), { end: "retry", delay: century });
});

test("a job is put off also through the AbortError of Node's functions", async () => {
  const signal = AbortSignal.abort(new PutOffError(0, "stopped"));
  const error = await sleep(1, undefined, { signal }).catch((error: unknown) => error);
  assert.equal(answerOf(judge(error, 5, 5), error), '-NAK {"reason":"stopped","count":false}');
});

test("any value that is thrown has a reason", () => {
  const circle = new Error("again");
  circle.cause = circle;
  const reasons: [unknown, string][] = [
    [undefined, "undefined"],
    ["text", "text"],
    [new TypeError(), "TypeError"],
    [new PermanentError(), "the handler gave no reason"],
    [Object.create(null), "an error without a text"],
    [new Error("x".repeat(600)), `${"x".repeat(253)} ... ${"x".repeat(253)}`],
    [new Error("ö".repeat(300)), `${"ö".repeat(126)} ... ${"ö".repeat(126)}`],
    [null, "null"],
    [{ status: 402, message: "card declined" }, "card declined"],
    [{ status: 402n }, "an error without a text"],
    [new PermanentError(undefined, { cause: new Error("deadlock") }), "deadlock"],
    [new Error("failed: deadlock", { cause: new Error("deadlock") }), "failed: deadlock"],
    [
      new Error("fetch failed", { cause: new AggregateError(["a1", "a2"], "all") }),
      "fetch failed: all: a1: a2",
    ],
    [circle, "again"],
  ];
  for (const [error, reason] of reasons) assert.equal(reasonOf(error), reason);
});

test("a thrown value that refuses to be read fails its attempt", () => {
  const strict = new Proxy({}, { get: () => assert.fail("no such property") });
  const revoked = Proxy.revocable({}, {});
  revoked.revoke();
  for (const error of [strict, revoked.proxy, Object.create(strict) as unknown]) {
    assert.match(answerOf(judge(error, 1), error, true), /^-NAK /);
  }
});

test("a misfit waits longer as it ages", () => {
  for (const row of table<{ age: number; delay: number }>("misfits")) {
    assert.deepEqual({ ...row, delay: misfitDelay(row.age) }, row);
  }
});

test("a misfit that fails pauses longer with its attempts", () => {
  for (const row of table<{ attempt: number; pause: number }>("misfitPauses")) {
    assert.deepEqual({ ...row, pause: misfitPause(row.attempt) }, row);
  }
});
