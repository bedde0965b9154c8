// The type checker is the test of this file, which never runs.
import type { Handlers, Job, JobHandlers, Queue, WorkOptions } from "weir-jobs";

declare const queue: Queue<{ a: number; b: string }>;
declare const untyped: Queue;

await queue.work({ a: (job) => job.data.toFixed(), b: (job) => job.data.trim() });
await queue.work({ a: (job) => job.data.toFixed(), "": (job) => job.kind });
await queue.work({ a: () => {}, b: () => {}, "": (job) => job.kind });
await untyped.work({ a: (job) => job.kind });
await untyped.work({ "": (job) => job.kind });
// @ts-expect-error: the kind b has no handler
await queue.work({ a: () => {} });
// @ts-expect-error: the queue has no kind c
await queue.work({ c: () => {}, "": () => {} });

await queue.work<"a">({ a: (job) => job.data.toFixed() }, { byKind: { a: { attempts: 1 } } });
// @ts-expect-error: the queue has no kind c
await queue.work<"a">({ a: () => {} }, { byKind: { c: { attempts: 1 } } });
// @ts-expect-error: the data of the kind a is a number
await queue.addMany("a", [{ data: "1" }]);

declare const some: Queue<Pick<{ a: number; b: string }, "a">>;
declare const all: Handlers<{ a: number; b: string }>;
await some.work({ a: (job: Job<number>) => job.setProgress(job.seq) });
await queue.work(all);

export const ref: string = (await queue.add("a", 1)).ref;
// @ts-expect-error: a ref is a string
export const seq: number = (await queue.add("a", 1)).ref;

export function start<J extends object>(q: Queue<J>, h: Handlers<J>, options: WorkOptions) {
  return q.work(h, options);
}

const running: JobHandlers<{ a: number }> = { a: (job) => job.setProgress(job.data) };
await some.work(running);
await some.work({ a: (job) => job.setProgress(job.data.toFixed()) });

declare const video: Queue<{ cut: { from: number } }>;
await queue.add("a", 1, { children: [video.child("cut", { from: 1 }, { optional: true })] });
// @ts-expect-error: the data of the kind cut is an object
video.child("cut", 1);
await some.work({ a: (job) => job.followUp(video, "cut", { from: 1 }, { delay: 5 }) });
// @ts-expect-error: the data of the kind cut is an object
await some.work({ a: (job) => job.followUp(video, "cut", 1) });
// @ts-expect-error: that queue has no kind a
await some.work({ a: (job) => job.followUp(video, "a", 1) });

await queue.work(all, {
  onDead: (job) => (job.kind === "a" ? job.data.toFixed() : job.data.trim()),
});
await queue.work({}, { onDead: (job) => job.kind === "a" && job.data.toFixed() });
await untyped.work({}, { onDead: (job) => job.reason });
// @ts-expect-error: a worker needs handlers or onDead
await queue.work({}, {});
