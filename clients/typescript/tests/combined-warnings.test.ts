import assert from "node:assert/strict";
import { test } from "node:test";

import { CombinedWarnings } from "../src/combined-warnings.js";
import { collectWarnings, runScript, until } from "./support.js";

test("a cause has one warning at once, and then a summary for each interval in which it recurs", async (t) => {
  const emitted = collectWarnings(t);
  const warnings = new CombinedWarnings(200);
  const add = (resource: string, cause = "x") => warnings.add(cause, resource, `${resource} has problem ${cause}`);
  // Its interval begins first, so it has ended when the other cause has its summary.
  add("a", "y");
  for (const resource of "abcdefghijklm") add(resource);
  assert.deepEqual(emitted.splice(0), ["a has problem y", "a has problem x"]);
  await until(() => emitted.length);
  assert.deepEqual(emitted.splice(0), [
    "12 more warnings like this, for b, c, d, e, f, g, h, i, j, k and others: m has problem x",
  ]);
  add("n");
  add("b", "y");
  assert.deepEqual(emitted.splice(0), ["b has problem y"]);
  await until(() => emitted.length);
  assert.deepEqual(emitted, ["1 more warning like this, for n: n has problem x"]);
});

/** Each script has 50 leases at the start of an outage. */
const ENDS: [string, string, string][] = [
  ["the process ends", "releaseAll();", "because the process ends"],
  ["close gives up", "releaseAll(); await client.close(); process.exit();", "the client was closed"],
  ["work outlasts close", "await client.close(); process.exit();", "has outlasted the client"],
  ["releases fail", "releaseAll(); setTimeout(() => {}, 1500);", "continues in the background"],
];

for (const [name, end, text] of ENDS) {
  test(`many leases cause two warnings when ${name}`, async () => {
    const output = await runScript(`(async () => {
      process.on("warning", ({ message }) => console.log(message));
      const cluster = require("../src/testing").MemoryCluster.isolated();
      const client = cluster.client({ timeoutMs: 50 });
      const leases = await Promise.all(Array.from({ length: 50 }, (_, n) => client.acquire("r" + n)));
      const releaseAll = () => leases.forEach((lease) => lease.release());
      cluster.setAvailable(false);
      ${end}
    })()`);
    const lines = output.split("\n").filter((line) => line.includes(text));
    assert.equal(lines.length, 2, output);
    assert.match(lines[1]!, /^49 more warnings like this, for (r\d+, ){9}r\d+ and others: /);
  });
}
