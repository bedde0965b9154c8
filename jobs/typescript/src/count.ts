import { readConsumer } from "./consumer.js";
import type { Requests } from "./requests.js";
import { countSubjects, deadLetters, trackedStream } from "./stored.js";

/** The number of jobs in each state. */
export interface Counts {
  /** Jobs that were not delivered yet. */
  waiting: number;
  /** Jobs that are not due yet, without the repeats. */
  delayed: number;
  /** Jobs that workers have, with those that they have taken ahead. */
  running: number;
  /** Jobs that have failed or were put off, and will be delivered again. */
  retrying: number;
  /** Jobs that have failed for good. */
  dead: number;
  /** Tracked jobs that are done or cancelled, and still known. */
  ended: number;
  /** Workers get no jobs. */
  paused: boolean;
}

export async function count(q: Requests): Promise<Counts> {
  const { paused } = await readConsumer(q);
  const unfinished = await countUnfinished(q);
  return { ...unfinished, dead: await countDead(q), ended: await countEnded(q), paused };
}

async function countUnfinished(q: Requests) {
  const { stream, later } = q.config;
  const { state, total: schedules = 0 } = await countSubjects(q, stream, `${later}.>`);
  const { counts } = await q.ask(q.consumerAPI("PENDING"), { count: true, limit: 1 });
  const { waiting = 0, running = 0, retrying = 0 } = counts ?? {};
  // The consumer counts a removed job as waiting until its turn comes.
  const others = Math.max((state?.messages ?? 0) - schedules - running - retrying, 0);
  const repeats = schedules && (await countSubjects(q, stream, `${later}.*.*`)).total;
  const delayed = Math.max(schedules - (repeats ?? 0), 0);
  return { waiting: Math.min(waiting, others), delayed, running, retrying };
}

async function countDead(q: Requests): Promise<number> {
  const dead = await deadLetters(q);
  if (!dead) return 0;
  const { state } = await q.api("STREAM.INFO", dead.stream, { subjects_filter: dead.subject });
  return state?.subjects?.[dead.subject] ?? 0;
}

async function countEnded(q: Requests): Promise<number> {
  const stream = await trackedStream(q);
  if (!stream) return 0;
  return (await countSubjects(q, stream, `${q.config.tracked}.*.*.*.*.end`)).total ?? 0;
}
