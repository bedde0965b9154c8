import { describe, describeEnded, type Found, type JobInfo } from "./info.js";
import { readDead, stateOf, withProgress } from "./info.js";
import { checkOptions } from "./options.js";
import type { Requests } from "./requests.js";
import { deadLetters, letters, pending, read, repeats, scan, trackedStream } from "./stored.js";
import { split, tokenOrAny } from "./subjects.js";

/** The states that list takes. "ended" stands for the tracked jobs that are done or cancelled. */
export type ListedState = "waiting" | "delayed" | "running" | "retrying" | "dead" | "ended";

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

export async function list(q: Requests, state: ListedState, options: ListOptions): Promise<Page> {
  const count = "a whole number from 0";
  checkOptions(options, { tenant: "text", kind: "text", limit: count, from: "text" });
  const [limit, from] = [options.limit || 100, options.from || "0"];
  if (limit > 1000 || !/^\d{1,15}$/.test(from)) {
    const shown = JSON.stringify(from.slice(0, 20));
    throw new Error(`a page has up to 1,000 jobs, and begins at the next of another, not ${shown}`);
  }
  const lister = new Lister(q, tokenOrAny(options.tenant), tokenOrAny(options.kind), Number(from));
  const jobs: JobInfo[] = [];
  for await (const found of lister.of(state)) {
    if (jobs.length === limit) return { jobs, next: String(found.at) };
    jobs.push(await withProgress(q, found));
  }
  return { jobs };
}

/** Yields the chosen jobs from a sequence on. The tenant and the kind are tokens or wildcards. */
class Lister {
  constructor(
    private readonly q: Requests,
    private readonly tenant: string,
    private readonly kind: string,
    private readonly from: number,
  ) {}

  of(state: ListedState): AsyncGenerator<Found> {
    switch (state) {
      case "waiting":
      case "delayed":
      case "dead":
      case "ended":
        return this[state]();
      case "running":
      case "retrying":
        return this.delivered(state);
    }
    const states = "waiting, delayed, running, retrying, dead or ended";
    throw new Error(`cannot list the state ${JSON.stringify(state)}: choose ${states}`);
  }

  /** Matches the subjects of the chosen jobs when they are due. */
  private get filters(): string[] {
    const { tenant, kind, q } = this;
    const prefix = `${q.config.subject}.${tenant}`;
    if (kind !== "*") return [`${prefix}.${kind}`, `${prefix}.${kind}.>`];
    return tenant !== "*" ? [prefix, `${prefix}.>`] : [`${q.config.subject}.>`];
  }

  private chooses(subject = ""): boolean {
    const [tenant, kind] = split(subject, this.q.config.subject);
    return ["*", tenant].includes(this.tenant) && ["*", kind].includes(this.kind);
  }

  private async *waiting(): AsyncGenerator<Found> {
    const { q, from } = this;
    const delivered = pending(q, from);
    let next = 0;
    for await (const m of scan(q, q.config.stream, from, ...this.filters)) {
      while (next < m.seq) next = (await delivered.next()).value?.seq ?? Infinity;
      if (!m.done && next !== m.seq) yield describe(q, m);
    }
  }

  private async *delayed(): AsyncGenerator<Found> {
    const { q, from, tenant, kind } = this;
    for await (const m of scan(q, q.config.stream, from, `${q.config.later}.${tenant}.${kind}.>`)) {
      if (!repeats(m)) yield describe(q, m);
    }
  }

  private async *delivered(state: ListedState): AsyncGenerator<Found> {
    const { q } = this;
    for await (const job of pending(q, this.from)) {
      if (stateOf(job) !== state || !this.chooses(job.subject)) continue;
      const m = await read(q, q.config.stream, { seq: job.seq });
      if (m && !m.done) yield describe(q, m, job);
    }
  }

  private async *dead(): AsyncGenerator<Found> {
    const stream = (await deadLetters(this.q))?.stream;
    if (!stream) return;
    for await (const letter of letters(this.q, stream, this.from)) {
      const found = this.chooses(letter.subject) && (await readDead(this.q, stream, letter));
      if (found) yield found;
    }
  }

  private async *ended(): AsyncGenerator<Found> {
    const { q, from, tenant, kind } = this;
    const stream = await trackedStream(q);
    if (!stream) return;
    for await (const m of scan(q, stream, from, `${q.config.tracked}.${tenant}.${kind}.*.*.end`)) {
      yield describeEnded(stream, m);
    }
  }
}
