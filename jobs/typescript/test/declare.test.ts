import assert from "node:assert/strict";
import { test } from "node:test";
import { codes, type Config } from "../src/answer.js";
import { applied } from "../src/declare.js";
import { Queue, type Settings } from "../src/index.js";
import { spellWaits } from "../src/named.js";
import { FakeConnection } from "./connection.js";
import { table } from "./table.js";

test("waits are spelled as in Go", () => {
  for (const { waits, spelled } of table<{ waits: number[]; spelled: string }>("waits")) {
    assert.equal(spellWaits(waits), spelled);
  }
});

test("an invalid declaration sends nothing", async (t) => {
  const { nc, sent } = new FakeConnection(t, () => ({}));
  for (const { settings, error } of table<{ settings: Settings; error: string }>(
    "invalidSettings",
  )) {
    await assert.rejects(Queue.declare(nc, "mail", settings), new RegExp(error));
  }
  await assert.rejects(Queue.declare(nc, "mail", JSON.parse('{"attempts":"3"}')), /whole number/);
  for (const name of ["", ".".repeat(67)]) {
    await assert.rejects(Queue.declare(nc, name), /a queue needs a name/);
  }
  assert.deepEqual(sent, []);
});

// Both libraries have to write the same, or each would rewrite the other's declaration.
for (const row of table<{ name: string; settings: Settings; parts: Config[] }>("declarations")) {
  test(`the declaration of ${row.name} writes its parts once`, async (t) => {
    const stored = new Map<string, Config>();
    const written: Config[] = [];
    const { nc } = new FakeConnection(t, ({ subject, data }) => {
      const [, , what, verb, stream] = subject.split("."); // $JS.API.STREAM.INFO.NAME
      const [name, isStream] = [`${what} ${stream}`, what === "STREAM"];
      if (verb !== "INFO") {
        const config = isStream ? JSON.parse(data) : JSON.parse(data).config;
        stored.set(name, config);
        written.push(config);
      }
      if (stored.has(name)) return { config: stored.get(name) };
      return { error: { err_code: isStream ? codes.noStream : codes.noConsumer } };
    });
    await Queue.declare(nc, row.name, row.settings);
    await Queue.declare(nc, row.name, row.settings);
    assert.deepEqual(written, row.parts);
  });
}

test("a declaration changes only what it names", () => {
  for (const row of table<{ declared: Config; stored: Config }>("changes")) {
    assert.deepEqual({ ...row, ...applied(row.declared, structuredClone(row.stored)) }, row);
  }
});
