// What the changes of a stream destroy; see lib/loss.js. Each takes { session, login, name }.
import { isSame, withChanges } from "../lib/config.js";
import { bytes, count, plural } from "../lib/text.js";
import { timeInWords } from "../lib/units.js";
import { declaredName } from "../data/names.js";
import { countMessages, presentStream } from "../data/present.js";

const queueIn = (name) => declaredName(name) && `Its messages are the jobs and repeats of the queue ${declaredName(name)}.`;

export async function lossOfDelete({ session, login, name }) {
  const { state } = await presentStream(session, login, name);
  return { amount: Number(state.messages), text: [`This deletes the stream ${name} with ${plural(state.messages, "message")} and ${plural(state.consumer_count, "consumer")}.`, queueIn(name)] };
}

// lossOfPurge takes the body of the request.
export async function lossOfPurge({ session, login, name }, { filter, seq, keep = 0 }) {
  const { state } = await presentStream(session, login, name);
  const matches = filter || seq ? await countMessages(session, login, name, { subjects: filter && [filter], before_seq: seq }) : Number(state.messages);
  const amount = Math.max(0, matches - Number(keep)), has = `The stream has ${plural(state.messages, "message")}.`;
  if (amount === 0) return { isVoid: true, text: `No message matches, so nothing would be deleted. ${has}` };
  return { amount, text: [`This deletes ${plural(amount, "message")} of ${name}. ${has}`, queueIn(name)] };
}

// These settings can delete stored messages.
const deleting = ["max_age", "max_msgs", "max_bytes", "max_msgs_per_subject", "discard", "retention"];

// These cannot be turned off again.
const lasting = { sealed: "A sealed stream never takes or deletes a message again.", deny_delete: "deny_delete can never be turned off again.", deny_purge: "deny_purge can never be turned off again." };

// lossOfEdit takes the configuration with which the form was opened, and the one that it has now.
export async function lossOfEdit(stream, opened, typed) {
  const losses = Object.keys(lasting).filter((key) => typed[key] && !opened[key]).map((key) => ({ amount: 1, text: lasting[key] }));
  if (deleting.some((key) => !isSame(opened[key], typed[key]))) losses.push(...await deletedByEdit(stream, opened, typed));
  const amount = losses.reduce((sum, loss) => sum + loss.amount, 0);
  return { amount, isHarmless: amount === 0, text: losses.map((loss) => loss.text) };
}

async function deletedByEdit({ session, login, name }, opened, typed) {
  const { config, state } = await presentStream(session, login, name), next = withChanges(config, opened, typed), messages = Number(state.messages);
  const isLowered = (key) => next[key] > 0 && !(config[key] > 0 && config[key] <= next[key]);
  const isOver = (key, used) => next.discard === "old" && next[key] > 0 && used > next[key];
  const deletes = (amount, why) => ({ amount, text: `This deletes ${count(amount)} of the ${plural(messages, "message")} of ${name} at once, ${why}.` });
  const losses = [];
  if (messages === 0) return losses;
  if (isLowered("max_age")) {
    const old = await countMessages(session, login, name, { older_than: next.max_age }), age = timeInWords(next.max_age);
    losses.push(old > 0 ? deletes(old, `which are older than ${age}`) : { amount: 0, text: `No message is older than ${age} yet. The stored ones are deleted at that age, too.` });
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
  return losses;
}
