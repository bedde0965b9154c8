// This program uses the outbox of docs/outbox.md. DATABASE_URL and NATS_URL name its servers.
//
//   main.ts order CUSTOMER ITEM   stores an order together with the job that confirms it
//   main.ts relay                 moves such jobs to the queue "mail"
//
// It needs outbox.sql, and this table:
//
//   CREATE TABLE orders (customer text, item text, PRIMARY KEY (customer, item));
import pg from "pg";
import { Queue } from "weir-jobs";
import { connect } from "weir-jobs/node";
import { addInTx, relay } from "./outbox.js";

const db = new pg.Pool({
  connectionString: process.env.DATABASE_URL,
  // Without time limits, a connection that hangs would stop the relay.
  connectionTimeoutMillis: 60_000,
  query_timeout: 60_000,
});
// Without a listener, the loss of an idle connection would end the program.
db.on("error", (error) => console.error(`database: ${error}`));

async function order(customer: string, item: string): Promise<void> {
  const tx = await db.connect();
  try {
    await tx.query("BEGIN");
    const job = { queue: "mail", tenant: customer, kind: "confirm" };
    await addInTx(tx, { ...job, data: item });
    await tx.query("INSERT INTO orders VALUES ($1, $2)", [customer, item]);
    await tx.query("COMMIT");
  } catch (error) {
    await tx.query("ROLLBACK");
    throw error;
  } finally {
    tx.release();
  }
}

async function runRelay(): Promise<void> {
  const stop = new AbortController();
  process.once("SIGTERM", () => stop.abort());
  const nc = await connect({ servers: process.env.NATS_URL?.split(",") });
  const queue = await Queue.declare(nc, "mail", { duplicateWindow: 600_000 });
  await relay(db, "mail", queue, stop.signal);
  await nc.close();
}

const [command, customer, item] = process.argv.slice(2);
if (command === "order" && customer && item) await order(customer, item);
else if (command === "relay") await runRelay();
else throw new Error("usage: main.ts order CUSTOMER ITEM | main.ts relay");
await db.end();
