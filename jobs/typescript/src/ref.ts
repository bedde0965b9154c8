import { type HeaderReader, names } from "./headers.js";
import { isEscaped, split, textOf, token } from "./subjects.js";

/**
 * Names a job. Its texts are escaped. It has these forms:
 *
 *     TENANT.KIND.KEY      whichever job has the key
 *     TENANT.KIND.KEY~ID   a job with a key
 *     TENANT.KIND.~ID      a job whose subject ends with ~ID
 *     TENANT.KIND.~ID~SEQ  a job that shares its subject; SEQ is 0 if it was added with a delay
 */
export class Ref {
  constructor(
    readonly tenant: string,
    readonly kind: string,
    readonly key: string,
    readonly id: string,
    /** Is set only for a job that shares its subject. */
    readonly seq?: number,
  ) {}

  /** Returns the ref of a job that was delivered, as the server does. */
  static of(subject: string, prefix: string, header: HeaderReader, seq: number): Ref {
    const [tenant, kind, last] = split(subject, prefix);
    const ownId = isEscaped(header.get(names.id)) ? header.get(names.id) : "";
    const id = ownId || token(header.get(names.msgId) || header.get(names.tenantId));
    if (!isEscaped(tenant) || !isEscaped(kind)) {
      return new Ref(token(textOf(tenant)), token(textOf(kind)), "", id, seq);
    }
    if (id && last === `~${id}`) return new Ref(tenant, kind, "", id);
    if (last && isEscaped(last)) return new Ref(tenant, kind, last, id);
    return new Ref(tenant, kind, "", id, !last && kind && ownId ? 0 : seq);
  }

  get shared(): boolean {
    return this.seq !== undefined;
  }

  get suffix(): string {
    if (this.shared) return `~${this.id}~${this.seq}`;
    return this.id && `~${this.id}`;
  }

  /** Says whether the job can have records. */
  get mayBeTracked(): boolean {
    return Boolean(this.tenant && this.kind);
  }

  toString(): string {
    return `${this.tenant}.${this.kind}.${this.key}${this.suffix}`;
  }
}

export function checkRef(ref: string): string {
  if (typeof ref !== "string") throw new TypeError("a ref has to be text");
  return ref;
}

export function isTracked(header: HeaderReader, ref: Ref): boolean {
  return Boolean(header.get(names.track) && ref.mayBeTracked && ref.suffix);
}
