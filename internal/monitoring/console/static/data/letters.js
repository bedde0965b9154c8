// Dead letters: how many wait for somebody, and since when.
import { ask, messages, noteMissing } from "../lib/api.js";
import { isTimeout, loginOf } from "./ask.js";
import { consumers } from "./consumers.js";

// mostAsked bounds how many subjects with letters are looked at.
export const mostAsked = 50;

// letters lists the first consumers that store what they give up, each with letters, those on its
// subject: { store, number, oldest }. It is undefined for a user who may not see them.
export async function letters(session, options) {
  const found = await consumers(session, { dead_letters: true, sort: "name", ...options });
  const asked = new Map();
  for (const c of found.list) {
    const key = JSON.stringify([c.account, c.dead_letter]);
    if (!asked.has(key) && asked.size < mostAsked) asked.set(key, lettersOf(session, c).catch((error) => noteTimeout(session, c, error)));
  }
  const list = await Promise.all(found.list.map(async (c) => ({ ...c, letters: await asked.get(JSON.stringify([c.account, c.dead_letter])) })));
  return { ...found, list };
}

function noteTimeout(session, { account, dead_letter: subject }, error) {
  if (isTimeout(error)) noteMissing(loginOf(session, account), [`the stream of ${subject}`]);
}

// lettersOf describes the letters on the subject of one consumer.
export async function lettersOf(session, { account, dead_letter: subject }) {
  const login = loginOf(session, account);
  if (!login) return undefined;
  const store = await storeOf(login, subject);
  if (!store) return undefined;
  const { state } = await ask(login, `$JS.API.STREAM.INFO.${store}`, { subjects_filter: subject });
  const number = state.subjects?.[subject] ?? 0;
  const oldest = number > 0 ? (await messages(login, { stream: store, subject, from: state.first_seq, first: state.first_seq, last: state.last_seq, limit: 1 })).messages[0] : undefined;
  return { store, number, oldest: oldest?.time };
}

// storeOf is the stream that takes the letters on a subject.
export async function storeOf(login, subject) {
  const { streams } = await ask(login, "$JS.API.STREAM.NAMES", { subject });
  return streams?.[0];
}

// pagesOf yields the pages of the letters that a request chooses, the oldest first.
export async function* pagesOf(login, store, request) {
  for (let next = {}; next;) {
    const page = await ask(login, `$JS.API.STREAM.MSG.GET.${store}`, { ...request, ...next }, { fresh: true });
    next = page.next_seq && { from_seq: page.next_seq, up_to_seq: page.up_to_seq };
    yield page;
  }
}

// firstLetters reads so many times 500 letters, or ten pages. done says whether these are all.
export async function firstLetters(login, store, request, times) {
  const list = [];
  let pages = 0;
  for await (const page of pagesOf(login, store, request)) {
    list.push(...page.letters);
    if (page.next_seq && (list.length >= 500 * times || ++pages >= 10 * times)) return { list, done: false };
  }
  return { list, done: true };
}
