import type { Requests } from "./requests.js";
import { covers } from "./subjects.js";

/** What the library reads from the info of a queue's consumer. */
export interface Consumer {
  /** In milliseconds. */
  ackWait: number;
  maxBatch: number;
  /** Is Infinity without a limit. */
  attempts: number;
  filters: string[];
  metadata: Record<string, string>;
  /** weir.worker_in_flight, or 0. */
  perWorker: number;
  paused: boolean;
  /** It has an option for jobs, and the server is Weir. */
  isForJobs: boolean;
  /** A nak can put a job off without using an attempt. */
  putsOff: boolean;
}

export async function readConsumer(q: Requests): Promise<Consumer> {
  const { config = {}, jobs, paused = false } = await q.ask(q.consumerAPI("INFO"));
  const { metadata = {}, max_deliver = -1 } = config;
  return {
    ackWait: (config.ack_wait || Infinity) / 1e6,
    maxBatch: config.max_batch || Infinity,
    attempts: max_deliver > 0 ? max_deliver : Infinity,
    filters: config.filter_subjects ?? [config.filter_subject ?? ""],
    metadata,
    perWorker: Number(metadata["weir.worker_in_flight"] ?? 0),
    paused,
    isForJobs: Boolean(jobs),
    putsOff: Boolean(jobs?.uncounted_naks),
  };
}

/**
 * Says whether a job can be put off, and then holds up no other. Without weir.retry_after it would
 * count for max_ack_pending. With an order, the jobs of its key would wait for it.
 */
export function waitsAside({ putsOff, metadata }: Consumer): boolean {
  return putsOff && Boolean(metadata["weir.retry_after"]) && !metadata["weir.order_by"];
}

/** Says whether each delivery takes the place of another. */
export function hasRate({ metadata }: Consumer): boolean {
  return Boolean(metadata["weir.rate"] || metadata["weir.tenant_rate"]);
}

/** Says whether weir.retry_after ends with a time above 0. */
export function pausesRetries({ metadata }: Consumer): boolean {
  return /[1-9][^,]*$/.test(metadata["weir.retry_after"] ?? "");
}

/** Returns the filters that match a kind, but not its jobs with a key or an id. */
export function filtersWithoutKeys(filters: string[], prefix: string): string[] {
  const hasKeys = (filter: string) => filters.some((other) => covers(other, `${filter}.*`));
  return filters.filter((filter) => covers(`${prefix}.*.*`, filter) && !hasKeys(filter));
}
