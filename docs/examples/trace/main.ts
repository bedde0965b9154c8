// This program carries a trace of OpenTelemetry from the adder of a job to its
// handler. "add" adds a job, and "work" runs jobs. Both print their spans.
import { once } from "node:events";
import { context, propagation, ROOT_CONTEXT, trace } from "@opentelemetry/api";
import { type Span, SpanKind, SpanStatusCode } from "@opentelemetry/api";
import * as sdk from "@opentelemetry/sdk-trace-node";
import { type AddHook, Queue, type RunningJob } from "weir-jobs";
import { connect } from "weir-jobs/node";

const exporter = new sdk.ConsoleSpanExporter(); // put your exporter here
const spanProcessors = [new sdk.BatchSpanProcessor(exporter)];
const provider = new sdk.NodeTracerProvider({ spanProcessors });
provider.register();
const tracer = trace.getTracer("jobs");

/** Puts the context of its span into the job's headers. */
const traceAdd: AddHook = (job, next) => {
  const options = { kind: SpanKind.PRODUCER };
  return tracer.startActiveSpan(`add ${job.kind}`, options, (span) => {
    propagation.inject(context.active(), job.headers);
    return endAfter(span, next);
  });
};

/** Gives each attempt a span, as a child of the adder's. */
function traceRun(job: RunningJob, next: () => Promise<void>) {
  const options = { kind: SpanKind.CONSUMER };
  // The active context may be that of the worker's last job.
  const adder = propagation.extract(ROOT_CONTEXT, job.headers);
  return tracer.startActiveSpan(`run ${job.kind}`, options, adder, (span) =>
    endAfter(span, next),
  );
}

async function endAfter<T>(span: Span, next: () => Promise<T>): Promise<T> {
  try {
    return await next();
  } catch (error) {
    span.setStatus({ code: SpanStatusCode.ERROR, message: String(error) });
    throw error;
  } finally {
    span.end();
  }
}

/** Stands for your handler, whose own spans join the trace. */
function email(job: RunningJob<string>) {
  const span = tracer.startSpan("smtp");
  console.log(`sent to ${job.data}`);
  span.end();
}

const command = process.argv[2];
if (command !== "add" && command !== "work") {
  throw new Error("usage: main.ts add | main.ts work");
}
const nc = await connect({ servers: process.env.NATS_URL?.split(",") });
const queue = await Queue.declare<{ email: string }>(nc, "mail");
if (command === "add") {
  await queue.withAddHook(traceAdd).add("email", "ada@example.com");
} else {
  const worker = await queue.work({ email }, { hook: traceRun });
  await Promise.race([once(process, "SIGTERM"), once(process, "SIGINT")]);
  await worker.stop();
}
await nc.close();
await provider.shutdown();
