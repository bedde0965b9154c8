import assert from "node:assert/strict";
import { test } from "node:test";
import { readerOf } from "../src/headers.js";
import { Ref } from "../src/ref.js";
import { table } from "./table.js";

test("each delivery has a ref", () => {
  type Row = { name: string; subject: string; headers: Record<string, string>; ref: string };
  for (const row of table<Row>("deliveries")) {
    const ref = Ref.of(row.subject, "jobs", readerOf(Object.entries(row.headers)), 7);
    assert.deepEqual({ ...row, ref: ref.toString() }, row);
  }
});
