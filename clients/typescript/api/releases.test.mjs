// `.ci/clients/typescript api` builds the packages in versions/, and runs these tests.

import assert from "node:assert/strict";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";

import { breakingChanges, extract } from "./compare.mjs";

/** The item that each change breaks, its file, and the text before and after. */
const CHANGES = [
  ["fencingHeaders", "guard/index", "fencingHeaders,", ""],
  ["Client.close", "client", "close(): Promise<void>;", ""],
  ["Client.inspect", "client", "inspect(resource: string", 'inspect(resource: "a"'],
  ["ClientOptions.holder", "settings", "holder?:", "name?:"],
  ["HoldOptions", "client", "waitMs?:", "waitMs:"],
];

const current = resolve("versions/current");

for (const commit of process.env.RELEASES.split(" ")) {
  const released = extract(resolve("versions", commit));

  test(`the API is compatible with ${commit}`, () => {
    assert.deepEqual(breakingChanges(released, current), []);
  });

  test(`the comparison with ${commit} names what was removed or narrowed`, (t) => {
    const copy = resolve("versions/broken");
    cpSync(current, copy, { recursive: true });
    for (const [, file, before, after] of CHANGES) {
      const path = join(copy, "dist", `${file}.d.ts`);
      writeFileSync(path, readFileSync(path, "utf8").replace(before, after));
    }
    const messages = breakingChanges(released, copy);
    for (const [item] of CHANGES) {
      const message = messages.find((message) => message.startsWith(`${item} in `));
      assert.ok(message, `the change of ${item} was not noticed`);
      t.diagnostic(message.split("\n")[0]);
    }
  });
}
