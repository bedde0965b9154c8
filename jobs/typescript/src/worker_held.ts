import type { Attempt } from "./worker_attempt.js";

/**
 * The jobs that a worker has, in no order. A Set would make a short job much slower: each of its
 * outgrown tables points to the next, so that finished jobs survive until a full collection.
 */
export class Held {
  private readonly jobs: Attempt[] = [];

  get size(): number {
    return this.jobs.length;
  }

  has(a: Attempt): boolean {
    return this.jobs[a.place] === a;
  }

  add(a: Attempt): void {
    a.place = this.jobs.push(a) - 1;
  }

  delete(a: Attempt): void {
    if (!this.has(a)) return;
    const last = this.jobs.pop();
    if (!last || last === a) return;
    last.place = a.place;
    this.jobs[a.place] = last;
  }

  /** Goes through a copy, so that jobs may come and go meanwhile. */
  [Symbol.iterator](): Iterator<Attempt> {
    return this.jobs.slice().values();
  }
}
