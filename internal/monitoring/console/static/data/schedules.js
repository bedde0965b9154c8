// Schedules are found by their subjects, so that a queue's backlog is not read.
import { ask, codes } from "../lib/api.js";
import { decode, headersOf } from "../lib/payload.js";
import { pageSize } from "../lib/table.js";
import { inTurns } from "../lib/turns.js";
import { queuesOf } from "./queues.js";

// covers reports whether a filter matches all subjects that a pattern does.
function covers(filter, pattern) {
  const wide = filter.split("."), narrow = pattern.split(".");
  const isOpen = wide.at(-1) === ">";
  return (isOpen ? narrow.length >= wide.length : narrow.length === wide.length) &&
    wide.every((token, i) => token === ">" || token === narrow[i] || token === "*" && narrow[i] !== ">");
}

// scheduleSubjects returns { list, skipped, isPart }: the subjects that may hold a schedule, the
// filters of queues whose subjects are left out, and whether there are more subjects than the
// server lists at once. A queue that takes the whole stream says nothing about where its jobs are.
export async function scheduleSubjects(login, config) {
  const patterns = config.subject_transform ? [">"] : config.subjects ?? [];
  const queues = await queuesOf(login, config.name).catch(() => []); // a user who may not ask gets more pages
  const filtersOf = ({ config: c }) => c.filter_subjects ?? [c.filter_subject || ">"];
  const coversAny = (filters) => (pattern) => filters.some((filter) => covers(filter, pattern));
  const ofQueues = [...new Set(queues.map(filtersOf).filter((filters) => !patterns.every(coversAny(filters))).flat())];
  const skipped = patterns.every(coversAny(ofQueues)) ? [] : ofQueues, isOfJobs = coversAny(skipped);
  const pages = await inTurns(patterns.filter((pattern) => !isOfJobs(pattern)), (pattern) => ask(login, `$JS.API.STREAM.INFO.${config.name}`, { subjects_filter: pattern }));
  // A schedule replaces the messages of its subject. A pattern with many subjects is more likely
  // to have jobs, so it comes last.
  const parts = pages.map(({ total = 0, state }) => ({ total, subjects: Object.entries(state.subjects ?? {}) })).sort((a, b) => a.total - b.total);
  const list = parts.flatMap((p) => p.subjects.filter(([subject, messages]) => messages === 1 && !isOfJobs(subject)).map(([subject]) => subject).sort(shortFirst));
  return { list, skipped, isPart: parts.some((p) => p.subjects.length < p.total) };
}

// The job libraries give a delayed job more tokens than a repeat, so repeats come first.
const shortFirst = (a, b) => numTokens(a) - numTokens(b) || (a < b ? -1 : 1);

function numTokens(subject) {
  let n = 1;
  for (let at = subject.indexOf("."); at >= 0; at = subject.indexOf(".", at + 1)) n++;
  return n;
}

// mostRead bounds the messages that are read for one page.
const mostRead = 200;

// schedules reads subjects from a position on, until it has a page of schedules. It returns
// { list, next }: next is the position of the first subject that was not read, if one is left.
export async function schedules(login, stream, subjects, from) {
  const list = [], end = Math.min(subjects.length, from + mostRead);
  let next = from;
  while (next < end && list.length < pageSize) {
    const some = subjects.slice(next, Math.min(end, next + pageSize - list.length));
    list.push(...(await inTurns(some, (subject) => scheduleOn(login, stream, subject))).filter(Boolean));
    next += some.length;
  }
  return { list, next: next < subjects.length ? next : undefined };
}

// scheduleOn returns the schedule that is the last message of a subject, if that is one.
export async function scheduleOn(login, stream, subject) {
  const { message } = await ask(login, `$JS.API.STREAM.MSG.GET.${stream}`, { last_by_subj: subject }, { fresh: true }).catch((error) => {
    if (error.code === codes.noMessage) return {}; // a delayed job has become due
    throw error;
  });
  const header = Object.fromEntries(message?.hdrs ? headersOf(message.hdrs) : []);
  return header["Nats-Schedule"] && { subject, seq: message.seq, time: message.time, next_run: message.next_run, header, data: message.data, size: decode(message.data).length };
}
