// What it means for a flow if its children are deleted otherwise than one by one, as jobs.
import { ask } from "../lib/api.js";
import { inTurns } from "../lib/turns.js";
import { listJobs } from "../data/jobs.js";
import { declaredName, subjectsOfParents } from "../data/names.js";
import { countMessages } from "../data/present.js";

export const strandsParents = "If these are children in a flow, their parents keep waiting until you run or cancel them. A child that you remove or cancel on its own page releases its parent.";

// mostQueues bounds the requests of one look for parents.
const mostQueues = 50;

// warningOfAnyParents returns that text, unless the servers say that no parent waits in the account.
// Parents may wait in other queues than their children, so one queue's count does not tell.
export async function warningOfAnyParents(session, login) {
  try {
    const { streams, total } = await ask(login, "$JS.API.STREAM.NAMES", { subject: "queue.*.jobs.>" }, { fresh: true });
    if (total > mostQueues) return strandsParents;
    const parents = await inTurns((streams ?? []).filter((name) => declaredName(name)), (name) => countMessages(session, login, name, { subjects: [subjectsOfParents(name)] }));
    return parents.some((n) => n > 0) ? strandsParents : undefined;
  } catch {
    return strandsParents;
  }
}

// warningOfParents is warningOfAnyParents, unless the server's list shows that the chosen jobs have
// no parents.
export async function warningOfParents(session, login, queue, chosen) {
  if (!declaredName(queue.stream, queue.name)) return undefined;
  const hasNone = await listJobs(login, queue, chosen).then(({ jobs, next }) => !next && !jobs.some((job) => job.parent), () => false);
  return hasNone ? undefined : warningOfAnyParents(session, login);
}
