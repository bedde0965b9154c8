// What to do in place of an option that a call does not have. Most names are those of BullMQ, Bull,
// pg-boss and Graphile Worker. The others are Weir's own, and belong to another call.
const rows: [names: string, advice: string][] = [
  // Jobs
  [
    "jobId id",
    "use key, which is free again when its job has ended, as the jobId of BullMQ is, " +
      "or idempotencyKey, which is taken for the duplicate window",
  ],
  ["deduplication singletonKey jobKey", "use the option key of add"],
  ["singletonSeconds", "use the option idempotencyKey of add, and declare duplicateWindow"],
  ["debounce jobKeyMode replace", "with key and delay, the first add wins: remove the job first"],
  ["runAt startAfter", "use the option at or delay of add"],
  ["maxAttempts retryLimit", "use attempts, which counts the first one, too"],
  ["attempts", "set it in Queue.declare, in add or repeat, or in the option byKind of work"],
  [
    "backoff retryBackoff retryDelay retryDelayMax backoffStrategy settings retryAfter",
    "list the waits in retryAfter, of Queue.declare or of the option byKind of work",
  ],
  ["timeout expireIn expireInSeconds", "give work the option timeout, or wait a signal"],
  [
    "removeOnComplete retentionSeconds deleteAfterSeconds",
    "a job that is done is removed, unless it has the option track: declare keepTracked for those",
  ],
  ["removeOnFail deadLetter", "dead jobs are kept until you call remove, retry or clearDead"],
  ["lifo", "jobs run in the order of their adds: give an urgent one a priority"],
  ["group queueName", "use tenant, and declare tenantMaxRunning or tenantRate"],
  [
    "parent children failParentOnFailure continueParentOnFailure ignoreDependencyOnFailure " +
      "removeDependencyOnFailure",
    "there are no flows: a handler can add a follow-up with setResult",
  ],
  ["keepLogs stackTraceLimit sizeLimit timestamp", "leave it out"],
  ["opts", "use options"],
  ["name", "the kind is an argument of the call"],

  // Repeats
  ["repeat every cron", "call queue.repeat, with every or cron"],
  ["pattern", "use the option cron of repeat"],
  ["tz", "use the option zone of repeat"],
  ["utc", "cron is in UTC, unless it has a zone"],
  ["immediately startDate offset", "a repeat first runs at its next time: add a job beside it"],
  ["endDate limit", "a repeat runs until you call removeRepeat"],

  // Queues and workers
  ["connection redis host connectionString", "call connect({ servers }), and pass its connection"],
  ["password", "give connect the options user and pass"],
  ["prefix schema", "make it a part of the queue's name"],
  ["defaultJobOptions", "declare attempts, retryAfter and track, and give add the others"],
  ["limiter rate", 'give Queue.declare a rate, such as "200/s"'],
  ["concurrency teamSize localConcurrency", "give work the option concurrency"],
  ["batchSize", "a handler gets one job: give work the option concurrency or prefetch"],
  ["autorun", "a worker runs from the call of work"],
  [
    "lockDuration lockRenewTime stalledInterval maxStalledCount skipStalledCheck drainDelay " +
      "pollInterval pollingIntervalSeconds",
    "leave it out: the servers send jobs at once, and notice a lost worker",
  ],
  ["telemetry metrics", "use withAddHook, and the option hook of work"],
  ["force graceful", "give stop the option stopTimeout"],
];

export const adviceFor = (name: string): string | undefined =>
  rows.find(([names]) => names.split(" ").includes(name))?.[1];
