import type { Attempt } from "./attempt.js";
import { reasonOf } from "./failure.js";
import { isDenial, type Requests } from "./requests.js";
import { read } from "./stored.js";

// This often, a worker looks whether the queue still has its long jobs.
const lookEvery = 5000;

/** What the cancels need of their worker. */
interface Cancellable {
  readonly held: ReadonlySet<Attempt>;
  cancel(seq: number): void;
  report(error: Error): void;
}

/**
 * Tells a worker of cancelled jobs, and returns its stop. An advisory can be lost with a server or
 * a connection, so it also looks for the jobs that run for long.
 */
export function followCancels(q: Requests, worker: Cancellable, refused: (error: Error) => void) {
  const stopListening = q.link.listen(q.advisory("MSG_TERMINATED"), (seq, error) =>
    error ? refused(error) : worker.cancel(seq),
  );
  let isLooking = false;
  let isDenied = false;
  const look = async () => {
    const now = performance.now();
    const isLong = (a: Attempt) => now - (a.began ?? now) >= lookEvery && a.job.seq > 0;
    for (const { finished, job } of [...worker.held].filter(isLong)) {
      if (finished || (await read(q, q.config.stream, { seq: job.seq, no_hdr: true }))) continue;
      worker.cancel(job.seq);
    }
  };
  // The rounds report other trouble.
  const reportDenial = (cause: unknown) => {
    if (isDenied || !isDenial((cause as Error).cause)) return;
    isDenied = true;
    worker.report(new Error(`the worker may miss a cancel: ${reasonOf(cause)}`, { cause }));
  };
  const timer = setInterval(() => {
    if (isLooking) return;
    isLooking = true;
    void look()
      .catch(reportDenial)
      .then(() => (isLooking = false));
  }, lookEvery);
  const stopWatching = q.link.watch((status) => status ?? clearInterval(timer));
  return () => {
    clearInterval(timer);
    stopWatching();
    stopListening();
  };
}
