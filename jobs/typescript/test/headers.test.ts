import assert from "node:assert/strict";
import { test } from "node:test";
import { names, parseHeaders, readerOf, setHeaders, usersHeaders } from "../src/headers.js";
import { table } from "./table.js";

test("a user's header is stored or refused", () => {
  type Row = { name: string; value: string; stored?: string; error?: string };
  for (const { name, value, stored, error } of table<Row>("headers")) {
    const header = { [names.msgId]: "id", [names.track]: "true" };
    const set = () => setHeaders(header, { [name]: value });
    if (error) {
      assert.throws(set, new RegExp(error), name);
      continue;
    }
    set();
    assert.deepEqual(usersHeaders(readerOf(Object.entries(header))), { [name]: stored });
  }
});

test("a header that an object cannot hold as text is refused", () => {
  assert.throws(() => setHeaders({}, JSON.parse('{"__proto__":"x"}')), /needs a name/);
  assert.throws(() => setHeaders({}, JSON.parse('{"count":1}')), /has to be text/);
});

test("the first value in a block of headers counts", () => {
  const header = parseHeaders("NATS/1.0\r\na: 1\r\nb:x: y \r\na: 2\r\n\r\n");
  assert.deepEqual(usersHeaders(header), { a: "1", b: "x: y" });
  assert.equal(header.get("c"), "");
});
