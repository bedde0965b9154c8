// Each queue with its own library. Jobs have five attempts, and leave the queue when they are done.
import { connect } from "@nats-io/transport-node";
import * as amqp from "amqplib";
import * as bull from "bullmq";
import * as graphile from "graphile-worker";
import { Queue as WeirQueue } from "./weir-jobs/index.js";

export interface Job {
  added: number;
  text: string;
}

export interface Queue {
  /** Returns when the server has confirmed the job. A key has one unfinished job. */
  add(job: Job, key?: string): Promise<unknown>;
  /** Adds jobs in the library's fastest way. The delay is in milliseconds. */
  addMany(jobs: Job[], delay?: number): Promise<unknown>;
  /** Starts a worker with a connection of its own, which runs until the process ends. */
  work(atOnce: number, run: (job: Job) => void): Promise<unknown>;
}

async function weir(port: number): Promise<Queue> {
  const open = async () =>
    new WeirQueue<{ job: Job }>(await connect({ port, noAsyncTraces: true }));
  const queue = await open();
  return {
    add: (job, key) => queue.add("job", job, { key }),
    addMany: (jobs, delay) => Promise.all(jobs.map((job) => queue.add("job", job, { delay }))),
    work: async (concurrency, run) =>
      (await open()).work({ job: (job) => run(job.data) }, { concurrency }),
  };
}

async function weirAhead(port: number): Promise<Queue> {
  // Jobs that are taken ahead count as running, and four workers have more than the default allows.
  const settings = { maxRunning: 2000 };
  const open = async () =>
    WeirQueue.declare<{ job: Job }>(await connect({ port, noAsyncTraces: true }), "jobs", settings);
  const queue = await open();
  return {
    add: (job, key) => queue.add("job", job, { key }),
    async addMany(jobs, delay) {
      const items = jobs.map((data) => ({ data, options: { delay } }));
      await queue.addMany("job", items);
    },
    work: async (concurrency, run) =>
      (await open()).work({ job: (job) => run(job.data) }, { concurrency, prefetch: 300 }),
  };
}

async function bullmq(port: number): Promise<Queue> {
  const connection = { host: "127.0.0.1", port };
  const defaultJobOptions = { attempts: 5, removeOnComplete: true };
  const queue = new bull.Queue<Job>("jobs", { connection, defaultJobOptions });
  return {
    add: (job, jobId) => queue.add("job", job, { jobId }),
    addMany: (jobs, delay) =>
      queue.addBulk(jobs.map((data) => ({ name: "job", data, opts: { delay } }))),
    work: (concurrency, run) =>
      new bull.Worker<Job>("jobs", async (job) => run(job.data), {
        connection,
        concurrency,
      }).waitUntilReady(),
  };
}

async function rabbitmq(port: number): Promise<Queue> {
  const dial = () => amqp.connect(`amqp://127.0.0.1:${port}`, { noDelay: true });
  const channel = await (await dial()).createConfirmChannel();
  await channel.assertQueue("jobs", {
    arguments: { "x-queue-type": "quorum", "x-delivery-limit": 5 },
  });
  const add = (job: Job) =>
    new Promise<void>((resolve, reject) =>
      channel.sendToQueue(
        "jobs",
        Buffer.from(JSON.stringify(job)),
        { persistent: true },
        (error) => (error ? reject(error) : resolve()),
      ),
    );
  return {
    add,
    addMany: (jobs) => Promise.all(jobs.map(add)),
    async work(_atOnce, run) {
      const own = await (await dial()).createChannel();
      // https://www.rabbitmq.com/docs/confirms advises 100 to 300 for throughput.
      await own.prefetch(300);
      await own.consume("jobs", (message) => {
        if (!message) throw new Error("the server has cancelled the consumer");
        run(JSON.parse(message.content.toString()));
        own.ack(message);
      });
    },
  };
}

async function postgresql(port: number): Promise<Queue> {
  const options = {
    connectionString: `postgres://bench@127.0.0.1:${port}/postgres`,
    maxPoolSize: 20,
    logger: new graphile.Logger(() => () => undefined),
  };
  const utils = await graphile.makeWorkerUtils(options);
  await utils.migrate();
  return {
    add: (job, jobKey) => utils.addJob("job", job, { maxAttempts: 5, jobKey }),
    addMany(jobs, delay) {
      const runAt = delay ? new Date(Date.now() + delay) : undefined;
      return utils.addJobs(
        jobs.map((payload) => ({ identifier: "job", payload, maxAttempts: 5, runAt })),
      );
    },
    async work(concurrency, run) {
      await utils.withPgClient((client) => client.query("analyze"));
      // These are the settings of https://worker.graphile.org/docs/performance.
      const worker = { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 };
      await graphile.run({
        ...options,
        concurrency,
        preset: { worker },
        taskList: { job: (job) => run(job as Job) },
      });
    },
  };
}

export const systems: Record<string, (port: number) => Promise<Queue>> = {
  weir,
  weirAhead,
  bullmq,
  rabbitmq,
  postgresql,
};
