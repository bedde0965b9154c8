// The buttons that change jobs: one job, all of a state, or a repeat. The server decides whether a
// change applies, and the outcome says what it has done.
import { html } from "../lib/html.js";
import { Change, Destroy } from "../lib/changes.js";
import { plural, visible } from "../lib/text.js";
import { changeAllJobs, changeJobs, countJobs, getJob, hasMore, jobName } from "../data/jobs.js";
import { declaredName, titleOfQueue } from "../data/names.js";
import { warningOfParents } from "./flowlosses.js";

const inWords = (state) => state.replaceAll("_", " ");

const ofTenant = ({ tenant }) => tenant ? ` of the tenant ${tenant}` : "";

// Any durable consumer is a queue, and its stream may have others.
const forOthers = ({ stream, name }) => !declaredName(stream, name) && `Other consumers of the stream ${stream} lose what is deleted, too.`;

// retries has the button for each state from which a job can be made due.
const retries = {
  dead: { title: "Retry", question: "The job returns to its queue, and gets all its attempts again." },
  retrying: { title: "Retry now", question: "The job goes to the next free worker. Its attempts so far still count." },
  delayed: { title: "Run now", question: "The job becomes due now, and does not run again at its planned time." },
  waiting_for_children: { title: "Run now", question: "The parent runs without the children that are gone, if all others have ended." },
};

export function JobChanges({ session, login, queue, job, done }) {
  const common = { session, login, done, what: jobName(job) }, which = { ref: job.ref };
  const change = (verb, outcome, request) => async () => {
    const { changed, lost } = await changeJobs(login, queue, verb, { ...which, ...request });
    if (changed > 0) return `The job ${jobName(job)} ${outcome}.${lost ? ` Its record is not kept: ${lost}` : ""}`;
    const now = await getJob(login, queue, which);
    throw new Error(`Nothing was changed, because the job ${now ? `is ${inWords(now.state)}` : "has left the queue"}.`);
  };
  const measure = (verb) => async () => {
    const now = await getJob(login, queue, which);
    if (!now) return { isVoid: true, text: "The job has left the queue." };
    return { amount: now.state === job.state ? 1 : 2, text: [
      `This ${verb} 1 job${ofTenant(now)} in the queue ${titleOfQueue(queue)}. It is ${inWords(now.state)}.`,
      !now.stream && forOthers(queue),
      now.state === "running" && "Its worker is told to stop. What it has done so far stays done.",
      now.parent && !["done", "cancelled"].includes(now.state) && "Its parent no longer waits for it.",
      now.state === "waiting_for_children" && `Its ${plural(now.num_children, "child continues", "children continue")}.`,
    ] };
  };
  const mayRun = job.state !== "waiting_for_children" || job.children?.some((c) => c.state === "gone"), retry = mayRun && retries[job.state];
  const hasEnded = ["dead", "done", "cancelled"].includes(job.state);
  return html`${retry && html`<${Change} key="retry" ...${common} ...${retry} main run=${change("RETRY", "is due now", { only_failed: job.state === "dead" || job.state === "retrying" })} />`}
    ${!hasEnded && html`<${Destroy} key="cancel" ...${common} title="Cancel job" question="The job ends for good, even if a worker has it." measure=${measure("cancels")} run=${change("CANCEL", "was cancelled")} />`}
    ${job.state !== "running" && html`<${Destroy} key="remove" ...${common} title="Remove" measure=${measure("deletes")} run=${change("REMOVE", "was removed")}
      question=${hasEnded ? "The queue forgets the job for good." : "The job is deleted for good, unless a worker has it."} />`}`;
}

// ChangeAll has the buttons for all jobs of a state that a filter matches, where the server has
// such a request.
export function ChangeAll({ session, login, queue, state, filter, done }) {
  const common = { session, login, done }, isDead = state === "dead";
  const chosen = `${filter.kind ? ` of the kind ${filter.kind}` : ""}${ofTenant(filter)}`;
  const jobs = (n) => `${plural(n, `${inWords(state)} job`)}${chosen}`, all = visible(`All ${inWords(state)} jobs${chosen}`);
  const measure = (verb) => async () => {
    const counts = await countJobs(login, queue, filter), amount = Number(counts[state]);
    if (hasMore(counts, state)) throw new Error(`The stream has too many schedules to count them all. There are at least ${jobs(amount)}.`);
    if (amount === 0) return { isVoid: true, text: "There are no such jobs." };
    const parents = verb === "deletes" && await warningOfParents(session, login, queue, { state, ...filter });
    return { amount, text: [`This ${verb} ${jobs(amount)} in the queue ${titleOfQueue(queue)}.`, state === "waiting" && forOthers(queue), parents] };
  };
  const mayRetry = isDead || (state === "retrying" && !filter.tenant && !filter.kind);
  // Only in a declared queue are all delayed jobs of the stream those that the server has counted.
  const isDeclared = Boolean(declaredName(queue.stream, queue.name));
  const mayClear = isDead || (!filter.kind && (state === "waiting" || (state === "delayed" && isDeclared)));
  const retry = async () => `Retried ${jobs(await changeAllJobs(login, queue, "RETRY", { state, ...filter }))}.${isDead ? " A job whose key another job has stays dead." : ""}`;
  const clear = async () => `Removed ${jobs(await changeAllJobs(login, queue, "CLEAR", { state, ...filter, all_tenants: !filter.tenant }))}.`;
  return html`${mayRetry && html`<${Destroy} key="retry" ...${common} title="Retry all" mild measure=${measure("runs")} run=${retry}
      question=${isDead ? `${all} return to their queue, and get all their attempts again.` : `${all} go to the next free workers. Their attempts so far still count.`} />`}
    ${mayClear && html`<${Destroy} key="clear" ...${common} title="Remove all" typed=${declaredName(queue.stream, queue.name) ?? queue.name} measure=${measure("deletes")} run=${clear}
      question="${all} are deleted for good, also those on other pages." />`}`;
}

export function RemoveRepeat({ session, login, queue, of, done }) {
  const name = of.repeat.name || of.schedule_subject;
  const measure = async () => await getJob(login, queue, { seq: of.seq })
    ? { amount: 1, text: `This deletes the repeat ${name}${ofTenant(of)} in the queue ${titleOfQueue(queue)}.` }
    : { isVoid: true, text: "The repeat was changed or removed meanwhile." };
  const run = async () => {
    const { changed } = await changeJobs(login, queue, "REMOVE", { seq: of.seq });
    if (changed === 0) throw new Error("Nothing was changed, because the repeat was changed or removed meanwhile.");
    return `The repeat ${name} was removed.`;
  };
  return html`<${Destroy} ...${{ session, login, done, measure, run }} title="Remove" what=${name}
    question="It adds no more jobs, until an application declares it again. Jobs that it has added stay." />`;
}
