// Declared queues go by the names that their applications gave them. Their streams have these names
// in an escaped form.

const prefix = "QUEUE_";
export const workers = "workers";

// unescaped is the text of a token. One that is not UTF-8 stays as it is.
export function unescaped(token) {
  try {
    return decodeURIComponent(token);
  } catch {
    return token;
  }
}

// declaredName is the name of the queue in a stream, or undefined if the stream or the consumer is
// not that of a declared queue.
export const declaredName = (stream, consumer = workers) => consumer === workers && stream?.startsWith(prefix) && unescaped(stream.slice(prefix.length)) || undefined;

const sideStreams = { DEAD: "dead jobs", TRACKED: "records of tracked jobs" };

// partOfQueue returns { queue, holds, isSide } for each of the three streams of a declared queue,
// and otherwise undefined. Other streams have names such as DEAD_LETTERS, so the subjects decide.
export function partOfQueue(stream, config) {
  if (declaredName(stream)) return { queue: declaredName(stream), holds: "jobs and repeats", isSide: false };
  const [, side, token] = stream.match(/^(DEAD|TRACKED)_(.+)/) ?? [];
  const hasSubjects = side && config?.subjects?.some((subject) => subject.startsWith(`queue.${token}.`));
  return hasSubjects ? { queue: unescaped(token), holds: sideStreams[side], isSide: true } : undefined;
}

// tokenOf is the way back from unescaped.
export const tokenOf = (text) => encodeURIComponent(text.toWellFormed()).replace(/[.!~*'()]/g, (c) => `%${c.charCodeAt(0).toString(16).toUpperCase()}`);

// namesIn returns the tenant, the kind, and the key or else the id in the subject of a declared queue's job.
export function namesIn(subject) {
  const [tenant, kind, key] = subject.split(".").slice(3).map((token) => unescaped(token.replace(/^~/, "")));
  return { tenant, kind, key };
}

// subjectsOfTenant matches the jobs of one tenant of a declared queue.
export const subjectsOfTenant = (stream, tenant) => `queue.${stream.slice(prefix.length)}.jobs.${tokenOf(tenant)}.>`;

// subjectsOfParents matches the jobs of a declared queue that wait for their children.
export const subjectsOfParents = (stream) => `queue.${stream.slice(prefix.length)}.parents.>`;

// streamOfQueue is the way back from declaredName.
export const streamOfQueue = (name) => prefix + tokenOf(name);

// These take a consumer: { account, stream, name }.
export const nameOf = ({ stream, name }) => declaredName(stream, name) ?? name;
export const nounOf = ({ stream, name }) => declaredName(stream, name) ? "queue" : "consumer";
export const titleOfQueue = ({ stream, name }) => declaredName(stream, name) ?? `${stream} / ${name}`;

// pageOfConsumer is the parts of the address of its page, or of its queue's.
export const pageOfConsumer = ({ account, stream, name }) => [declaredName(stream, name) ? "queues" : "consumers", account, stream, name];
