import assert from "node:assert/strict";
import { test } from "node:test";

import { here, run, startNode, tool } from "./support.mjs";

test("Sinon's fake timers cause no hang", async (t) => {
  const env = await startNode(t);
  for (const order of ["before", "after"]) {
    for (const nextTick of ["fake", "real", "advancing"]) {
      assert.equal(await run(process.execPath, ["programs/sinon.cjs", order, nextTick], { env }), "done");
    }
  }
});

test("Vitest's fake timers cause no hang", async (t) => {
  const env = await startNode(t);
  for (const ORDER of ["before", "after"]) {
    assert.match(await run(tool("vitest"), ["run"], { env: { ...env, ORDER, NO_COLOR: "1" } }), /1 passed/);
  }
});

test("Jest's fake timers cause no hang, and its workers report errors and leases", async (t) => {
  const env = await startNode(t);
  // With a limit for their memory, Jest always uses workers.
  const config = {
    rootDir: here("programs"),
    testRegex: "jest.cjs$",
    testTimeout: 60_000,
    transform: {},
    workerIdleMemoryLimit: "2GB",
  };
  const failure = await run(tool("jest"), ["--json", "--config", JSON.stringify(config)], { env }).catch(
    (error) => error,
  );
  const { numPassedTests, numFailedTests, testResults } = JSON.parse(failure.cause.stdout);
  const messages = testResults.map(({ message }) => message).join();
  assert.deepEqual([numPassedTests, numFailedTests], [4, 2], messages);
  assert.match(messages, /LeaseLostError: a is no longer held/);
  assert.match(messages, /Received:.*"token": "\d{14,}"/);
});

test("Jest finds no open handle of a client that has used a stream and is not closed", async (t) => {
  const env = await startNode(t);
  const config = { rootDir: here("programs"), testRegex: "unclosed.cjs$", testTimeout: 60_000, transform: {} };
  const args = ["--json", "--detectOpenHandles", "--config", JSON.stringify(config)];
  const { numPassedTests, openHandles } = JSON.parse(await run(tool("jest"), args, { env }));
  assert.deepEqual([numPassedTests, openHandles], [1, []]);
});
