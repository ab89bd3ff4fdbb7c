// Recipes with the mistakes that the page warns of.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, extname, resolve } from "node:path";

/** Writes a changed copy next to the file, and returns its path. */
export function withMistake(file: string, right: string | RegExp, wrong: string): string {
  const original = readFileSync(file, "utf8");
  const changed = original.replace(right, wrong);
  assert.notEqual(changed, original, `${file} does not contain ${right}`);
  const copy = resolve(dirname(file), randomUUID() + extname(file));
  writeFileSync(copy, changed);
  return copy;
}
