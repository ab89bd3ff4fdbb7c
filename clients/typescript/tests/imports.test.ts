// The modules import each other in one direction, also for types. ESLint has no such rule without a plugin.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";

import { preProcessFile } from "typescript";

/** Returns the files of one circle, if there is any. `sources` has the text of each file. */
function findCircle(sources: Map<string, string>): string[] | undefined {
  const checked = new Set<string>();
  const search = (files: Iterable<string>, importers: string[]): string[] | undefined => {
    for (const file of files) {
      if (importers.includes(file)) return importers.slice(importers.indexOf(file));
      if (checked.has(file)) continue;
      const { importedFiles } = preProcessFile(sources.get(file) ?? assert.fail(`${file} is missing`));
      const imported = importedFiles
        .filter(({ fileName }) => fileName.startsWith("."))
        .map(({ fileName }) => join(dirname(file), fileName.replace(/(\.js)?$/, ".ts")));
      const circle = search(imported, [...importers, file]);
      if (circle) return circle;
      checked.add(file);
    }
    return undefined;
  };
  return search(sources.keys(), []);
}

test("the imports have no circle", () => {
  const root = join(__dirname, "../../src");
  const files = readdirSync(root, { recursive: true, encoding: "utf8" }).filter((file) => file.endsWith(".ts"));
  assert.ok(files.includes("index.ts"));
  const sources = new Map(files.map((file) => [file, readFileSync(join(root, file), "utf8")]));
  assert.deepEqual(findCircle(sources), undefined);
});

test("a circle through types and exports is detected", () => {
  const sources = new Map([
    ["a.ts", 'import "./b.js";'],
    ["b.ts", 'import type { C } from "./c.js";'],
    ["c.ts", 'export { D as C } from "./d.js";'],
    ["d.ts", 'export type D = import("./b.js").B;'],
  ]);
  assert.deepEqual(findCircle(sources), ["b.ts", "c.ts", "d.ts"]);
});
