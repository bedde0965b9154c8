import { nuid } from "@nats-io/nats-core";
import { codeOf, codes } from "./answer.js";
import type { ListedState } from "./info.js";
import { checkOptions } from "./options.js";
import { reasonOf } from "./reason.js";
import { checkRef } from "./ref.js";
import { type Requests, slowWait, UnknownOutcomeError, within } from "./requests.js";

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
  /** Only the jobs in these states go. By default, all unfinished ones do. */
  states?: readonly Exclude<ListedState, "ended">[];
}

/** The options of pause. */
export interface PauseOptions {
  /** The pause ends by itself then. */
  until?: Date;
}

/** remove fails with this if a worker has the job. */
export class JobRunningError extends Error {
  override name = "JobRunningError";
}

/** Cancels or removes the job or the repeat with a name. */
export async function remove(q: Requests, verb: string, name: string, body: object) {
  const answer = await q.ask(verb, { id: nuid.next(), ...body }).catch((cause: unknown) => {
    if (codeOf(cause) === codes.running) {
      throw new JobRunningError(`${name}: a worker has the job: cancel it instead`);
    }
    if (codeOf(cause) !== codes.cancelUncertain) throw cause;
    throw new UnknownOutcomeError(`the outcome is unknown: ${reasonOf(cause)}`, { cause });
  });
  if (answer.lost) {
    throw new Error(`the job is removed, but the record of that is not stored: ${answer.lost}`);
  }
  return Boolean(answer.changed);
}

export async function retry(q: Requests, ref: string): Promise<boolean> {
  const body = { id: nuid.next(), ref: checkRef(ref) };
  return Boolean((await q.ask("ADMIN.RETRY", body)).changed);
}

/** Follows the pages of a request, and yields how many jobs each has changed. */
async function* changeAll(q: Requests, verb: string, body: object): AsyncGenerator<number> {
  let from: string | undefined;
  do {
    const m = q.request(verb, { id: nuid.next(), ...body, from });
    const { changed = 0, next } = await q.send({ ...m, wait: slowWait });
    yield changed;
    from = next;
  } while (from);
}

export async function retryAll(q: Requests, state: string): Promise<number> {
  if (!state) throw new Error("choose the state retrying or dead"); // or it would be about one job
  let returned = 0;
  try {
    for await (const changed of changeAll(q, "ADMIN.RETRY", { state })) returned += changed;
    return returned;
  } catch (cause) {
    throw state === "dead" ? within(`only ${returned} dead jobs have returned`, cause) : cause;
  }
}

// The states in the order in which jobs move on.
const course = "repeats waiting_for_children delayed waiting running retrying given_up dead".split(
  " ",
);

const tenantTypes = { tenant: "text", allTenants: "true or false" } as const;

export async function clear(q: Requests, options: ClearOptions = {}): Promise<number> {
  checkOptions(options, { ...tenantTypes, repeats: "true or false", states: "a list of texts" });
  const { tenant, allTenants, repeats, states } = options;
  let cleared = 0;
  for (const step of states ? stepsOf(states, repeats) : [{ repeats }]) {
    const body = { tenant, all_tenants: allTenants, ...step };
    for await (const changed of changeAll(q, "ADMIN.CLEAR", body)) cleared += changed;
  }
  return cleared;
}

/** An unknown state comes first, so the server refuses it before anything is deleted. */
function stepsOf(states: readonly string[], repeats?: boolean): object[] {
  if (states.length === 0 || states.includes("")) {
    throw new TypeError("states is empty or has an empty state: name some, or leave it out");
  }
  const all = repeats ? [...states, "repeats"] : [...states];
  return all.sort((a, b) => course.indexOf(a) - course.indexOf(b)).map((state) => ({ state }));
}

export async function clearDead(q: Requests, options: ClearDeadOptions = {}): Promise<number> {
  return clear(q, { ...checkOptions(options, tenantTypes), states: ["dead"] });
}
