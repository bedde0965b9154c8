import assert from "node:assert/strict";
import { test } from "node:test";
import type { End, Queue, RunningJob, TryOptions } from "../src/index.js";
import { PermanentError, PutOffError, RetryError, tryJob } from "../src/index.js";

function leaveValues(job: RunningJob<number>) {
  job.setProgress(10);
  job.setProgress(20);
  job.setResult("results.a", job.data + 2);
  return new Date(job.data);
}

test("a job that is done has its values, as JSON returns them", async () => {
  assert.deepEqual(await tryJob(leaveValues, 1), {
    end: "done",
    delay: 0,
    progress: 20,
    output: "1970-01-01T00:00:00.001Z",
    result: { subject: "results.a", value: 3 },
  });
});

const failures: [string, unknown, TryOptions, End, number][] = [
  ["an error", new Error("busy"), {}, "retry", 0],
  ["a value that is no error", undefined, {}, "retry", 0],
  ["a wait of the handler", new RetryError(7000), {}, "retry", 7000],
  ["a wait of the kind", new Error("busy"), { retryAfter: [5000] }, "retry", 5000],
  ["a job that is put off", new PutOffError(7000), { attempt: 5 }, "put_off", 7000],
  ["a permanent error", new PermanentError(), {}, "given_up", 0],
  ["the fifth attempt", new Error("busy"), { attempt: 5 }, "given_up", 0],
  ["the last attempt of the kind", new Error("busy"), { attempts: 1 }, "given_up", 0],
];

for (const [name, error, options, end, delay] of failures) {
  test(`the outcome of ${name}`, async () => {
    const handler = (job: RunningJob<number>) => {
      leaveValues(job);
      throw error;
    };
    assert.deepEqual(await tryJob(handler, 1, options), { end, delay, error, progress: 20 });
  });
}

const faults: [RegExp, (job: RunningJob<number>) => unknown, TryOptions, End][] = [
  [/unreadable payload/, () => undefined, { check: () => false }, "put_off"],
  [/invalid output/, () => 1n, {}, "given_up"],
  [/invalid result/, (job) => job.setResult("results.*", 1), {}, "given_up"],
  [/the time limit of 60s/, () => new Promise(() => undefined), { timeout: 60_000 }, "retry"],
  [/the worker has stopped/, (job) => job.stopping.throwIfAborted(), { stopping: true }, "put_off"],
];

for (const [text, handler, options, end] of faults) {
  test(`the outcome when ${text.source}`, async (t) => {
    t.mock.timers.enable({ apis: ["setTimeout"] });
    const trying = tryJob(handler, 1, options);
    if (options.timeout) t.mock.timers.tick(options.timeout);
    const outcome = await trying;
    assert.match(String(outcome.error), text);
    assert.equal(outcome.end, end);
  });
}

test("a copy of the job has all that the options describe", async () => {
  const names = {
    tenant: "a.b",
    kind: "number",
    key: "c d",
    group: "g",
    headers: { locale: "de" },
  };
  const handler = (job: RunningJob<number>) => {
    const { signal, stopping, addedAt, ...copy } = { ...job };
    assert.ok(Math.abs(Date.now() - addedAt.getTime()) < 60_000);
    return { ...copy, aborted: [signal.aborted, stopping.aborted] };
  };
  const { output } = await tryJob(handler, 9, {
    ...names,
    idempotencyKey: "e*",
    attempt: 2,
    attempts: 2,
  });
  assert.deepEqual(output, {
    ...names,
    data: 9,
    subject: "jobs.a%2Eb.number.c%20d",
    id: "e*",
    ref: "a%2Eb.number.c%20d~e%2A",
    seq: 1,
    attempt: 2,
    lastAttempt: true,
    aborted: [false, false],
  });
});

test("a job has the children that it is given, and names its follow-up", async () => {
  const handler = async (job: RunningJob) => {
    job.followUp({} as Queue, "receipt", 2, { key: "k" });
    return [job.group, (await job.children()).map(({ state, output }) => [state, output])];
  };
  const got = await tryJob(handler, 1, { tenant: "a", group: "g.h", children: [{ output: 7 }] });
  assert.deepEqual(got.output, ["g.h", [["done", 7]]]);
  const options = { key: "k", tenant: "a" };
  assert.deepEqual(got.followUp, { queue: {}, kind: "receipt", data: 2, options });
});
