import { checkOptions } from "./options.js";
import type { QueueConfig } from "./requests.js";
import { token } from "./subjects.js";

/** The options of Queue.open. */
export interface OpenOptions {
  /** The prefix of JetStream's API, for a domain or an import; "$JS.API" by default. */
  api?: string;
}

/**
 * The settings of a named queue, which all its instances share. Each has a safe default, and times
 * are in milliseconds. Concurrency and time limits belong to each worker.
 */
export interface Settings extends OpenOptions {
  /** How often a job is tried before it is dead, 5 by default. A kind or a job can have fewer. */
  attempts?: number;
  /**
   * The waits after the first failure, the second, and so on. The last is repeated. The default is
   * a second, 30 seconds, and 10 minutes.
   */
  retryAfter?: number[];
  /** Limits the jobs that all workers begin, as in "200/s", "600/m" or "10/h". */
  rate?: string;
  /** As rate, for each tenant. */
  tenantRate?: string;
  /** Limits the jobs that all workers have at once, 1,000 by default. */
  maxRunning?: number;
  /** As maxRunning, for each tenant. It has no default. */
  tenantMaxRunning?: number;
  /**
   * The number of jobs at which the queue refuses more, a million by default. As many dead jobs
   * are kept.
   */
  maxJobs?: number;
  /**
   * Limits the size of the jobs, of the dead jobs, and of the records of tracked jobs. The servers
   * reserve that room three times. By default, only their disks limit the size.
   */
  maxBytes?: number;
  /**
   * The names that jobs can choose, the most urgent first. They have to include "normal". The
   * default is high, normal and low.
   */
  priorities?: string[];
  /** Makes all jobs tracked. */
  track?: boolean;
  /** How long a tracked job is known after its end, a day by default. */
  keepTracked?: number;
  /** How long the queue remembers the id of a job. It is at least a minute, and two by default. */
  duplicateWindow?: number;
  /** By default 3 in a cluster and 1 on a single server, or what the queue has. */
  replicas?: number;
}

export const normalPriority = "normal";
/** Is in the consumer's metadata, so that Queue.open finds it. */
export const trackKey = "jobs.track";
const maxName = 200;

/** The names of a named queue's parts, and what adding a job needs to know of its settings. */
export class Named {
  attempts = Infinity;
  priorities: string[] = [];
  track = false;
  readonly config: QueueConfig;
  readonly deadStream: string;
  readonly deadSubject: string;
  readonly trackedStream: string;

  constructor(readonly name: string) {
    const own = typeof name === "string" ? token(name) : "";
    if (!own || own.length > maxName) {
      throw new Error(`a queue needs a name, of at most ${maxName} bytes when it is escaped`);
    }
    this.config = {
      stream: `QUEUE_${own}`,
      subject: `queue.${own}.jobs`,
      later: `queue.${own}.later`,
      tracked: `queue.${own}.tracked`,
    };
    this.deadStream = `DEAD_${own}`;
    this.deadSubject = `queue.${own}.dead`;
    this.trackedStream = `TRACKED_${own}`;
  }

  checkJob(priority: string, attempts: number): void {
    const queue = () => `the queue ${JSON.stringify(this.name)}`;
    if (!this.priorities.includes(priority)) {
      throw new Error(`${queue()} has no priority ${priority}, only ${this.priorities.join(", ")}`);
    }
    if (attempts > this.attempts) {
      throw new Error(`${queue()} allows ${this.attempts} attempts: raise them in its declaration`);
    }
  }
}

/** Returns the settings that count, or says why they are invalid. */
export function withDefaults(settings: Settings) {
  const count = "a whole number from 0";
  const types = {
    api: "text",
    attempts: count,
    retryAfter: "a list of times",
    rate: "text",
    tenantRate: "text",
    maxRunning: count,
    tenantMaxRunning: count,
    maxJobs: count,
    maxBytes: count,
    priorities: "a list of texts",
    track: "true or false",
    keepTracked: "a time from 0",
    duplicateWindow: "a time from 0",
    replicas: count,
  } as const;
  checkOptions(settings, types);
  const unknown = Object.keys(settings).find((name) => !Object.hasOwn(types, name));
  if (unknown) throw new TypeError(`a queue has no setting ${JSON.stringify(unknown)}`);
  const { retryAfter, priorities } = settings;
  const s = {
    ...settings,
    attempts: settings.attempts || 5,
    retryAfter: retryAfter?.length ? retryAfter : [1000, 30_000, 600_000],
    maxRunning: settings.maxRunning || 1000,
    maxJobs: settings.maxJobs || 1_000_000,
    priorities: priorities?.length ? [...priorities] : ["high", normalPriority, "low"],
    keepTracked: settings.keepTracked || 24 * 3600_000,
    duplicateWindow: settings.duplicateWindow || 120_000,
  };
  if (s.keepTracked < 1000) throw new Error("tracked jobs are kept for at least a second");
  if (s.duplicateWindow < 60_000) {
    const why = "so that it outlasts the repeats of a request";
    throw new Error(`the duplicate window is at least a minute, ${why}`);
  }
  if (!s.priorities.includes(normalPriority) || !s.priorities.every((p) => /^[\w-]+$/.test(p))) {
    throw new Error('priorities have only letters, digits, - and _, and include "normal"');
  }
  return s;
}

/** Spells waits as the library for Go does, so that neither rewrites the other's. */
export function spellWaits(waits: number[]): string {
  const times = waits.map((wait) => Math.max(Math.floor(wait), 1));
  return times.map((ms) => (ms % 1000 === 0 ? `${ms / 1000}s` : `${ms}ms`)).join(",");
}
