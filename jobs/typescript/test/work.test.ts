import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { headers } from "@nats-io/nats-core";
import { type JobHandlers, Queue, type RunningJob } from "../src/index.js";
import { FakeConnection } from "./connection.js";
import { table } from "./table.js";

type Jobs = { number: number; twice: number };
type Delivery = {
  kind: string;
  data: string;
  age?: number;
  options?: object;
  countsNaks?: boolean;
};

/** Gives a worker one job, and returns its answers and its reports. */
async function workOn(t: TestContext, handlers: JobHandlers<Jobs>, job: Delivery) {
  const { kind, data, age = 0, options, countsNaks } = job;
  const info = { config: { metadata: options }, jobs: { uncounted_naks: !countsNaks } };
  const c = new FakeConnection(t, ({ subject }) => (subject.includes(".INFO.") ? info : {}));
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
