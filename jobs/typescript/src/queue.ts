import { type NatsConnection, nuid } from "@nats-io/nats-core";
import type { Handlers } from "./job.js";
import { asOptions, checkOption } from "./options.js";
import { codes, type QueueConfig, Requests, type StoredMessage } from "./requests.js";
import { checkSubject, token } from "./subjects.js";
import { type AnyHandlers, startWorker, type Worker, type WorkOptions } from "./worker.js";

export interface AddOptions {
  /**
   * Makes the job unique. While the queue has a job with the same tenant, kind and key, add adds
   * nothing and reports a duplicate.
   */
  key?: string;
  /** Such as a customer; "default" by default. */
  tenant?: string;
  /** The job runs after this many milliseconds. */
  delay?: number;
  /** The job runs at this time. */
  at?: Date;
}

export interface Added {
  /** The number by which weir jobs knows the job; 0 for a duplicate. */
  seq: number;
  /** The key was taken, so nothing was added. */
  duplicate: boolean;
}

/** Set either every or cron. */
export interface RepeatOptions {
  /** The interval in milliseconds, at least 1000. */
  every?: number;
  /** Five fields, or six that begin with the second. */
  cron?: string;
  /** The time zone of cron, such as "Europe/Berlin"; UTC by default. */
  zone?: string;
  /** "default" by default. */
  tenant?: string;
}

export interface RemoveOptions {
  /** "default" by default. */
  tenant?: string;
}

const expectedSeq = "Nats-Expected-Last-Subject-Sequence";

/**
 * A stream of jobs with its consumer. Jobs maps each kind of job to the type of its data:
 * `new Queue<{ email: Email }>(nc)`.
 */
export class Queue<Jobs extends object = Record<string, unknown>> {
  private readonly requests: Requests;

  /** Sends nothing. The queue never closes the connection. */
  constructor(nc: NatsConnection, config: QueueConfig = {}) {
    this.requests = new Requests(nc, config);
  }

  /** Stores a job. If no server answers, it tries again for 30 seconds, and stores the job once. */
  async add<K extends keyof Jobs & string>(
    kind: K,
    data: Jobs[K],
    options: AddOptions = {},
  ): Promise<Added> {
    const { key, tenant, delay } = asOptions(options);
    let { at } = options;
    const payload = JSON.stringify(data ?? null);
    checkOption("key", key, "text");
    checkOption("delay", delay, "a finite number");
    checkOption("at", at, "a valid Date");
    if (delay && at) throw new Error("a job has either a delay or a time");
    if (delay && delay > 0) at = new Date(Date.now() + delay);
    const { config } = this.requests;
    const id = nuid.next();
    const tokens = tokensOf(tenant, kind) + (key ? `.${token(key)}` : "");
    const [now, later] = [config.subject + tokens, config.later + tokens];
    checkSubject(now);
    let subject = now;
    const header: Record<string, string> = {
      "Nats-Msg-Id": id,
      "Nats-Expected-Stream": config.stream,
    };
    if (at) {
      subject = key ? later : `${later}.${id}`; // a subject holds one schedule
      header["Nats-Schedule"] = `@at ${at.toISOString()}`;
      header["Nats-Schedule-Target"] = now;
    }
    if (key) {
      // The publish checks only its own subject for the key, because a wildcard would make the
      // server search all subjects. A job moves from later to now, so this order cannot miss it.
      header[expectedSeq] = "0";
      const taken = takesKey(await this.last(later)) || (at && takesKey(await this.last(now)));
      if (taken) return { seq: 0, duplicate: true };
    }
    const m = { subject, header, data: payload, stored: true, expected: codes.subjectTaken };
    // A finished job stays on its subject until the queue's archive has it, so the second try
    // expects that job, and the third that it has left. If all are refused, another job has taken
    // the key meanwhile.
    for (let tries = 0; tries < 3; tries++) {
      const answer = await this.requests.send(m);
      if (!answer.error) return { seq: answer.seq ?? 0, duplicate: false };
      const held = await this.last(subject);
      if (takesKey(held)) break;
      header[expectedSeq] = String(held?.seq ?? 0);
    }
    return { seq: 0, duplicate: true };
  }

  /**
   * Declares a job that the servers add again and again. Each tenant has its own names. Declaring
   * the job again unchanged keeps its next run, so each instance of a program can call repeat when
   * it starts. A changed declaration replaces the earlier one.
   */
  async repeat<K extends keyof Jobs & string>(
    name: string,
    kind: K,
    data: Jobs[K],
    options: RepeatOptions,
  ): Promise<void> {
    const { config } = this.requests;
    const subject = config.later + tokensOf(options.tenant, name);
    const target = config.subject + tokensOf(options.tenant, kind);
    [subject, target].forEach(checkSubject);
    const payload = JSON.stringify(data ?? null);
    const header: Record<string, string> = {
      "Nats-Schedule": patternOf(options),
      "Nats-Schedule-Target": target,
      "Nats-Expected-Stream": config.stream,
    };
    if (options.zone) header["Nats-Schedule-Time-Zone"] = options.zone;
    const m = { subject, header, data: payload, stored: true, expected: codes.subjectTaken };
    // Each refusal means that another instance has declared the job meanwhile.
    for (let tries = 0; tries < 10; tries++) {
      const held = await this.last(subject);
      if (held && sameSchedule(held, header, payload)) return;
      header[expectedSeq] = String(held?.seq ?? 0);
      if (!(await this.requests.send(m)).error) return;
    }
    throw new Error(`other programs keep changing the repeated job ${name}`);
  }

  /** Ends a repeated job, and says whether there was one. Jobs that it has added still run. */
  async removeRepeat(name: string, options: RemoveOptions = {}): Promise<boolean> {
    return this.removeSchedule(tokensOf(asOptions(options).tenant, name));
  }

  /** Removes the job with a key if it is not due yet, and says whether there was one. */
  async removeDelayed(
    kind: keyof Jobs & string,
    key: string,
    options: RemoveOptions = {},
  ): Promise<boolean> {
    return this.removeSchedule(`${tokensOf(asOptions(options).tenant, kind)}.${token(key)}`);
  }

  /**
   * Starts a worker. It fails if it cannot read the consumer. All later trouble goes to onError,
   * and the work continues until stop is called or the connection is closed.
   */
  async work(handlers: Handlers<Jobs>, options: WorkOptions = {}): Promise<Worker> {
    return startWorker(this.requests, handlers as AnyHandlers, asOptions(options));
  }

  private async removeSchedule(tokens: string): Promise<boolean> {
    const filter = this.requests.config.later + tokens;
    checkSubject(filter);
    return Boolean((await this.requests.api("STREAM.PURGE", { filter })).purged);
  }

  private async last(subject: string): Promise<StoredMessage | undefined> {
    const query = { last_by_subj: subject };
    return (await this.requests.api("STREAM.MSG.GET", query, codes.noMessage)).message;
  }
}

function takesKey(m?: StoredMessage): boolean {
  return m !== undefined && !m.done;
}

/**
 * Returns what follows the queue's prefix in the subject of a kind, or of a repeated job. A delayed
 * job has one more token, so it never has the subject of a repeated one.
 */
function tokensOf(tenant: string | undefined, name: string): string {
  checkOption("tenant", tenant, "text");
  return `.${token(tenant || "default")}.${token(name)}`;
}

/** Returns the server's spelling of the times. */
function patternOf({ every, cron, zone }: RepeatOptions): string {
  checkOption("every", every, "a finite number");
  checkOption("cron", cron, "text");
  checkOption("zone", zone, "text");
  const fields = cron?.match(/\S+/g) ?? [];
  if (!every === (fields.length === 0)) {
    throw new Error("a repeated job has either an interval or a cron expression");
  }
  if (every && (every < 1000 || zone)) {
    throw new Error("an interval is at least a second, and has no time zone");
  }
  if (/[^!-~]/.test(zone ?? "")) {
    throw new Error("the time zone is invalid: name a zone such as Europe/Berlin");
  }
  if (every) return `@every ${Math.floor(every) / 1000}s`;
  return (fields.length === 5 ? "0 " : "") + fields.join(" ");
}

/** Compares the data as values, because languages write the same JSON differently. */
function sameSchedule(held: StoredMessage, header: Record<string, string>, data: string): boolean {
  const lines = fromBase64(held.hdrs).split("\r\n");
  for (const name of ["Nats-Schedule", "Nats-Schedule-Target", "Nats-Schedule-Time-Zone"]) {
    const line = lines.find((line) => line.startsWith(`${name}:`));
    if (line?.slice(name.length + 1).trim() !== header[name]) return false;
  }
  try {
    return sorted(fromBase64(held.data)) === sorted(data);
  } catch {
    return false; // another program has stored something other than JSON
  }
}

function fromBase64(text = ""): string {
  return new TextDecoder().decode(Uint8Array.from(atob(text), (c) => c.charCodeAt(0)));
}

/** Rewrites JSON with the keys of each object in order. */
function sorted(json: string): string {
  return JSON.stringify(JSON.parse(json), (_, value: unknown) =>
    value && typeof value === "object" && !Array.isArray(value)
      ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
      : value,
  );
}
