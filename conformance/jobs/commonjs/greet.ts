// A handler in a project without "type": "module", and the call that would run it.
import type { NatsConnection } from "@nats-io/nats-core";
import { PermanentError, Queue, type RunningJob } from "weir-jobs";

export function greet(job: RunningJob<string>): string {
  if (!job.data) throw new PermanentError("nobody to greet");
  return `Hello, ${job.data}`;
}

export const work = (nc: NatsConnection) => new Queue<{ greet: string }>(nc).work({ greet });
