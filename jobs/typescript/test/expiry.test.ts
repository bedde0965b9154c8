import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Queue } from "../src/index.js";
import { FakeConnection } from "./connection.js";

/**
 * Gives a worker a job of an unknown kind each second for three minutes. The server answers
 * STREAM.INFO in the seconds that isUp selects. It returns the seconds of the jobs that have used
 * an attempt, and the number of those requests.
 */
async function misfitsEachSecond(t: TestContext, isUp: (second: number) => boolean) {
  let second = 0;
  const config = { metadata: { "weir.retry_after": "1s" } };
  const info = { config, jobs: { uncounted_naks: true } };
  const isInfo = ({ subject }: { subject: string }) => subject.includes(".STREAM.INFO.");
  const c = new FakeConnection(t, (m) => (!isInfo(m) || isUp(second) ? info : undefined));
  const options = { concurrency: 10, onError: () => undefined };
  const worker = await new Queue(c.nc).work({ other: () => undefined }, options);
  const inbox = c.sent.find((m) => m.subject.includes(".MSG.NEXT."))?.reply ?? "";
  for (; second < 180; second++) {
    const reply = `$JS.ACK.JOBS.workers.1.${second}.7.${Date.now()}000000.0`;
    c.deliver(inbox, { subject: "jobs.default.video", data: "1", reply });
    await c.timeOf(new Promise((resume) => setTimeout(resume, 1000)));
  }
  await c.timeOf(worker.stop());
  const naks = c.sent.filter((m) => m.data.startsWith("-NAK"));
  assert.equal(naks.length, 180);
  const counted = naks.filter((m) => !m.data.includes('"count":false'));
  return {
    counted: counted.map((m) => Number(m.subject.split(".")[5])),
    requests: c.sent.filter(isInfo).length,
  };
}

for (const [name, isUp] of Object.entries({
  "at the start": (second: number) => second >= 45,
  "after an answer": (second: number) => second < 10,
})) {
  test(`an unanswered STREAM.INFO ${name} costs no attempts`, async (t) => {
    assert.deepEqual((await misfitsEachSecond(t, isUp)).counted, []);
  });
}

test("a lasting silence counts as a missing permission", async (t) => {
  const { counted, requests } = await misfitsEachSecond(t, (second) => second >= 120);
  const isInSilence = counted.every((second) => second >= 60 && second <= 130);
  assert.ok(counted.length >= 30 && isInSilence, `these jobs have used an attempt: ${counted}`);
  assert.ok(requests <= 20, `there were ${requests} requests`);
});
