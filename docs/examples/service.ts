// A web service with three queues, for ../application.md. Run any number of instances.
//
//   POST /mails?to=ADDRESS&id=ID  sends an e-mail; a repeated request with this id sends no second
//   POST /quotes?items=N          waits for a job, and answers with its output
//   POST /exports?rows=N          begins a long job, and answers with its ref
//   GET /exports?ref=REF          shows its state, progress and output
//   DELETE /exports?ref=REF       cancels it
//   GET /status                   counts the jobs of each queue
//
// It has no login, so it listens only on this machine.
import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { JobFailedError, PermanentError, Queue } from "weir-jobs";
import type { RunningJob } from "weir-jobs";
import { connect } from "weir-jobs/node";

type Email = { to: string };

const nc = await connect({ servers: process.env.NATS_URL?.split(",") });

const mail = await Queue.declare<{ send: Email }>(nc, "mail", {
  attempts: 8,
  rate: "100/s",
});
const quotes = await Queue.declare<{ quote: number }>(nc, "quotes", {
  track: true,
  keepTracked: 600_000,
});
const exports = await Queue.declare<{ csv: number }>(nc, "exports", {
  track: true,
});

function send(job: RunningJob<Email>) {
  console.log(`sent to ${job.data.to}`);
}

function quote({ data: items }: RunningJob<number>) {
  if (items > 1000) throw new PermanentError("we do not have so many");
  return { total: 42 * items };
}

async function csv(job: RunningJob<number>) {
  try {
    for (let row = 1; row <= job.data; row++) {
      // This stands for your work. A cancel or the stop's deadline aborts it.
      await sleep(100, null, { signal: job.signal });
      job.setProgress({ rows: row });
    }
  } catch (error) {
    console.log(`removed the partial file of ${job.ref}`);
    throw error;
  }
  return { file: `${job.id}.csv` };
}

const workers = [
  await mail.work({ send }, { concurrency: 10 }),
  await quotes.work({ quote }, { concurrency: 20, timeout: 5000 }),
  await exports.work({ csv }, { concurrency: 2 }),
];

class BadRequest extends Error {}

async function answer(request: IncomingMessage): Promise<[number, unknown]> {
  const url = new URL(request.url ?? "", "http://localhost");
  const text = (name: string, syntax = /./) => {
    const value = url.searchParams.get(name) ?? "";
    if (!syntax.test(value)) throw new BadRequest(`${name} is invalid`);
    return value;
  };
  const number = (name: string) => Number(text(name, /^\d{1,6}$/));

  switch (`${request.method} ${url.pathname}`) {
    case "POST /mails": {
      const idempotencyKey = text("id", /^[\w-]{1,100}$/);
      const { ref } = await mail.add(
        "send",
        { to: text("to") },
        { idempotencyKey },
      );
      return [202, { ref }];
    }
    case "POST /quotes": {
      const signal = AbortSignal.timeout(10_000);
      const { ref } = await quotes.add("quote", number("items"));
      return [200, await quotes.wait(ref, { signal })];
    }
    case "POST /exports": {
      const { ref } = await exports.add("csv", number("rows"));
      return [202, { ref }];
    }
    case "GET /exports": {
      const job = await exports.get(text("ref"));
      return job ? [200, job] : [404, { error: "no such export" }];
    }
    case "DELETE /exports":
      return [200, { cancelled: await exports.cancel(text("ref")) }];
    case "GET /status": {
      const status = {
        mail: await mail.count(),
        quotes: await quotes.count(),
        exports: await exports.count(),
      };
      return [200, status];
    }
  }
  return [404, { error: "no such page" }];
}

function failure(error: Error): [number, unknown] {
  const body = { error: error.message };
  if (error instanceof BadRequest) return [400, body];
  return [error instanceof JobFailedError ? 422 : 503, body];
}

const server = createServer(async (request, response) => {
  const [status, body] = await answer(request).catch(failure);
  response.writeHead(status, { "Content-Type": "application/json" });
  response.end(JSON.stringify(body));
});
await once(
  server.listen(Number(process.env.PORT ?? 8080), "127.0.0.1"),
  "listening",
);
console.log("ready");

// The open requests end first, because they may wait for jobs. Jobs that still
// run after five more seconds return to their queues, for another instance.
await Promise.race([once(process, "SIGTERM"), once(process, "SIGINT")]);
await once(server.close(), "close");
await Promise.all(workers.map((worker) => worker.stop({ stopTimeout: 5000 })));
await nc.close();
