// The keys of a bucket, and the objects of a store. A deleted one leaves a marker, which the server
// lists and counts with the others.
import { ask, codes, keys } from "../lib/api.js";
import { parse } from "../lib/json.js";
import { asText, decode, headersOf } from "../lib/payload.js";
import { bytes, count, plural } from "../lib/text.js";
import { presentStream } from "./present.js";

// descriptionOf is that of an object; empty if the message has no valid one.
export function descriptionOf({ data }) {
  try {
    return parse(asText(decode(data))) ?? {};
  } catch {
    return {};
  }
}

export const operationOf = (message) => message.hdrs && headersOf(message.hdrs).find(([name]) => name === "KV-Operation")?.[1];

const isDeleted = (key, noun) => noun === "key" ? Boolean(key.operation) : Boolean(descriptionOf(key).deleted);

// howMany counts the keys or objects of a page of keys(). Only a page that has all of them shows
// which are deleted.
export function howMany({ total, more, keys: list }, noun) {
  if (more || list.length < total) return `${more ? "at least " : ""}${plural(total, noun)}, counting deleted ones`;
  return plural(list.filter((k) => !isDeleted(k, noun)).length, noun);
}

// mostListed is the longest page that the server sends.
const mostListed = 100;

// lossOfBucket measures the deletion of a bucket, or of a store; see lib/loss.js.
export async function lossOfBucket({ session, login, stream, name, noun }) {
  const { state } = await presentStream(session, login, stream), isBucket = noun === "key";
  // A user who may not read the keys still gets an upper bound.
  const page = await keys(login, { stream, limit: mostListed }).catch(() => undefined);
  const what = page && !page.more ? howMany(page, noun) : `up to ${count(state.num_subjects ?? 0)} ${noun}s`;
  return { amount: Number(state.num_subjects ?? 0), text: `This deletes the ${isBucket ? "bucket" : "store"} ${name} with ${what}. They take ${bytes(state.bytes)}${isBucket ? " with their history" : ""}.` };
}

// lastOn returns the newest message of a subject, or undefined.
export const lastOn = (login, stream, subject) => ask(login, `$JS.API.STREAM.MSG.GET.${stream}`, { last_by_subj: subject }, { fresh: true }).then((doc) => doc.message, (error) => {
  if (error.code !== codes.noMessage) throw error;
});
