// parse reads a document. Whole numbers above 2^53, as sequences may be, become BigInt: as Number
// they would be rounded.
export function parse(text) {
  return mayHaveLarge.test(text) ? JSON.parse(text, exact) : JSON.parse(text);
}

// Looking at each value takes several times as long, so it is done only where there may be a large
// one.
const mayHaveLarge = /[:,[]\s*-?\d{16}/;

function exact(_key, value, context) {
  if (typeof value !== "number" || Number.isSafeInteger(value) || !Number.isInteger(value)) return value;
  return context && /^-?\d+$/.test(context.source) ? BigInt(context.source) : value;
}

// write is the way back: a BigInt becomes the number that it was.
export const write = (doc, indent) => JSON.stringify(doc, (_key, value) => typeof value === "bigint" ? JSON.rawJSON(value.toString()) : value, indent);
