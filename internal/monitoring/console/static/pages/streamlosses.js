// What the changes of a stream destroy; see lib/loss.js. Each takes { session, login, name }.
import { isSame, withChanges } from "../lib/config.js";
import { bytes, count, plural } from "../lib/text.js";
import { timeInWords } from "../lib/units.js";
import { declaredName, partOfQueue } from "../data/names.js";
import { countMessages, presentStream } from "../data/present.js";
import { warningOfAnyParents } from "./flowlosses.js";

function queueIn(config) {
  const part = partOfQueue(config.name, config);
  return part && `Its messages are the ${part.holds} of the queue ${part.queue}.`;
}

// Only the records of tracked jobs are of no concern to a flow.
const parentsOf = ({ session, login }, config) => partOfQueue(config.name, config) && !config.name.startsWith("TRACKED_") && warningOfAnyParents(session, login);

export async function lossOfDelete({ session, login, name }) {
  const { config, state } = await presentStream(session, login, name), part = partOfQueue(name, config);
  return { amount: Number(state.messages), text: [
    `This deletes the stream ${name} with ${plural(state.messages, "message")} and ${plural(state.consumer_count, "consumer")}.`,
    queueIn(config),
    part && `The queue cannot store ${part.holds} until it is declared again.`,
    state.messages > 0 && await parentsOf({ session, login }, config),
  ] };
}

// lossOfPurge takes the body of the request.
export async function lossOfPurge({ session, login, name }, { filter, seq, keep = 0 }) {
  const { config, state } = await presentStream(session, login, name);
  const matches = filter || seq ? await countMessages(session, login, name, { subjects: filter && [filter], before_seq: seq }) : Number(state.messages);
  const amount = Math.max(0, matches - Number(keep)), has = `The stream has ${plural(state.messages, "message")}.`;
  if (amount === 0) return { isVoid: true, text: `No message matches, so nothing would be deleted. ${has}` };
  return { amount, text: [`This deletes ${plural(amount, "message")} of ${name}. ${has}`, queueIn(config), await parentsOf({ session, login }, config)] };
}

// These settings can delete stored messages.
const deleting = ["max_age", "max_msgs", "max_bytes", "max_msgs_per_subject", "discard", "retention"];

// These cannot be turned off again.
const lasting = { sealed: "A sealed stream never takes or deletes a message again.", deny_delete: "deny_delete can never be turned off again.", deny_purge: "deny_purge can never be turned off again." };

// lossOfEdit takes the configuration with which the form was opened, and the one that it has now.
export async function lossOfEdit(stream, opened, typed) {
  const losses = Object.keys(lasting).filter((key) => typed[key] && !opened[key]).map((key) => ({ amount: 1, text: lasting[key] }));
  const deleted = deleting.some((key) => !isSame(opened[key], typed[key])) ? await deletedByEdit(stream, opened, typed) : [];
  const deletes = deleted.some((loss) => loss.amount > 0);
  losses.push(...deleted);
  const amount = losses.reduce((sum, loss) => sum + loss.amount, 0);
  return { amount, isHarmless: amount === 0, text: [...losses.map((loss) => loss.text), losses.length > 0 && queueIn(opened), deletes && await parentsOf(stream, opened)] };
}

const lowers = (config, next, key) => next[key] > 0 && !(config[key] > 0 && config[key] <= next[key]);

async function deletedByEdit({ session, login, name }, opened, typed) {
  const { config, state } = await presentStream(session, login, name), next = withChanges(config, opened, typed), messages = Number(state.messages);
  const isLowered = (key) => lowers(config, next, key);
  const isOver = (key, used) => next.discard === "old" && next[key] > 0 && used > next[key];
  const deletes = (amount, why) => ({ amount, text: `This deletes ${count(amount)} of the ${plural(messages, "message")} of ${name} at once, ${why}.` });
  const later = deletedLater(config, next), losses = [];
  if (messages === 0) return later;
  if (isLowered("max_age")) {
    const old = await countMessages(session, login, name, { older_than: next.max_age }), age = timeInWords(next.max_age);
    if (old > 0) losses.push(deletes(old, `which are older than ${age}`));
    else if (!next.allow_msg_schedules) losses.push({ amount: 0, text: `No message is older than ${age} yet. The stored ones are deleted at that age, too.` });
  }
  if (isOver("max_msgs", messages)) losses.push(deletes(messages - Number(next.max_msgs), `so that ${count(next.max_msgs)} are left`));
  if (isOver("max_bytes", state.bytes)) {
    const over = Number(state.bytes) - Number(next.max_bytes);
    losses.push({ amount: Math.ceil(messages * over / Number(state.bytes)), text: `This deletes the oldest messages of ${name} at once: at least ${bytes(over)} of its ${bytes(state.bytes)}.` });
  }
  if (isLowered("max_msgs_per_subject")) {
    const beyond = await countMessages(session, login, name, { beyond_per_subject: next.max_msgs_per_subject });
    if (beyond > 0) losses.push(deletes(beyond, `so that each subject keeps ${count(next.max_msgs_per_subject)}`));
  }
  if (next.retention === "interest" && config.retention !== "interest") {
    losses.push(state.consumer_count === 0 ? deletes(messages, "because it has no consumer")
      : { amount: messages, text: `This deletes up to ${plural(messages, "message")} of ${name}: all that no consumer still has to process.` });
  }
  return [...losses, ...later];
}

// deletedLater lists what new limits will delete in a stream with schedules, which have to stay
// until they are due. A repeat is never done, so it becomes the oldest message.
function deletedLater(config, next) {
  if (!next.allow_msg_schedules) return [];
  const isQueue = Boolean(declaredName(config.name)), isLowered = (key) => lowers(config, next, key);
  const all = isQueue ? "jobs" : "messages", planned = isQueue ? "delayed jobs and repeats" : "schedules";
  const evictsSooner = (key) => next.discard === "old" && next[key] > 0 && (config.discard !== "old" || isLowered(key));
  return [
    isLowered("max_age") && `This deletes all ${all} ${timeInWords(next.max_age)} after they were stored, also ${planned} that are not due yet. These then never run.`,
    ["max_msgs", "max_bytes"].some(evictsSooner) && `Whenever the stream is full, this deletes its oldest ${all}, also ${planned} that are not due yet. These then never run.`,
    isQueue && isLowered("max_msgs_per_subject") && !next.discard_new_per_subject && `A new job deletes the oldest one with its subject, once that has ${plural(next.max_msgs_per_subject, "job")}.`,
  ].filter(Boolean).map((text) => ({ amount: 1, text }));
}
