/** Returns a job's data as JSON. It refuses a value that would arrive as another. */
export function jsonOf(data: unknown): string {
  if (data === undefined) return "null"; // of a kind without data
  const json = JSON.stringify(data); // first, because it refuses a circle
  checkValue(data);
  return json ?? refuse("nothing that JSON can carry");
}

function checkValue(value: unknown): void {
  if (value === undefined) refuse("undefined", "pass null");
  if (typeof value === "number" && !Number.isFinite(value)) refuse(`${value}`);
  if (typeof value === "function" || typeof value === "symbol") refuse(`a ${typeof value}`);
  if (value instanceof Date && Number.isNaN(value.getTime())) refuse("an invalid Date");
  if (typeof value !== "object" || value === null || "toJSON" in value) return;
  if (Array.isArray(value)) {
    for (const entry of value) checkValue(entry);
    return;
  }
  const fields = Object.values(value);
  // Such as a Map, a Set, an ArrayBuffer or a Promise.
  const isOpaque = Symbol.toStringTag in value && fields.length === 0;
  if (isOpaque || ArrayBuffer.isView(value) || value instanceof Error || value instanceof RegExp) {
    refuse(Object.prototype.toString.call(value));
  }
  for (const field of fields) {
    if (field !== undefined) checkValue(field); // a missing field reads as undefined again
  }
}

function refuse(what: string, advice = "use plain objects, arrays, texts and numbers"): never {
  throw new TypeError(`the data has ${what}, which JSON would change: ${advice}`);
}
