import { type Described, infoOf, type JobInfo } from "./info.js";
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
}

/** The states that list takes. "ended" stands for the tracked jobs that are done or cancelled. */
export type ListedState =
  "waiting" | "delayed" | "running" | "retrying" | "given_up" | "dead" | "ended";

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

export async function count(q: Requests): Promise<Counts> {
  const { counts = {} } = await q.ask("READ.COUNT");
  const { waiting = 0, delayed = 0, running = 0, retrying = 0, given_up: givenUp = 0 } = counts;
  const { dead = 0, ended = 0, paused = false } = counts;
  return { waiting, delayed, running, retrying, givenUp, dead, ended, paused };
}

export async function list(q: Requests, state: ListedState, options: ListOptions): Promise<Page> {
  checkOptions(options, {
    tenant: "text",
    kind: "text",
    limit: "a whole number from 1",
    from: "text",
  });
  const { tenant, kind, limit, from } = options;
  const { jobs, next } = await page(q, { state, tenant, kind, limit, from });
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
