// The requests about jobs, which the package jetstream/jobs answers. A queue is { account, stream,
// name }, where name is its consumer. The server decides everything: the page only asks and shows.
import { act, ask, codes } from "../lib/api.js";
import { count } from "../lib/text.js";
import { inTurns } from "../lib/turns.js";
import { loginOf } from "./ask.js";
import { declaredName } from "./names.js";

const subjectOf = (verb, { stream, name }) => `$JS.API.JOB.${verb}.${stream}.${name}`;

const read = (login, queue, verb, request) => ask(login, subjectOf(`READ.${verb}`, queue), request, { fresh: true });

// countJobs counts them by state. filter may have a tenant and a kind. The search for abandoned
// jobs is left to the status, because it is slow in a long queue.
export const countJobs = async (login, queue, filter) => (await read(login, queue, "COUNT", { ...filter, without_abandoned: true })).counts;

// hasMore reports whether a state may have more jobs than the server has counted. Repeats and delayed
// jobs are counted together.
export const hasMore = (counts, state) => Boolean(counts[`more_${state === "repeats" ? "delayed" : state}`]);

export const countInWords = (counts, state) => `${count(counts[state])}${hasMore(counts, state) ? "+" : ""}`;

// listJobs returns a page: { jobs, next }.
export async function listJobs(login, queue, request) {
  const { jobs = [], next } = await read(login, queue, "LIST", request);
  return { jobs, next };
}

// getJob returns the job that { ref } or { seq } names, or undefined.
export const getJob = async (login, queue, which) => (await read(login, queue, "GET", which)).job;

// wholeJob is getJob with the parts that did not fit into its answer.
export async function wholeJob(login, queue, which) {
  const job = await getJob(login, queue, which);
  const parts = await inTurns(job?.omitted ?? [], (part) => getJob(login, queue, { ref: job.ref, seq: job.seq, part }));
  return job && Object.assign(job, ...parts);
}

// jobName is what a user calls a job: its kind, and its key or id.
export const jobName = ({ kind, key, id, seq }) => kind ? `${kind} ${key || id || count(seq)}` : `message ${count(seq)}`;

const requestID = () => crypto.getRandomValues(new Uint32Array(4)).reduce((id, n) => id + n.toString(16).padStart(8, "0"), "");

const repeatTime = 30000, repeatPause = 500;

// changeJobs makes one of the requests ADMIN. It repeats the request with its id while the queue
// changes its leader, which the server makes safe.
export async function changeJobs(login, queue, verb, request) {
  const body = { id: requestID(), ...request }, end = Date.now() + repeatTime;
  for (let uncertain; ;) {
    try {
      return { changed: 0, ...await act(login, subjectOf(`ADMIN.${verb}`, queue), body) };
    } catch (error) {
      uncertain = error.isUncertain ? error : uncertain;
      const hasNoResponder = error.status === 404 && !error.code;
      const isPassing = (error.isUncertain && error.status !== 0) || hasNoResponder || error.code === codes.tooManyRequests;
      if (!isPassing) throw error.status === 401 && uncertain || error;
      if (Date.now() > end) throw uncertain ?? error;
    }
    await new Promise((resolve) => setTimeout(resolve, repeatPause));
  }
}

// changeAllJobs is changeJobs for a request that takes several pages. It counts the changed jobs.
export async function changeAllJobs(login, queue, verb, request) {
  let changed = 0, from;
  do {
    const answer = await changeJobs(login, queue, verb, { ...request, from }).catch((error) => {
      throw changed > 0 ? new Error(`This has stopped after ${count(changed)} jobs. ${error.message}`) : error;
    });
    changed += answer.changed;
    from = answer.next;
  } while (from);
  return changed;
}

// searchQueues asks each queue whether a text is the ref of one of its jobs, or one of its tenants.
// The text may begin with the name of a declared queue. It returns [{ queue, job, counts, error }].
export function searchQueues(session, queues, text) {
  const prefixOf = ({ stream, name }) => `${declaredName(stream, name)} `;
  return inTurns(queues, async (queue) => {
    const login = loginOf(session, queue.account), rest = text.startsWith(prefixOf(queue)) ? text.slice(prefixOf(queue).length).trim() : text;
    try {
      if (queue.hasStopped) throw new Error("Its stream has no leader.");
      return { queue, tenant: rest, job: await getJob(login, queue, { ref: rest }), counts: await countJobs(login, queue, { tenant: rest }) };
    } catch (error) {
      return { queue, error };
    }
  });
}
