// What the changes of a consumer destroy; see lib/loss.js. Each takes { session, login, of }, where
// of is the consumer.
import { isSame } from "../lib/config.js";
import { count, plural } from "../lib/text.js";
import { timeInWords } from "../lib/units.js";
import { numRetries } from "../data/consumerstate.js";
import { nameOf, nounOf } from "../data/names.js";
import { countMessages, isPending, presentConsumer, presentStream } from "../data/present.js";
import { warningOfAnyParents } from "./flowlosses.js";

// present returns { info, retention, delivered, unfinished, things }. things(n) counts messages, or
// jobs if the consumer is that of a declared queue.
async function present({ session, login, of }) {
  const { config } = await presentStream(session, login, of.stream), info = await presentConsumer(login, of);
  const delivered = info.num_ack_pending + numRetries(info), things = (n) => plural(n, nounOf(of) === "queue" ? "job" : "message");
  return { info, retention: config.retention, delivered, unfinished: Number(info.num_pending) + delivered, things };
}

// fates says what becomes of the messages that a consumer leaves unfinished, by retention.
const fates = {
  limits: "The stream keeps them within its limits.",
  interest: "The stream deletes those that no other consumer has to process.",
  workqueue: "They stay in the stream, and no worker gets them.",
};

export async function lossOfDelete(consumer) {
  const { retention, unfinished, things } = await present(consumer), { of } = consumer;
  const what = nounOf(of) === "queue" ? `the consumer of the queue ${nameOf(of)}, so that no job runs until the queue is declared again` : `the consumer ${of.name} of ${of.stream} and its position`;
  return { amount: unfinished, text: [`This deletes ${what}.`, unfinished > 0 ? `It has not finished ${things(unfinished)}. ${fates[retention]}` : "It has finished all its messages."] };
}

// lossOfReset takes the sequence from which the consumer would deliver.
export async function lossOfReset(consumer, seq) {
  const { info, retention, delivered, unfinished, things } = await present(consumer), { session, login, of } = consumer, { config } = info;
  const subjects = config.filter_subjects ?? (config.filter_subject ? [config.filter_subject] : undefined);
  const between = (from, before) => countMessages(session, login, of.stream, { subjects, from_seq: from, before_seq: before });
  const floor = BigInt(info.ack_floor.stream_seq), last = BigInt(info.delivered.stream_seq);
  const skipped = Math.min(unfinished, await between(floor + 1n, seq)), again = await between(seq, last + 1n);
  // Above the ack floor, a stream that keeps finished messages has some of those, too.
  const isExact = retention === "workqueue" || last === floor || skipped === 0 || delivered === await between(floor + 1n, last + 1n);
  return { amount: skipped, isHarmless: skipped === 0, text: [
    skipped > 0 ? `This skips ${isExact ? "" : "up to "}${things(skipped)} that the ${nounOf(of)} ${nameOf(of)} has not finished. ${fates[retention]}` : "This skips nothing.",
    skipped > 0 && nounOf(of) === "queue" && await warningOfAnyParents(session, login),
    again > 0 && `It delivers up to ${things(again)} again. Those that clients have now, or have finished, run twice.`,
  ] };
}

export async function lossOfSkip(consumer, seq) {
  if (!await isPending(consumer.login, consumer.of, seq)) return { isVoid: true, text: `Message ${count(seq)} was finished or given up meanwhile.` };
  const { info, retention } = await present(consumer), { of } = consumer, letters = info.config.metadata?.["weir.dead_letter"];
  const fate = letters ? `It becomes a dead letter on ${letters}, from where you can send it back.`
    : { limits: "The stream keeps it within its limits.", interest: "The stream deletes it, unless another consumer has to process it.", workqueue: "The stream deletes it." }[retention];
  return { amount: 1, text: `The ${nounOf(of)} ${nameOf(of)} gives up message ${count(seq)}, and does not deliver it again. ${fate}` };
}

// lossOfEdit takes the configuration with which the form was opened, and the one that it has now.
export async function lossOfEdit(consumer, opened, typed) {
  const isLowered = (key) => typed[key] > 0 && !(opened[key] > 0 && opened[key] <= typed[key]);
  const hasNewFilter = ["filter_subject", "filter_subjects"].some((key) => !isSame(opened[key], typed[key]));
  const keepsLetters = Boolean(typed.metadata?.["weir.dead_letter"]);
  const losses = [
    opened.metadata?.["weir.dead_letter"] && !keepsLetters && [1, "Messages that are given up from now on are lost, because no dead letter keeps them."],
    isLowered("inactive_threshold") && [1, `The consumer and its position are deleted once no client has used it for ${timeInWords(typed.inactive_threshold)}.`],
  ];
  if (hasNewFilter || isLowered("max_deliver")) {
    const { retention, delivered, unfinished, things } = await present(consumer);
    losses.push(hasNewFilter && unfinished > 0 && [unfinished, `This skips up to ${things(unfinished)}: those that the new subjects do not match. ${fates[retention]}`],
      isLowered("max_deliver") && delivered > 0 && [delivered, `Up to ${things(delivered)} are given up${keepsLetters ? " as dead letters" : ""}: those that were delivered ${plural(typed.max_deliver, "time")} and fail.`]);
  }
  const found = losses.filter(Boolean);
  return found.length > 0 ? { amount: found.reduce((sum, [amount]) => sum + amount, 0), text: found.map(([, text]) => text) } : undefined;
}
