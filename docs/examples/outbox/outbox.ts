import { setTimeout as sleep } from "node:timers/promises";
import type { ClientBase, Pool } from "pg";
import type { Queue } from "weir-jobs";

export interface Job {
  queue: string;
  tenant?: string;
  kind: string;
  data?: unknown;
}

/** Writes a job to the outbox. A relay adds it to its queue if the transaction commits. */
export async function addInTx(tx: ClientBase, job: Job): Promise<void> {
  await tx.query(
    "INSERT INTO outbox (queue, tenant, kind, data) VALUES ($1, $2, $3, $4)",
    [job.queue, job.tenant ?? "", job.kind, JSON.stringify(job.data ?? null)],
  );
}

// This reserves the first rows for ten seconds. If they still exist then, any relay takes them
// again. So a relay that hangs delays no other rows.
const take = `
  UPDATE outbox SET due = now() + interval '10 seconds'
  WHERE queue = $1 AND seq = ANY (ARRAY(
    SELECT seq FROM outbox WHERE queue = $1 AND due <= now()
    ORDER BY seq LIMIT 100 FOR UPDATE SKIP LOCKED))
  RETURNING seq, id, tenant, kind, data::text`;

// This deletes the rows whose jobs are stored, and moves the others behind all rows that wait. It
// checks ids, because a standby that is promoted can give the same numbers to other rows.
const settle = `
  WITH stored AS (DELETE FROM outbox WHERE queue = $1 AND seq = ANY ($2) AND id = ANY ($3))
  UPDATE outbox SET seq = DEFAULT WHERE queue = $1 AND seq = ANY ($2) AND id = ANY ($4)`;

interface Row {
  seq: string;
  id: string;
  tenant: string;
  kind: string;
  data: string;
}

/**
 * Moves the rows with a queue's name to that queue, until the signal aborts. It logs errors and
 * tries again. Any number of relays can run at once.
 */
export async function relay(
  db: Pool,
  name: string,
  queue: Queue,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    const moved = await move(db, name, queue).catch((error) => {
      console.error(`outbox of ${name}: ${error}`);
      return 0;
    });
    if (moved === 0) await sleep(250);
  }
}

/** Adds the jobs of some rows, and deletes the rows whose jobs are stored. */
async function move(db: Pool, name: string, queue: Queue): Promise<number> {
  const { rows } = await db.query<Row>(take, [name]);
  if (rows.length === 0) return 0;
  const stored: string[] = [];
  const failed: string[] = [];
  let failure = ""; // only the last one, because a full queue refuses all rows
  await Promise.all(
    rows.map(async ({ id, tenant, kind, data }) => {
      try {
        // The id makes a second add of this row a duplicate, which is no error.
        await queue.add(kind, parseExactly(data), {
          idempotencyKey: id,
          tenant,
        });
        stored.push(id);
      } catch (error) {
        failed.push(id);
        failure = `row ${id} stays: ${error}`;
      }
    }),
  );
  if (failure) console.error(`outbox of ${name}: ${failure}`);
  await db.query(settle, [name, rows.map((row) => row.seq), stored, failed]);
  return stored.length;
}

const stringOrNumber = /"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d[\d.e+-]*)/gi;

/** Parses JSON, and throws for a number that JavaScript would round, such as an id of 19 digits. */
function parseExactly(json: string): unknown {
  for (const [, number] of json.matchAll(stringOrNumber)) {
    if (number && digitsOf(number) !== digitsOf(String(Number(number)))) {
      throw new Error(
        `JavaScript would round the number ${number}: write it as text`,
      );
    }
  }
  return JSON.parse(json);
}

/** Returns the significant digits of a number, which are the same for 1.50 and 15e-1. */
function digitsOf(number: string): string {
  return number.replace(/e.*|\D/gi, "").replace(/^0+|0+$/g, "");
}
