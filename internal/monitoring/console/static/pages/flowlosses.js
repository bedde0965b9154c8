// What it means for a flow if its children are deleted otherwise than one by one, as jobs.
import { listJobs } from "../data/jobs.js";
import { declaredName } from "../data/names.js";

export const strandsParents = "If these are children in a flow, their parents keep waiting until you run or cancel them. A child that you remove or cancel on its own page releases its parent.";

// warningOfParents returns that text, unless the server's list shows that the chosen jobs have no
// parents. These may wait in other queues, so the queue's own count of parents does not tell.
export async function warningOfParents(login, queue, chosen) {
  if (!declaredName(queue.stream, queue.name)) return undefined;
  const hasNone = await listJobs(login, queue, chosen).then(({ jobs, next }) => !next && !jobs.some((job) => job.parent), () => false);
  return hasNone ? undefined : strandsParents;
}
