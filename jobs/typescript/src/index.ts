// Adds, runs and administers the jobs of Weir's queues, on a connection of the stock NATS client.
// The Go library in the folder above has the same design, and conformance/jobs tests both.
export { AddManyError } from "./add.js";
export type { AddHook, Adding, AddOptions, Item } from "./add.js";
export { JobRunningError } from "./admin.js";
export type { ClearDeadOptions, ClearOptions, PauseOptions } from "./admin.js";
export { backoff } from "./backoff.js";
export type { BackoffOptions } from "./backoff.js";
export type { Added } from "./bundle.js";
export type { OpenOptions, Settings } from "./declare.js";
export { JobCancelledError, PermanentError, PutOffError, RetryError } from "./failure.js";
export type { End } from "./failure.js";
export type { Child, ChildOptions } from "./flow.js";
export type { FollowUp, FollowUpOptions } from "./follow_up.js";
export type { ChildInfo, JobInfo, ListedState, State } from "./info.js";
export type { Handlers, Job, JobHandlers, KindOptions, RunningJob } from "./job.js";
export { Queue } from "./queue.js";
export type { CountOptions, Counts, ListOptions, Page } from "./read.js";
export type { RemoveOptions, Repeat, RepeatOptions } from "./repeat.js";
export { UnknownOutcomeError } from "./requests.js";
export type { QueueConfig } from "./requests.js";
export { token } from "./subjects.js";
export { tryJob } from "./try.js";
export type { Outcome, TryOptions } from "./try.js";
export { JobFailedError, NoJobError } from "./wait.js";
export type { WaitOptions } from "./wait.js";
export type { DeadJob, StopOptions, Worker, WorkOptions } from "./worker_options.js";
