// What a handler has thrown, as the one line that the server keeps. It can be any value.

const maxReason = 512; // in bytes, with the stack
const maxStack = 200;
const mostCauses = 8;
const stackMark = " | stack: ";

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Reads also a proxy that refuses to be read. */
export function propertyOf(error: unknown, key: PropertyKey): unknown {
  try {
    return Reflect.get(Object(error) as object, key);
  } catch {
    return undefined;
  }
}

// A program may load this package twice, as tsx does for import and require. Its handlers then
// throw classes that instanceof does not know. So these errors have a mark that both loads share.
export const mark = Symbol.for("weir-jobs.error");
export const markOf = (error: unknown) => propertyOf(error, mark);

/** Returns an error with its causes and the errors of an AggregateError, the outer ones first. */
function chainOf(error: unknown): unknown[] {
  const chain = new Set([error]);
  for (const outer of chain) {
    const several = propertyOf(outer, "errors");
    const inner = Array.isArray(several) ? several.slice(0, mostCauses) : [];
    for (const cause of [propertyOf(outer, "cause"), ...inner]) {
      if (cause !== undefined && cause !== null && chain.size <= mostCauses) chain.add(cause);
    }
  }
  return [...chain];
}

function ownText(error: unknown): string {
  const message = propertyOf(error, "message");
  if (typeof message === "string" && message) return message;
  if (markOf(error)) return propertyOf(error, "cause") ? "" : "the handler gave no reason";
  // Errors of another realm, as in Jest, are no instances of Error.
  const isData = typeof error === "object" && propertyOf(error, "stack") === undefined;
  const text = isData ? JSON.stringify(error) : String(error);
  return text === "{}" ? String(error) : text;
}

/** Leaves out the middle of a long text, because its end has the first cause. */
function shorten(text: string, size: number): string {
  if (text.length * 3 <= size) return text;
  const bytes = encoder.encode(text);
  if (bytes.length <= size) return text;
  const gap = " ... ";
  const half = Math.floor((size - gap.length) / 2);
  const isInCharacter = (i: number) => ((bytes[i] ?? 0) & 0xc0) === 0x80;
  let headEnd = half;
  let tailStart = bytes.length - half;
  while (isInCharacter(headEnd)) headEnd--;
  while (isInCharacter(tailStart)) tailStart++;
  const part = (start: number, end?: number) => decoder.decode(bytes.subarray(start, end));
  return part(0, headEnd) + gap + part(tailStart);
}

/** Returns the text of an error with those of its causes, in at most size bytes. */
export function reasonOf(error: unknown, size = maxReason): string {
  let reason = "";
  try {
    for (const link of chainOf(error)) {
      const text = ownText(link);
      if (!reason.includes(text)) reason += reason ? `: ${text}` : text;
    }
  } catch {
    reason ||= "an error without a text";
  }
  return shorten(reason, size);
}

/** Returns the calls of a stack as "send (src/mail.js:12:9)", without Node's and the library's. */
function callsOf(error: unknown): string[] {
  const stack = propertyOf(error, "stack");
  if (typeof stack !== "string") return [];
  const calls: string[] = [];
  for (const [, name, path = ""] of stack.matchAll(/^ +at (?:(.+?) \()?(.+:\d+:\d+)\)?$/gm)) {
    if (/^(async )?node:|node_modules.weir-jobs\b/.test(path)) continue;
    const place = path.split(/[\\/]/).slice(-2).join("/");
    calls.push(name ? `${name} (${place})` : place);
  }
  return calls;
}

/** Returns reasonOf with the top of the outermost stack that has calls of the program. */
export function reasonWithStack(error: unknown): string {
  let calls: string[] = [];
  try {
    calls =
      chainOf(error)
        .map(callsOf)
        .find((list) => list.length > 0) ?? [];
  } catch {
    // The reason is worth more than the stack.
  }
  let stack = "";
  for (const call of calls) {
    const longer = stack ? `${stack} < ${call}` : stackMark + call;
    if (encoder.encode(longer).length > maxStack) break;
    stack = longer;
  }
  return reasonOf(error, maxReason - encoder.encode(stack).length) + stack;
}
