import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import ts from "typescript";

/** Returns the files of the library that a file imports, also for their types. */
function importsOf(file: string): string[] {
  const { importedFiles } = ts.preProcessFile(readFileSync(`src/${file}`, "utf8"));
  const own = importedFiles.map(({ fileName }) => fileName).filter((name) => name.startsWith("./"));
  return own.map((name) => name.replace(/^\.\/(.*)\.js$/, "$1.ts"));
}

test("no file imports itself through others", () => {
  for (const file of readdirSync("src")) {
    const paths = new Map(importsOf(file).map((name) => [name, `${file} > ${name}`]));
    for (const [name, path] of paths) {
      assert.notEqual(name, file, path);
      for (const next of importsOf(name))
        if (!paths.has(next)) paths.set(next, `${path} > ${next}`);
    }
  }
});
