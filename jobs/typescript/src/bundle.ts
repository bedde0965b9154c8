import { nuid } from "@nats-io/nats-core";
import { RefusedError } from "./answer.js";
import { Link } from "./link.js";
import type { Message, Requests } from "./requests.js";

const maxBundle = 1000;
// This bounds a bundle of several jobs, so that answers keep coming on a thin line.
const bundleSize = 256 << 10;

/** The outcome of add. */
export interface Added {
  /** The number by which weir jobs knows the job now; 0 for a duplicate or in a flow. */
  seq: number;
  /** The key or the idempotencyKey was taken, so nothing was added. */
  duplicate: boolean;
  /**
   * Names the job until its end, for calls such as get, wait and cancel. For a duplicate, it names
   * the earlier job, unless that has the same idempotencyKey and another key.
   */
  ref: string;
  /** Has an outcome for each child of a parent, unless its flow is a duplicate. */
  children?: Added[];
}

/** A job on its way into the queue. */
export interface Entry {
  subject: string;
  options: string;
  data: string;
  settle: (outcome: PromiseSettledResult<Added>) => void;
}

/** Bounds what a job takes in a request, and in the answer with its ref. */
const sizeOf = (e: Entry) => e.data.length + 3 * e.options.length + e.subject.length + 100;

/**
 * Cuts the jobs that wait into bundles, and sends those in their order. Each addMany has a line. All
 * calls of add with one tenant and kind share another. In an ordered queue, the kinds of a tenant
 * share one, and a bundle waits for the answer to the one before it, which may have to be repeated.
 */
export class Line {
  /** The lines of add that have jobs. */
  private static readonly all = new WeakMap<Link, Map<string, Line>>();
  private waiting: Entry[] = [];
  /** The place of the first job in waiting that is in no bundle yet. */
  private next = 0;

  constructor(
    private readonly q: Requests,
    private readonly onEmpty?: () => void,
  ) {}

  static shared(q: Requests, subject: string): Line {
    const lines = Line.all.get(q.link) ?? new Map<string, Line>();
    if (q.isOrdered) subject = subject.slice(0, subject.lastIndexOf("."));
    const key = q.layout ? `${subject} ${q.layout}` : subject;
    let line = lines.get(key);
    if (!line) {
      line = new Line(q, () => lines.delete(key));
      Line.all.set(q.link, lines.set(key, line));
    }
    return line;
  }

  put(entry: Entry): void {
    if (this.waiting.push(entry) === 1) void this.run();
  }

  private async run(): Promise<void> {
    await Promise.resolve(); // the jobs that are added in the same turn join the first
    let began = Date.now();
    let known = this.waiting.length; // these jobs have waited since began
    while (this.next < this.waiting.length) {
      if (this.next >= known) {
        began = Date.now();
        known = this.waiting.length;
      }
      const entries = this.cut();
      const lines = entries.map(({ options, data }) => `${options}\n${data}\n`);
      const m = this.q.message(entries[0]?.subject ?? "", `${nuid.next()}\n${lines.join("")}`);
      const places = Link.placesFor(m.data);
      await this.q.link.take(places);
      const sending = this.send(entries, m, began, places);
      if (this.q.isOrdered) await sending;
      if (this.next < this.waiting.length / 2) continue;
      known -= this.next; // so that a line that is never empty does not grow
      this.waiting = this.waiting.slice(this.next);
      this.next = 0;
    }
    this.waiting = [];
    this.next = 0;
    this.onEmpty?.();
  }

  /** Returns the first jobs that fit into one request. A character has up to three bytes. */
  private cut(): Entry[] {
    const { waiting, next: first } = this;
    let room = Math.min(bundleSize, (this.q.nc.info?.max_payload ?? Infinity) / 4);
    for (let e = waiting[first]; e; e = waiting[++this.next]) {
      room -= sizeOf(e);
      const isFull = room < 0 || this.next - first === maxBundle;
      if (this.next > first && (isFull || e.subject !== waiting[first]?.subject)) break;
    }
    return waiting.slice(first, this.next);
  }

  private async send(entries: Entry[], m: Message, began: number, places: number): Promise<void> {
    try {
      const { added = [] } = await this.q.sendAdmitted(m, began, places);
      if (added.length !== entries.length) {
        throw new Error(`the answer has ${added.length} outcomes for ${entries.length} jobs`);
      }
      added.forEach(({ error, seq = 0, duplicate = false, ref = "" }, i) =>
        entries[i]?.settle(
          error
            ? { status: "rejected", reason: new RefusedError(error) }
            : { status: "fulfilled", value: { seq, duplicate, ref } },
        ),
      );
    } catch (reason) {
      for (const { settle } of entries) settle({ status: "rejected", reason });
    }
  }
}
