// The buttons that send dead letters back or discard them. Each takes the consumer, the stream
// store that has its letters, and request(), which chooses those that the page lists.
import { html } from "../lib/html.js";
import { act, refusal } from "../lib/api.js";
import { Destroy } from "../lib/changes.js";
import { count, plural, short } from "../lib/text.js";
import { changeJobs, countJobs, getJob, jobName } from "../data/jobs.js";
import { pagesOf } from "../data/letters.js";
import { nameOf, nounOf, unescaped } from "../data/names.js";
import { countMessages, presentStream } from "../data/present.js";
import { warningOfParents } from "./flowlosses.js";

const letters = (n) => plural(n, "dead letter");

const ofConsumer = (consumer) => `of the ${nounOf(consumer)} ${nameOf(consumer)}`;

// Receivers asks which consumers receive the letters that are sent back.
const Receivers = () => html`<div class="choices" role="radiogroup" aria-label="Send back">
  <label><input type="radio" name="to" value="consumer" defaultChecked /><span>To the consumer that gave it up</span><small>Other consumers of the stream pass the message by.</small></label>
  <label><input type="radio" name="to" value="all" /><span>To all consumers</span><small>Consumers that have processed the message receive it again, too.</small></label></div>`;

// receivers is the part of a request that says what was chosen there.
const receivers = (typed) => typed.to === "consumer" ? { to_consumer: true } : {};

const nothing = { isVoid: true, text: "There are no such dead letters." };

// withParents adds to the loss of a discard what that means for flows.
async function withParents(session, login, consumer, loss) {
  return loss.isVoid ? loss : { ...loss, text: [loss.text, await warningOfParents(session, login, consumer, { state: "dead" })].flat() };
}

// mostPages bounds what a dialog reads to count the letters that match a filter.
const mostPages = 20;

// ChangeMatches has the buttons for all letters that match. They leave those that are stored after
// the dialog's last count.
export function ChangeMatches({ session, login, consumer, store, request, isFiltered, done }) {
  const common = { session, login, done }, { filter } = request();
  const lastSeq = async () => (await presentStream(session, login, store)).state.last_seq;
  const measureMatches = async (verb) => {
    const upTo = await lastSeq();
    let amount = 0, pages = 0;
    for await (const page of pagesOf(login, store, { ...request(), up_to_seq: upTo })) {
      amount += page.letters.length;
      if (page.next_seq && ++pages === mostPages) {
        const most = amount + await countMessages(session, login, store, { subjects: [filter], from_seq: page.next_seq });
        return { amount: most, upTo, text: `This ${verb} between ${count(amount)} and ${letters(most)} ${ofConsumer(consumer)}. They are too many to count.` };
      }
    }
    return amount === 0 ? nothing : { amount, upTo, text: `This ${verb} ${letters(amount)} ${ofConsumer(consumer)}${isFiltered ? ", as chosen by the filters" : ""}.` };
  };
  // Without a filter, a purge of the subject deletes them, which other consumers may share.
  const measureSubject = async () => {
    const upTo = await lastSeq(), amount = await countMessages(session, login, store, { subjects: [filter] });
    const own = await countJobs(login, consumer).then((counts) => Number(counts.dead), () => undefined);
    const whose = own >= amount ? ofConsumer(consumer) : `on ${filter}, ${own === undefined ? "also those" : `of which ${count(amount - own)} are`} of other consumers`;
    return amount === 0 ? nothing : { amount, upTo, text: `This deletes ${letters(amount)} ${whose}.` };
  };
  const purge = async (_typed, _loaded, { upTo }) => {
    const { purged } = await act(login, `$JS.API.STREAM.PURGE.${store}`, { filter, seq: upTo && BigInt(upTo) + 1n });
    return `Discarded ${letters(purged)}.`;
  };
  const discardMatches = (_typed, _loaded, { upTo }) => inSteps("Discarded", done, async (step) => {
    for await (const page of pagesOf(login, store, { ...request(), up_to_seq: upTo })) {
      for (const { seq } of page.letters) await step(discard(login, store, seq));
    }
  });
  const sendBack = (typed, _loaded, { upTo }) => inSteps("Sent back", done, (step) => sendAllBack(login, store, { ...request(), ...receivers(typed), up_to_seq: upTo }, step));
  return html`<${Destroy} ...${common} title="Send all back" mild measure=${() => measureMatches("sends back")} run=${sendBack}
      question="The messages go back to their stream as new ones, also those that are not shown yet."><${Receivers} /><//>
    <${Destroy} ...${common} title="Discard all" typed=${nameOf(consumer)} question="No client will process these messages, also those that are not shown yet."
      measure=${async () => withParents(session, login, consumer, await (isFiltered ? measureMatches("deletes") : measureSubject()))} run=${isFiltered ? discardMatches : purge} />`;
}

// mostNamed is how many of the selected letters a dialog names.
const mostNamed = 3;

// jobOf returns the dead job of a declared queue that a letter is. It is undefined if the server
// does not say, or if another job has the letter's sequence by now.
async function jobOf(login, consumer, store, letter) {
  const job = nounOf(consumer) === "queue" ? await getJob(login, consumer, { seq: letter.stream_seq }).catch(() => undefined) : undefined;
  return job?.stream === store && job.stream_seq === letter.seq ? job : undefined;
}

function describe(consumer, letter, job) {
  const subject = nounOf(consumer) === "queue" ? unescaped(letter.subject) : letter.subject;
  const what = job?.tenant ? `job ${short(jobName(job), 60)} of the tenant ${short(job.tenant, 40)}` : `job ${letter.stream_seq}, ${short(subject, 60)}`;
  return `Letter ${letter.seq}: ${what}, ${short(letter.reason, 60)}`;
}

// ChangeSelected has the buttons for the chosen letters, as far as they are still stored.
export function ChangeSelected({ session, login, consumer, store, request, chosen, done }) {
  const common = { session, login, done, what: letters(chosen.length), disabled: chosen.length === 0 };
  const measure = (verb) => async () => {
    const seqs = new Set(chosen.map((m) => m.seq)), list = [];
    if (seqs.size === 0) return nothing;
    for await (const page of pagesOf(login, store, { ...request(), from_seq: chosen[0].seq, up_to_seq: chosen.at(-1).seq })) list.push(...page.letters.filter((m) => seqs.has(m.seq)));
    const named = list.slice(0, mostNamed), jobs = await Promise.all(named.map((m) => jobOf(login, consumer, store, m)));
    return list.length === 0 ? nothing : { amount: list.length, list, onlyJob: list.length === 1 && jobs[0], text: [
      `This ${verb} ${letters(list.length)} ${ofConsumer(consumer)}.`,
      ...named.map((m, i) => describe(consumer, m, jobs[i])),
      list.length > mostNamed && `and ${count(list.length - mostNamed)} more`,
    ] };
  };
  const each = (verb, change) => (typed, _loaded, { list = chosen }) => inSteps(verb, done, async (step) => {
    for (const { seq } of list) await step(change(seq, typed));
  });
  const measureDiscard = async () => {
    const loss = await measure("deletes")();
    return loss.onlyJob ? { ...loss, text: [...loss.text, loss.onlyJob.parent && "Its parent no longer waits for it."] } : withParents(session, login, consumer, loss);
  };
  // Only the request about the job tells the parent of a child.
  const discardChosen = (typed, loaded, loss) => {
    const remove = async () => (await changeJobs(login, consumer, "REMOVE", { ref: loss.onlyJob.ref, seq: loss.onlyJob.seq })).changed;
    return each("Discarded", loss.onlyJob?.parent ? remove : (seq) => discard(login, store, seq))(typed, loaded, loss);
  };
  const sendBack = async (seq, typed) => (await act(login, `$JS.API.STREAM.MSG.RETURN.${store}`, { seq, ...receivers(typed) })).returned;
  return html`<${Destroy} ...${common} title="Send back" mild question="The messages go back to their stream, as new ones." measure=${measure("sends back")} run=${each("Sent back", sendBack)}><${Receivers} /><//>
    <${Destroy} ...${common} title="Discard" question="No client will process these messages." measure=${measureDiscard} run=${discardChosen} />`;
}

const discard = (login, store, seq) => act(login, `$JS.API.STREAM.MSG.DELETE.${store}`, { seq, no_erase: true }).then(() => 1);

// inSteps runs work(step), where step awaits how many letters a request has changed. It returns the
// outcome, and a failure says how far the work has come.
async function inSteps(verb, done, work) {
  let changed = 0;
  try {
    await work(async (request) => { changed += await request; });
  } catch (error) {
    if (changed > 0) done();
    throw new Error(`${verb} ${letters(changed)}. ${error.message}`, { cause: error });
  }
  return `${verb} ${letters(changed)}.`;
}

// sendAllBack repeats the request until no letter is left, and fails if any has stayed.
async function sendAllBack(login, store, request, step) {
  const failed = [];
  for (let next = {}; next;) {
    const answer = await act(login, `$JS.API.STREAM.MSG.RETURN.${store}`, { ...request, ...next });
    await step(answer.returned);
    failed.push(...answer.failed ?? []);
    next = answer.next_seq && { from_seq: answer.next_seq, up_to_seq: answer.up_to_seq };
  }
  if (failed.length > 0) throw new Error(`${count(failed.length)} ${failed.length === 1 ? "stays" : "stay"}. ${refusal(failed[0].error).message}`);
}
