import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

/** Returns a table of common.json, which the tests of Go's library read too. */
export function table<Row>(name: string): Row[] {
  const rows = JSON.parse(readFileSync("../testdata/common.json", "utf8"))[name] as Row[];
  assert.ok(rows.length > 0, `the table ${name} is empty`);
  return rows;
}
