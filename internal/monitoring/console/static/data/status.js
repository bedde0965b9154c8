// The state of the cluster in short, which the overview and the menu show.
import { survey } from "../lib/survey.js";
import { letters, mostAsked } from "./letters.js";
import { problems, remember, withOtherClusters } from "./problems.js";
import { servers } from "./servers.js";

// status is { servers, problems, letters, missing }. letters lists the consumers that have dead
// letters, those with the most first, as far as the user may see them.
export async function status(session) {
  const [all, own, dead] = await Promise.all([survey(session, servers), problems(session), recent(session)]);
  const found = session.logins.some((l) => l.system) ? await withOtherClusters(session, own, all.found) : own;
  remember(found);
  if (dead.missing.some((name) => found.servers.includes(name))) recountLetters(); // it answers again
  return { servers: all.found, problems: found, letters: dead.found, missing: [...new Set([...all.missing, ...dead.missing])] };
}

// lettersTime is how often dead letters are counted: each consumer takes some requests.
const lettersTime = 30000;

let counted = {};

// recountLetters makes the next status count the letters again.
export const recountLetters = () => { counted = {}; };

function recent(session) {
  if (counted.session !== session || Date.now() - counted.at > lettersTime) counted = { session, at: Date.now(), answer: survey(session, (s) => withLetters(s).catch(() => [])) };
  return counted.answer;
}

// withLetters keeps one consumer for each subject, whose letters they share.
async function withLetters(session) {
  const { list } = await letters(session, { limit: mostAsked });
  const bySubject = new Map(list.filter((c) => c.letters?.number > 0).map((c) => [JSON.stringify([c.account, c.dead_letter]), c]));
  return [...bySubject.values()].sort((a, b) => b.letters.number - a.letters.number);
}

export const numberOfLetters = (list) => list.reduce((n, c) => n + Number(c.letters.number), 0);
