import assert from "node:assert/strict";
import { test } from "node:test";

import { status } from "@grpc/grpc-js";

import { Backoff } from "../src/backoff.js";
import { ATTEMPT_MS } from "../src/call.js";
import { monotonic } from "../src/clock.js";
import { KnownCluster } from "../src/discovery.js";
import { delayed, failure, fakeCluster, granted, rateLimited, TOKEN, TTL_MS } from "./fake-cluster.js";
import { runScript, steppable, until } from "./support.js";

const OTHER_CLUSTER = "b".repeat(32);

test("inspect returns the grant and the length of the queue", async (t) => {
  const { client, inspect } = await fakeCluster(t);
  inspect.next.push(() => ({ grant: { holder: "h", token: { value: TOKEN }, remainingMs: 5n }, queue: 2 }));
  assert.deepEqual(await client.inspect("a"), { grant: { holder: "h", token: TOKEN, remainingMs: 5 }, waiters: 2 });
  assert.deepEqual(await client.inspect("a"), { grant: undefined, waiters: 0 });
});

test("a node's RESOURCE_EXHAUSTED is retried only with retry_after_ms, and not earlier", async (t) => {
  const { client, inspect } = await fakeCluster(t);
  inspect.next.push(failure(status.RESOURCE_EXHAUSTED), failure(status.RESOURCE_EXHAUSTED, { retry_after_ms: "400" }));
  await assert.rejects(client.inspect("a"), { code: status.RESOURCE_EXHAUSTED });
  const started = performance.now();
  await client.inspect("a");
  assert.ok(performance.now() - started > 350);
});

test("a proxy's RESOURCE_EXHAUSTED is retried, also in cleanup, and can have had an effect", async (t) => {
  const { client, acquire, withdraw } = await fakeCluster(t);
  acquire.next.push(rateLimited, failure(status.INVALID_ARGUMENT, { effect: "none" }));
  withdraw.next.push(rateLimited);
  await assert.rejects(client.acquire("a"), { code: status.INVALID_ARGUMENT, canHaveHadEffect: true });
  await until(() => withdraw.requests.length === 2);
});

test("a probe that gets RESOURCE_EXHAUSTED cancels no waiter", async (t) => {
  const { client, acquire, nodeStatus } = await fakeCluster(t);
  const slow = delayed(granted());
  acquire.next.push(slow.handler);
  nodeStatus.next.push(nodeStatus.usually, rateLimited, failure(status.RESOURCE_EXHAUSTED, { retry_after_ms: "1" }));
  const waiter = client.acquire("a", { waitMs: TTL_MS });
  await until(() => nodeStatus.requests.length > 3);
  slow.respond();
  await waiter;
  assert.equal(acquire.requests.length, 1);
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

test("a call ends at its timeout, with the last cause", async (t) => {
  const { client, node } = await fakeCluster(t, 1, { timeoutMs: 100 });
  node.header.clusterId = "";
  const expected = { code: status.UNAVAILABLE, message: /100 ms.*not part of a cluster/ };
  let call: Promise<unknown> = Promise.resolve();
  // On a slow machine, a call can end before any answer.
  await until(() => (call = client.inspect("a")).catch((error) => !String(error).includes("no endpoint has answered")));
  await assert.rejects(call, expected);
});

test("a stopped cluster is reported with the setting, and early in a long wait", async (t) => {
  const { client, node } = await fakeCluster(t, 1, { timeoutMs: 100 });
  node.server.forceShutdown();
  await assert.rejects(client.inspect("a"), /FENCEPOST_ENDPOINTS/);
  const warnings = t.mock.method(process, "emitWarning", () => {});
  client.hold("a", { waitMs: 3_600_000 }, () => {}).catch(() => {});
  await until(() => warnings.mock.calls.some((call) => String(call.arguments[0]).includes("FENCEPOST_ENDPOINTS")));
});

test("another server at an address is skipped", async (t) => {
  const { client, inspect } = await fakeCluster(t, 2);
  inspect.next.push(() => Promise.reject(Object.assign(new Error("no such service"), { code: status.UNIMPLEMENTED })));
  await client.inspect("a");
  assert.equal(new Set(inspect.nodes).size, 2);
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

test("calls go to the leader, unless it has just failed", async (t) => {
  const { client, nodes, inspect } = await fakeCluster(t, 3);
  const answering = () => client.inspect("a").then(() => inspect.nodes.at(-1));
  for (const leader of nodes) {
    for (const node of nodes) node.header.leader.address = leader.address;
    await until(async () => (await answering()) === leader);
  }
  const now = monotonic.now();
  t.mock.method(monotonic, "now", () => now);
  inspect.next.push(failure(status.UNAVAILABLE));
  assert.equal(await answering(), nodes[0]);
  assert.equal(await answering(), nodes[0]);
});

test("endpoints of two clusters fail this call and all later ones", async (t) => {
  const { client, nodes, inspect } = await fakeCluster(t, 2);
  await client.inspect("a");
  inspect.nodes[0]!.header.clusterId = OTHER_CLUSTER;
  await assert.rejects(client.inspect("a"), /different clusters(?!.*pinned)/i);
  for (const node of nodes) node.header.clusterId = OTHER_CLUSTER;
  await assert.rejects(client.inspect("a"), /different clusters/);
});

test("clusterId refuses any other cluster", async (t) => {
  const { client } = await fakeCluster(t, 1, { clusterId: OTHER_CLUSTER });
  await assert.rejects(client.inspect("a"), {
    name: "CallFailedError",
    message:
      /only cluster b+ may answer: .* cluster a+;.* if the cluster was created again, see "Pinned applications" in docs\/repairing-a-cluster\.md/,
  });
});

test("with clusterId, the error after a cluster was formed anew names both ids and the runbook", async (t) => {
  const { client, node } = await fakeCluster(t, 1, { clusterId: "a".repeat(32) });
  await client.inspect("a");
  node.header.clusterId = OTHER_CLUSTER;
  await assert.rejects(client.inspect("a"), /cluster b+; cluster a+ is pinned; .*"Pinned applications"/);
});

test("with clusterId, the first call waits for no other endpoint, but a late response still counts", async (t) => {
  // Without clusterId, no trial could take less than the grace of 200 ms.
  await until(async () => {
    const { client, nodeStatus } = await fakeCluster(t, 2, { clusterId: "a".repeat(32) });
    const late = delayed({});
    nodeStatus.next.push(late.handler);
    const started = performance.now();
    await client.inspect("a");
    const tookMs = performance.now() - started;
    const other = nodeStatus.nodes[0]!;
    other.header.clusterId = OTHER_CLUSTER;
    late.respond();
    await assert.rejects(
      until(async () => !(await client.inspect("a"))),
      /different clusters/,
    );
    return tookMs < 190;
  });
});

test("with clusterId, calls go to a leader whose status is missing", async (t) => {
  const { client, nodes, nodeStatus, inspect } = await fakeCluster(t, 2, { clusterId: "a".repeat(32) });
  const late = delayed({});
  nodeStatus.next.push(() => {
    for (const node of nodes) node.header.leader.address = nodeStatus.nodes[0]!.address;
    return late.handler();
  });
  await client.inspect("a");
  late.respond();
  assert.ok(inspect.nodes[0] === nodeStatus.nodes[0]);
});

test("with clusterId, renewals and cleanup continue at that cluster despite a conflict", async (t) => {
  const { client, nodeStatus, renew, release } = await fakeCluster(t, 2, { clusterId: "a".repeat(32) });
  const step = steppable(t, monotonic);
  const late = delayed({});
  nodeStatus.next.push(late.handler);
  release.next.push(failure(status.UNAVAILABLE), failure(status.PERMISSION_DENIED));
  await client.hold("a", { ttlMs: TTL_MS }, async () => {
    nodeStatus.nodes[0]!.header.clusterId = OTHER_CLUSTER;
    late.respond();
    await assert.rejects(
      until(async () => !(await client.inspect("a"))),
      /different clusters.*"Pinned applications"/,
    );
    step(TTL_MS / 2);
    await until(() => renew.requests.length > 0);
  });
  const isOther = release.nodes.map((node) => node.header.clusterId === OTHER_CLUSTER);
  assert.deepEqual(isOther, [false, true, false]);
});

test("the client follows a cluster that was formed anew with higher tokens, and loses its leases", async (t) => {
  const { client, node, nodeStatus, acquire } = await fakeCluster(t);
  node.header.appliedIndex = 900n;
  const hold = client.hold("a", async () => {
    Object.assign(node.header, { clusterId: OTHER_CLUSTER, appliedIndex: 3n });
    nodeStatus.next.push(
      () => ({ floor: 0n }),
      () => ({ floor: TOKEN, term: 1n }),
    );
    await client.inspect("a");
  });
  await assert.rejects(hold, /LeaseLostError.*created again/);
  await client.hold("a", () => {});
  const askedAt = acquire.requests[1]?.askedAt;
  assert.deepEqual([askedAt?.clusterId, askedAt?.appliedIndex], [OTHER_CLUSTER, 3n]);
});

for (const [problem, floor, issuer] of [
  ["lower tokens", 5n, "test"],
  ["another issuer", 2n * TOKEN, "other"],
] as const) {
  test(`the client refuses a new cluster with ${problem}`, async (t) => {
    const { client, node, nodeStatus } = await fakeCluster(t);
    await client.hold("a", () => {});
    Object.assign(node.header, { clusterId: OTHER_CLUSTER, issuer });
    nodeStatus.usually = () => ({ floor });
    await assert.rejects(client.inspect("a"), new RegExp(problem));
  });
}

test("a hold keeps the process alive, and an idle client does not", async (t) => {
  const { node } = await fakeCluster(t);
  const output = await runScript(`
    const { Client } = require("../src");
    const work = () => require("timers/promises").setTimeout(200, "done", { ref: false });
    new Client({ endpoints: "${node.address}" }).hold("a", { waitMs: 60000 }, work).then(console.log);`);
  assert.equal(output, "done");
});
