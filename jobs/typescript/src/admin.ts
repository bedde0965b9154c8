import { type Answer, codes } from "./answer.js";
import { find } from "./get.js";
import { checkOptions } from "./options.js";
import { Ref } from "./ref.js";
import type { Requests } from "./requests.js";
import { deadLetters, letters, ownLetters } from "./stored.js";
import { split, token, tokenOrAny } from "./subjects.js";
import { clearedSubject } from "./wait.js";

/** The options of clearDead. Set either tenant or allTenants. */
export interface ClearDeadOptions {
  /** The tenant whose jobs go, which may be "default". */
  tenant?: string;
  /** The jobs of all tenants go. */
  allTenants?: boolean;
}

/** The options of clear. Set either tenant or allTenants. */
export interface ClearOptions extends ClearDeadOptions {
  /** Ends the repeats, too. */
  repeats?: boolean;
}

export async function retry(q: Requests, text: string): Promise<boolean> {
  const ref = Ref.parse(text);
  const found = ref && (await find(q, ref));
  if (found?.info.state === "retrying") {
    const { retried, resent } = await q.ask(q.consumerAPI("RETRY"), { seq: found.at });
    return Boolean(retried || resent);
  }
  if (found?.info.state !== "dead") return false;
  const query = { seq: found.at, to_consumer: true };
  const answer = await q.api("STREAM.MSG.RETURN", found.stream, query, codes.noMessage);
  if (answer.failed?.[0]) throw q.refused(answer.failed[0].error);
  return !answer.error || Boolean(answer.resent);
}

export async function retryAll(q: Requests, state: string): Promise<number> {
  if (state === "retrying") return (await q.ask(q.consumerAPI("RETRY"))).retried ?? 0;
  if (state !== "dead") {
    throw new Error(`cannot retry the state ${JSON.stringify(state)}: choose retrying or dead`);
  }
  const stream = (await deadLetters(q))?.stream;
  const query = { letters: ownLetters(q), to_consumer: true, one_step: true };
  let returned = 0;
  for (let page: Answer = { next_seq: 0 }; stream && page.next_seq !== undefined;) {
    const range = { from_seq: page.next_seq, up_to_seq: page.up_to_seq };
    page = await q.api("STREAM.MSG.RETURN", stream, { ...query, ...range });
    returned += page.returned ?? 0;
    const cause = page.failed?.[0] && q.refused(page.failed[0].error);
    if (cause) {
      throw new Error(`only ${returned} dead jobs have returned: ${cause.message}`, { cause });
    }
  }
  return returned;
}

/** Keeps a tenant that is missing by mistake from meaning all of them. */
function checkTenants(options: ClearDeadOptions = {}): void {
  checkOptions(options, { tenant: "text", allTenants: "true or false" });
  if (!options.tenant === !options.allTenants) {
    throw new Error("name either a tenant or all tenants, with { allTenants: true }");
  }
}

export async function clear(q: Requests, options: ClearOptions): Promise<number> {
  checkTenants(options);
  checkOptions(options, { repeats: "true or false" });
  const tenant = tokenOrAny(options.tenant);
  const [later, now] = [`${q.config.later}.${tenant}`, `${q.config.subject}.${tenant}`];
  let cleared = 0;
  // Jobs move from later to now, so this order leaves none behind.
  for (const filter of [options.repeats ? `${later}.>` : `${later}.*.>`, `${now}.>`, now]) {
    cleared += await purge(q, q.config.stream, filter);
  }
  if (q.named && cleared > 0) q.nc.publish(clearedSubject(q)); // tells the callers of wait
  return cleared;
}

async function purge(q: Requests, stream: string, filter?: string): Promise<number> {
  const subject = `${q.config.api}.STREAM.PURGE.${stream}`;
  return (await q.send({ subject, data: JSON.stringify({ filter }), slow: true })).purged ?? 0;
}

export async function clearDead(q: Requests, options: ClearDeadOptions): Promise<number> {
  checkTenants(options);
  const stream = (await deadLetters(q))?.stream;
  if (!stream) return 0;
  if (q.named && !options.tenant) return purge(q, stream);
  let cleared = 0;
  for await (const { seq, subject } of letters(q, stream, 0)) {
    if (options.tenant && split(subject, q.config.subject)[0] !== token(options.tenant)) continue;
    const query = { seq, no_erase: true };
    const { error } = await q.api("STREAM.MSG.DELETE", stream, query, codes.notDeleted);
    if (!error) cleared++;
    else if (!error.description.includes("no message found")) throw q.refused(error);
  }
  return cleared;
}
