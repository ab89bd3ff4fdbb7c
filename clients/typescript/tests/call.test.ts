import assert from "node:assert/strict";
import { test } from "node:test";

import { status } from "@grpc/grpc-js";

import { Backoff } from "../src/backoff.js";
import { ATTEMPT_MS } from "../src/call.js";
import { KnownCluster } from "../src/discovery.js";
import { fakeCluster, TOKEN } from "./fake-cluster.js";
import { runScript, until } from "./support.js";

const OTHER_CLUSTER = "b".repeat(32);

test("inspect returns the grant and the length of the queue", async (t) => {
  const { client, inspect } = await fakeCluster(t);
  inspect.next.push(() => ({ grant: { holder: "h", token: { value: TOKEN }, remainingMs: 5n }, queue: 2 }));
  assert.deepEqual(await client.inspect("a"), { grant: { holder: "h", token: TOKEN, remainingMs: 5 }, waiters: 2 });
  assert.deepEqual(await client.inspect("a"), { grant: undefined, waiters: 0 });
});

test("a short call ends its wait for the survey, but does not shorten the survey", async (t) => {
  const { client, nodeStatus } = await fakeCluster(t, 1, { timeoutMs: 100 });
  const verify = t.mock.method(KnownCluster.prototype, "verify");
  let answer = () => {};
  const answered = new Promise<void>((resolve) => (answer = resolve));
  nodeStatus.usually = () => answered.then(() => ({}));
  const failed = assert.rejects(client.inspect("a"), { code: status.DEADLINE_EXCEEDED });
  await until(() => nodeStatus.requests.length > 0);
  assert.deepEqual(verify.mock.calls[0]!.arguments, [ATTEMPT_MS]);
  await failed;
  answer();
  await verify.mock.calls[0]!.result;
});

test("pauses double with each round, and urgent timeouts after a round of timeouts", (t) => {
  t.mock.method(Math, "random", () => 0);
  const backoff = new Backoff<number>(true);
  const round = (timeouts: number) => [0, 1, 2].map((node) => backoff.next([node], node < timeouts, [0, 1, 2]));
  assert.deepEqual([round(0), backoff.timeoutFactor], [[30, 30, 60], 1]);
  assert.deepEqual([round(1), backoff.timeoutFactor], [[30, 30, 120], 1]);
  assert.deepEqual([round(2), backoff.timeoutFactor], [[30, 30, 240], 2]);
  assert.deepEqual([round(3), backoff.timeoutFactor], [[30, 30, 480], 4]);
  assert.deepEqual([round(0), backoff.timeoutFactor], [[30, 30, 500], 4]);
  assert.deepEqual([round(1), backoff.timeoutFactor], [[30, 30, 500], 8]);
});

test("a call that is not urgent doubles its timeout after each timeout", () => {
  const backoff = new Backoff<number>(false);
  [true, false, true].forEach((timedOut, node) => backoff.next([node], timedOut, [0, 1, 2, 3, 4]));
  assert.equal(backoff.timeoutFactor, 4);
});

test("endpoints of two clusters fail this call and all later ones", async (t) => {
  const { client, nodes, inspect } = await fakeCluster(t, 2);
  await client.inspect("a");
  inspect.nodes[0]!.header.clusterId = OTHER_CLUSTER;
  await assert.rejects(client.inspect("a"), /different clusters(?!.*pinned)/i);
  for (const node of nodes) node.header.clusterId = OTHER_CLUSTER;
  await assert.rejects(client.inspect("a"), /different clusters/);
});

test("a hold keeps the process alive, and an idle client does not", async (t) => {
  const { node } = await fakeCluster(t);
  const output = await runScript(`
    const { Client } = require("../src");
    const work = () => require("timers/promises").setTimeout(200, "done", { ref: false });
    new Client({ endpoints: "${node.address}" }).hold("a", { waitMs: 60000 }, work).then(console.log);`);
  assert.equal(output, "done");
});
