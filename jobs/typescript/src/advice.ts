// What to do in place of an option that a call does not have. Most names are those of BullMQ, Bull,
// pg-boss and Graphile Worker. The others are Weir's own, and belong to another call.
const rows: [names: string, advice: string][] = [
  // Jobs
  [
    "jobId id",
    "use key, which is free again when its job has ended, as with removeOnComplete in BullMQ, " +
      "or idempotencyKey, which is taken for the duplicate window",
  ],
  ["deduplication singletonKey jobKey", "use the option key of add"],
  ["singletonSeconds", "use the option idempotencyKey of add, and declare duplicateWindow"],
  ["debounce jobKeyMode replace", "give add a key, a delay and replace: true"],
  ["runAt startAfter", "use the option at or delay of add"],
  ["maxAttempts retryLimit", "use attempts, which counts the first one, too"],
  ["attempts", "set it in Queue.declare, in add or repeat, or in the option byKind of work"],
  [
    "backoff retryBackoff retryDelay retryDelayMax backoffStrategy settings retryAfter",
    "set retryAfter to a list of waits or to backoff({ first, longest }), " +
      "in Queue.declare or in the option byKind of work",
  ],
  ["timeout expireIn expireInSeconds", "give work the option timeout, or wait a signal"],
  [
    "removeOnComplete retentionSeconds deleteAfterSeconds",
    "a job that is done is removed, unless it has the option track: declare keepTracked for those",
  ],
  ["removeOnFail keepDead", "dead jobs stay, unless you declare keepDead"],
  ["deadLetter onFailed onDead", "give work the option onDead"],
  ["lifo", "jobs run in the order of their adds: give an urgent one a priority"],
  [
    "group queueName",
    "declare ordered and give add a group, or for limits use tenant with tenantMaxRunning or tenantRate",
  ],
  ["parent children", "give add the option children, with a queue.child(kind, data) for each"],
  [
    "continueParentOnFailure ignoreDependencyOnFailure removeDependencyOnFailure optional",
    "use the option optional of queue.child",
  ],
  ["failParentOnFailure", "make the child optional, and throw in its parent unless it is done"],
  ["keepLogs stackTraceLimit sizeLimit timestamp", "leave it out"],
  ["opts", "use options"],
  ["name", "the kind is an argument of the call"],

  // Repeats
  ["repeat every cron", "call queue.repeat, with every or cron"],
  ["pattern", "use the option cron of repeat"],
  ["tz", "use the option zone of repeat"],
  ["utc", "cron is in UTC, unless it has a zone"],
  ["immediately", "use the option atOnce of repeat"],
  ["startDate offset", "use the option start of repeat"],
  ["endDate limit", "use the option end of repeat"],

  // Queues and workers
  ["connection redis host connectionString", "call connect({ servers }), and pass its connection"],
  ["password", "give connect the options user and pass"],
  ["prefix schema", "make it a part of the queue's name"],
  ["defaultJobOptions", "declare attempts, retryAfter and track, and give add the others"],
  ["limiter rate", 'give Queue.declare a rate, such as "200/s" or "1/15s"'],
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
