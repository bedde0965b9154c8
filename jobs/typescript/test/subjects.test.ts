import assert from "node:assert/strict";
import { test } from "node:test";
import { checkSubject, covers, isEscaped, textOf, token } from "../src/subjects.js";
import { table } from "./table.js";

test("a text becomes a token, and returns from it", () => {
  for (const row of table<{ text: string; token: string }>("tokens")) {
    assert.deepEqual({ text: textOf(row.token), token: token(row.text) }, row);
    assert.ok(isEscaped(row.token), row.token);
  }
  for (const text of table<string>("unescaped")) assert.equal(textOf(text), text);
});

test("a filter covers another", () => {
  for (const row of table<{ filter: string; other: string; covers: boolean }>("covers")) {
    assert.deepEqual({ ...row, covers: covers(row.filter, row.other) }, row);
  }
});

test("a subject has names, and no wildcards", () => {
  for (const { subject, valid } of table<{ subject: string; valid: boolean }>("subjects")) {
    if (valid) checkSubject(subject);
    else
      assert.throws(() => checkSubject(subject), /an empty name, a wildcard or a space/, subject);
  }
  const longest = "ö".repeat(1000);
  checkSubject(longest);
  assert.throws(() => checkSubject(longest + "x"), /over 2000 bytes/);
});
