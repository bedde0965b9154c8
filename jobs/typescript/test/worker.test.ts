import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate } from "node:timers/promises";
import { headers } from "@nats-io/nats-core";
import { type JobHandlers, Queue, type RunningJob } from "../src/index.js";
import { FakeConnection } from "./connection.js";
import { table } from "./table.js";

type Jobs = { number: number; twice: number };
type Delivery = {
  kind: string;
  data: string;
  age?: number;
  queue?: object;
};

/** Gives a worker one job, and returns its answers and its reports. */
async function workOn(t: TestContext, handlers: JobHandlers<Jobs>, job: Delivery) {
  const { kind, data, age = 0, queue } = job;
  const c = new FakeConnection(t, ({ subject }) => (subject.includes(".OPEN.") ? { queue } : {}));
  t.mock.method(Math, "random", () => 0);
  const reports: string[] = [];
  const worker = await new Queue<Jobs>(c.nc).work(handlers, {
    onError: (error) => reports.push(error.message),
    byKind: { number: { check: (data) => typeof data === "number" } },
  });
  const inbox = c.sent.find((m) => m.subject.includes(".MSG.NEXT."))?.reply ?? "";
  const reply = `$JS.ACK.JOBS.workers.1.7.7.${Date.now() - age}000000.0`;
  c.deliver(inbox, { subject: `jobs.default.${kind}`, data, reply });
  await c.timeOf(worker.stop());
  return { answers: c.sent.filter((m) => m.subject === reply).map((m) => m.data), reports };
}

type Misfit = Delivery & { name: string; job: string; end: string; delay: number; report: string };
const unreachable = { number: () => assert.fail("it ran"), twice: () => assert.fail("it ran") };

for (const row of table<Misfit>("misfitAnswers")) {
  test(`${row.name} ends as ${row.end}`, async (t) => {
    const [kind = "", data = ""] = row.job.split(" ");
    const { answers, reports } = await workOn(t, unreachable, { ...row, kind, data });
    assert.equal(reports.length, 1);
    const report = reports.join();
    assert.ok(report.startsWith(`jobs.default.${kind} ${row.report}`), report);
    const reason = report.slice(report.indexOf(": ") + 2);
    const delay = row.delay ? `${row.delay}ms` : undefined;
    const count = row.end === "put_off" ? false : undefined;
    const nak = `-NAK ${JSON.stringify({ reason, delay, count })}`;
    assert.deepEqual(answers, [row.end === "given_up" ? `+TERM ${reason}` : nak]);
  });
}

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

function deliver(c: FakeConnection, seq: number, header: Record<string, string> = {}): void {
  const inbox = c.sent.find((m) => m.subject.includes(".MSG.NEXT."))?.reply ?? "";
  const reply = `$JS.ACK.JOBS.workers.1.${seq}.${seq}.${Date.now()}000000.0`;
  const job = { subject: "jobs.default.number.~a", data: "1", reply, headers: headers() };
  for (const [name, value] of Object.entries(header)) job.headers.set(name, value);
  c.deliver(inbox, job);
}

test("a lost output is reported, and the job is done", async (t) => {
  const c = new FakeConnection(t, () => ({ queue: {}, changed: 1, lost: "no room" }));
  const reports: string[] = [];
  const onError = (error: Error) => reports.push(error.message);
  const worker = await new Queue(c.nc).work({ number: () => 2 }, { onError });
  deliver(c, 7, { "Weir-Job-Id": "a", "Weir-Job-Track": "true" });
  await c.timeOf(worker.stop());
  assert.deepEqual(reports, ["jobs.default.number.~a is done, but its output is lost: no room"]);
  assert.ok(!c.sent.some((m) => m.data.startsWith("-NAK")));
});

test("one function is refused in place of handlers", async (t) => {
  const queue = new Queue(new FakeConnection(t, () => ({ queue: {} })).nc);
  await assert.rejects(queue.work((() => 1) as never), /a function for each kind/);
});

for (const [gone, want] of [
  [[2], [1, 3]],
  [[], [1, 3, 2]],
]) {
  test(`a job in doubt begins only if the queue has it: ${want}`, async (t) => {
    let confirm: (answer: object) => void = () => assert.fail("the worker has not asked");
    const c = new FakeConnection(t, ({ subject }) =>
      subject.includes(".ALIVE.")
        ? new Promise<object>((resume) => (confirm = resume))
        : { queue: { puts_off: true, tells_cancels: true } },
    );
    const began: number[] = [];
    const handlers = { number: (job: RunningJob) => began.push(job.seq) };
    const worker = await new Queue(c.nc).work(handlers, { prefetch: 2, cancellable: true });
    for (const seq of [1, 2, 3]) deliver(c, seq);
    const subject = "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.JOBS.workers";
    c.deliver(subject, { subject, data: '{"stream_seq":2}' });
    await setImmediate();
    confirm({ gone });
    await setImmediate();
    await c.timeOf(worker.stop());
    assert.deepEqual(began, want);
  });
}
