import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { headers } from "@nats-io/nats-core";
import { type JobHandlers, Queue, type RunningJob } from "../src/index.js";
import { FakeConnection } from "./connection.js";

type Jobs = { number: number; twice: number };
type Delivery = { kind: string; data: string; hours?: number; putsOff?: boolean };

/** Gives a worker one job, and returns its answers and its reports. */
async function workOn(t: TestContext, handlers: JobHandlers<Jobs>, job: Delivery) {
  const { kind, data, hours = 0, putsOff = true } = job;
  const info = { config: { max_deliver: 5 }, jobs: { uncounted_naks: putsOff } };
  const c = new FakeConnection(t, ({ subject }) => (subject.includes(".INFO.") ? info : {}));
  t.mock.method(Math, "random", () => 0);
  const reports: string[] = [];
  const worker = await new Queue<Jobs>(c.nc).work(handlers, {
    onError: (error) => reports.push(error.message),
    byKind: { number: { check: (data) => typeof data === "number" } },
  });
  const inbox = c.sent.find((m) => m.subject.includes(".MSG.NEXT."))?.reply ?? "";
  const reply = `$JS.ACK.JOBS.workers.1.7.7.${Date.now() - hours * 3600_000}000000.0`;
  c.deliver(inbox, { subject: `jobs.default.${kind}`, data, reply });
  await c.timeOf(worker.stop());
  return { answers: c.sent.filter((m) => m.subject === reply).map((m) => m.data), reports };
}

const unknown = {
  kind: "video",
  data: "1",
  reason: 'this worker has no handler for the kind "video"',
};
const otherType = { kind: "number", data: '"1"', reason: "unreadable payload: it fails the check" };
const ends = {
  "put off": (reason: string) =>
    `-NAK ${JSON.stringify({ reason, delay: "60000ms", count: false })}`,
  retried: (reason: string) => `-NAK ${JSON.stringify({ reason })}`,
  "given up": (reason: string) => `+TERM ${reason}`,
};
const misfits: [string, Delivery & { reason: string }, keyof typeof ends][] = [
  ["a young job of an unknown kind", { ...unknown, hours: 23 }, "put off"],
  ["an old job of an unknown kind", { ...unknown, hours: 25 }, "retried"],
  ["young data of another type", { ...otherType, hours: 23 }, "put off"],
  ["old data of another type", { ...otherType, hours: 25 }, "given up"],
  ["on an old server, an unknown kind", { ...unknown, putsOff: false }, "retried"],
  ["on an old server, data of another type", { ...otherType, putsOff: false }, "retried"],
];
const unreachable = { number: () => assert.fail("it ran"), twice: () => assert.fail("it ran") };

for (const [name, job, end] of misfits) {
  test(`${name} is ${end}`, async (t) => {
    const what = end === "put off" ? "is put off until it is a day old" : "has failed";
    assert.deepEqual(await workOn(t, unreachable, job), {
      answers: [ends[end](job.reason)],
      reports: [`jobs.default.${job.kind} ${what}: ${job.reason}`],
    });
  });
}

test("invalid JSON is given up at once", async (t) => {
  const { answers } = await workOn(t, unreachable, { kind: "number", data: "{" });
  assert.match(answers.join("\n"), /^\+TERM unreadable payload: .*$/);
});

class Adder {
  sum = 0;
  number(job: RunningJob<number>) {
    this.sum += job.data;
  }
  twice(job: RunningJob<number>) {
    this.sum -= job.data;
  }
}

class Doubler extends Adder {
  override twice(job: RunningJob<number>) {
    this.sum += 2 * job.data;
  }
}

for (const [kind, sum] of Object.entries({ number: 3, twice: 6 })) {
  test(`an instance of a class handles the kind ${kind}`, async (t) => {
    const handlers = new Doubler();
    const got = await workOn(t, handlers, { kind, data: "3" });
    assert.deepEqual({ ...got, ...handlers }, { answers: ["+ACK"], reports: [], sum });
  });
}

for (const kind of ["constructor", "toString", "sum"]) {
  test(`the member ${kind} of an instance is no handler`, async (t) => {
    const { reports } = await workOn(t, new Doubler(), { kind, data: "3" });
    assert.match(reports.join(), /has no handler for the kind/);
  });
}

const afterResult: [string, object | undefined, string[]][] = [
  ["is stored", {}, ["result", "end"]],
  ["comes after a cancel", { error: { err_code: 60001 } }, ["result"]],
  ["gets no answer", undefined, ["result"]],
];

for (const [name, answer, stored] of afterResult) {
  test(`the record of a job whose result ${name}`, async (t) => {
    const c = new FakeConnection(t, (m) => (m.subject === "my.result" ? answer : { jobs: {} }));
    const handlers = { number: (job: RunningJob<unknown>) => job.setResult("my.result", 2) };
    const worker = await new Queue(c.nc).work(handlers, { onError: () => undefined });
    const inbox = c.sent.find((m) => m.subject.includes(".MSG.NEXT."))?.reply ?? "";
    const reply = `$JS.ACK.JOBS.workers.1.7.7.${Date.now()}000000.0`;
    const job = { subject: "jobs.default.number.~a", data: "1", reply, headers: headers() };
    job.headers.set("Weir-Job-Id", "a");
    job.headers.set("Weir-Job-Track", "true");
    c.deliver(inbox, job);
    await c.timeOf(worker.stop());
    const sent = c.sent.flatMap((m) => /(?<=\.)(result|end)$/.exec(m.subject)?.[0] ?? []);
    assert.deepEqual([...new Set(sent)], stored);
  });
}
