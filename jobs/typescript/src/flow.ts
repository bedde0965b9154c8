import { nuid } from "@nats-io/nats-core";
import { addTypes, type JobOptions, sentOptions } from "./add_options.js";
import type { AddedJob } from "./answer.js";
import type { Added } from "./bundle.js";
import { jsonOf } from "./json.js";
import { checkOptions, type OptionTypes } from "./options.js";
import type { Requests } from "./requests.js";

/** The options of a child. Its tenant is that of its parent by default. */
export interface ChildOptions extends Omit<
  JobOptions,
  "key" | "replace" | "idempotencyKey" | "track"
> {
  /** Its parent runs even if this job is dead or gone. */
  optional?: boolean;
  /** The jobs that it waits for itself. */
  children?: readonly Child[];
}

/** A job that its parent waits for. The method child of its queue creates it. */
export class Child {
  /** @internal */
  constructor(
    private readonly q: Requests,
    private readonly kind: string,
    private readonly data: unknown,
    private readonly options: ChildOptions,
  ) {
    for (const name of ["key", "replace", "idempotencyKey", "track"]) {
      if (!Object.hasOwn(options ?? {}, name)) continue;
      const why = "it is tracked, and the idempotencyKey of its root counts for the whole flow";
      throw new TypeError(`a child has no option ${name}: ${why}`);
    }
    checkOptions(options, childTypes);
    jsonOf(data); // throws for data that JSON would change
  }

  /**
   * Returns the children in a request to the queue of their root.
   * @internal
   */
  static sent(root: Requests, children: readonly Child[], shared: Headers): object[] {
    return children.map((child) => {
      if (typeof child?.q?.checkReaches !== "function") {
        throw new TypeError("each child has to come from queue.child(kind, data, options)");
      }
      const { q, kind, data, options } = child;
      root.checkReaches(q);
      const { tenant, optional, headers } = options;
      const below = Child.sent(root, options.children ?? [], shared);
      const own = sentOptions({ ...options, headers: { ...shared, ...headers } });
      return { queue: q.name, tenant, kind, data: data ?? null, optional, ...own, children: below };
    });
  }
}

type Headers = Record<string, string>;

const childTypes: OptionTypes<ChildOptions> = { ...addTypes, optional: "true or false" };

/** Stores a job with its children, which also get the shared headers. */
export async function addFlow(
  q: Requests,
  kind: string,
  data: unknown,
  options: JobOptions & Pick<ChildOptions, "children">,
  shared: Headers = {},
): Promise<Added> {
  const { tenant } = checkOptions(options, addTypes);
  jsonOf(data); // throws for data that JSON would change
  const children = Child.sent(q, options.children ?? [], shared);
  const job = { tenant, kind, data: data ?? null, ...sentOptions(options), children };
  const { added: [root] = [] } = await q.ask("USE.FLOW", { id: nuid.next(), job });
  if (!root) throw new Error("the answer has no outcome for the flow");
  return { children: [], ...addedOf(root) };
}

function addedOf({ ref = "", duplicate = false, children }: AddedJob): Added {
  return { seq: 0, duplicate, ref, ...(children && { children: children.map(addedOf) }) };
}
