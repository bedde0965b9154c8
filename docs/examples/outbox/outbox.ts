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

// This reserves the oldest rows for ten seconds. If they still exist then, any relay takes them
// again. So neither a relay that hangs nor a job that is refused delays other rows.
const take = `
  UPDATE outbox SET due = now() + interval '10 seconds'
  WHERE queue = $1 AND seq = ANY (ARRAY(
    SELECT seq FROM outbox WHERE queue = $1 AND due <= now()
    ORDER BY seq LIMIT 100 FOR UPDATE SKIP LOCKED))
  RETURNING seq, id, tenant, kind, data`;

interface Row {
  seq: string;
  id: string;
  tenant: string;
  kind: string;
  data: unknown;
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
  const stored: string[] = [];
  let failure = ""; // only the last one, because a full queue refuses all rows
  await Promise.all(
    rows.map(async ({ seq, id, tenant, kind, data }) => {
      try {
        // The id makes a second add of this row a duplicate, which is no error.
        await queue.add(kind, data, { jobId: id, tenant });
        stored.push(seq);
      } catch (error) {
        failure = `row ${seq} stays: ${error}`;
      }
    }),
  );
  if (failure) console.error(`outbox of ${name}: ${failure}`);
  if (stored.length > 0) {
    const remove = "DELETE FROM outbox WHERE queue = $1 AND seq = ANY ($2)";
    await db.query(remove, [name, stored]);
  }
  return stored.length;
}
