import assert from "node:assert/strict";
import { test } from "node:test";
import { Queue, type StopOptions, type WorkOptions } from "../src/index.js";
import { FakeConnection } from "./connection.js";

const rows: [string, WorkOptions, StopOptions, string][] = [
  ["it returns", {}, {}, "running running running done"],
  ["the time limit", { timeout: 7000 }, {}, "running running retrying"],
  ["the stop's limit", {}, { stopTimeout: 4000 }, "running retrying"],
];

for (const [name, options, stop, want] of rows) {
  test(`onDead keeps its lease until ${name}`, async (t) => {
    let polls = 0;
    const c = new FakeConnection(t, ({ subject, data }) => {
      if (!subject.includes(".DEAD.") || data) return {};
      return ++polls === 1 ? { job: { ref: "a.b.~c" }, lease: "l" } : undefined;
    });
    let begin: (value?: unknown) => void;
    const begun = new Promise((resume) => (begin = resume));
    const onDead = () => new Promise((end) => begin(setTimeout(end, 10_000)));
    const worker = await new Queue(c.nc).work({}, { ...options, onDead, onError: () => undefined });
    await begun;
    await c.timeOf(worker.stop(stop));
    const handled = c.sent.filter((m) => m.subject.includes(".HANDLED."));
    assert.equal(handled.map((m) => JSON.parse(m.data).state).join(" "), want);
    assert.ok(!c.sent.some((m) => m.subject.includes(".MSG.NEXT.")), "it has asked for jobs");
  });
}
