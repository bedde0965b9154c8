import { type ChildInfo, type Described, infoOf, type JobInfo, type ListedState } from "./info.js";
import { checkOptions } from "./options.js";
import { checkRef } from "./ref.js";
import type { Requests } from "./requests.js";

// The most that the answer about a job or a page has.
const pageSize = 256 << 10;

/** The number of jobs in each state. */
export interface Counts {
  /** Jobs that were not delivered yet. */
  waiting: number;
  /** Jobs that are not due yet, without the repeats. */
  delayed: number;
  /** Set if delayed may be too low, because an operator's queue has too many schedules to read. */
  moreDelayed?: true;
  /** Parents whose children have not all ended. */
  waitingForChildren: number;
  /** Jobs that workers have, with those that they have taken ahead. */
  running: number;
  /** Jobs that have failed or were put off, and will be delivered again. */
  retrying: number;
  /** Jobs that have failed for good, and wait for room in the dead letters. */
  givenUp: number;
  /** Jobs that have failed for good. */
  dead: number;
  /** Tracked jobs that are done or cancelled, and still known. */
  ended: number;
  /** Workers get no jobs. */
  paused: boolean;
  /** Is missing for a pause without an end. */
  pausedUntil?: Date;
  /** Jobs that were done since the queue was created. It is 0 in the count of a tenant. */
  totalDone: number;
  /** As totalDone, for the jobs that have died. */
  totalDead: number;
}

/** The options of count. */
export interface CountOptions {
  /** All tenants by default. */
  tenant?: string;
}

/** Chooses the jobs of list. */
export interface ListOptions {
  /** All tenants by default. */
  tenant?: string;
  /** All kinds by default. */
  kind?: string;
  /** The size of a page, 100 by default and at most 1,000. */
  limit?: number;
  /** The next of the page before. */
  from?: string;
  /** Only for dead jobs. */
  newestFirst?: boolean;
}

/** A part of a list of jobs. */
export interface Page {
  /** In the order in which they were stored. */
  jobs: JobInfo[];
  /** Is missing on the last page. */
  next?: string;
}

export async function get(q: Requests, ref: string): Promise<JobInfo | undefined> {
  for (;;) {
    const { job } = await q.ask("READ.GET", { ref: checkRef(ref) }, pageSize);
    if (!job) return undefined;
    if (await complete(q, job)) return infoOf(job);
  }
}

/** Reads the parts that an answer has omitted. It says false if the job has moved or left. */
export async function complete(q: Requests, job: Described, parts = job.omitted ?? []) {
  const partSize = q.nc.info?.max_payload ?? 1 << 20;
  for (const part of parts) {
    const { job: more } = await q.ask("READ.GET", { ref: job.ref, seq: job.seq, part }, partSize);
    if (!more) return false;
    Object.assign(job, more);
  }
  return true;
}

/** Returns the children of a parent that a worker has. */
export async function children(q: Requests, ref: string, seq: number): Promise<ChildInfo[]> {
  const all: ChildInfo[] = [];
  let from: string | undefined;
  do {
    const { children = [], next } = await q.ask("USE.CHILDREN", { ref, seq, from }, pageSize);
    all.push(...children);
    from = next;
  } while (from);
  return all;
}

export async function count(q: Requests, options: CountOptions): Promise<Counts> {
  const { tenant } = checkOptions(options, { tenant: "text" });
  const { counts = {} } = await q.ask("READ.COUNT", { tenant });
  const { waiting = 0, delayed = 0, running = 0, retrying = 0, given_up: givenUp = 0 } = counts;
  const { dead = 0, ended = 0, paused = false } = counts;
  const { waiting_for_children: waitingForChildren = 0, paused_until: until } = counts;
  const { total_done: totalDone = 0, total_dead: totalDead = 0 } = counts;
  const states = { waiting, delayed, waitingForChildren, running, retrying, givenUp, dead, ended };
  const pause = until ? { paused, pausedUntil: new Date(until) } : { paused };
  const more = counts.more_delayed ? { moreDelayed: true as const } : {};
  return { ...states, ...more, ...pause, totalDone, totalDead };
}

export async function list(q: Requests, state: ListedState, options: ListOptions): Promise<Page> {
  checkOptions(options, {
    tenant: "text",
    kind: "text",
    limit: "a whole number from 1",
    from: "text",
    newestFirst: "true or false",
  });
  const { tenant, kind, limit, from, newestFirst } = options;
  const { jobs, next } = await page(q, {
    state,
    tenant,
    kind,
    limit,
    from,
    newest_first: newestFirst,
  });
  return next ? { jobs: jobs.map(infoOf), next } : { jobs: jobs.map(infoOf) };
}

export async function page(q: Requests, query: object) {
  const { jobs: listed = [], next } = await q.ask("READ.LIST", query, pageSize);
  const jobs: Described[] = [];
  for (const job of listed) {
    if (!job.omitted || (await complete(q, job))) jobs.push(job);
  }
  return { jobs, next };
}
