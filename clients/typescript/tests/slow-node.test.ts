// A node that is only slow keeps its calls. The monotonic clock stands still unless a test moves it.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test, type TestContext } from "node:test";

import { status } from "@grpc/grpc-js";

import { Members } from "../src/members.js";
import { Node } from "../src/node.js";
import { Router } from "../src/router.js";
import { failure, fakeCluster, granted, noResponse, outcome, recall, TOKEN, TTL_MS } from "./fake-cluster.js";
import { collectWarnings, steppable, stopped, until } from "./support.js";

/** An import would make a copy, in which `sleep` cannot be replaced. */
const clock = createRequire(__filename)("../src/clock.js") as typeof import("../src/clock.js");
const BOUNDED = { timeout: 50_000 };
const TIMEOUT_MS = 60_000;
const WAIT = { waitMs: TTL_MS, ttlMs: TTL_MS };
const timeout = failure(status.DEADLINE_EXCEEDED);
const overloaded = failure(status.RESOURCE_EXHAUSTED, { effect: "none", retry_after_ms: "100" }, "OVERLOADED");
const noLeader = failure(status.UNAVAILABLE, { effect: "none" }, "NO_LEADER");

/** Starts three nodes, and a client that calls their leader. */
async function slowCluster(t: TestContext) {
  const cluster = await fakeCluster(t, 3, { timeoutMs: TIMEOUT_MS });
  const { client, nodes, node, inspect } = cluster;
  for (const { header } of nodes) header.leader.address = node.address;
  const step = stopped(t, clock.monotonic);
  // The client avoids a node that was late for the first Status.
  await until(async () => (step(6000), await client.inspect("a"), inspect.nodes.at(-1) === node));
  inspect.nodes.length = 0;

  const attempts: { method: string; timeoutMs: number; isNewWork?: boolean }[] = [];
  // eslint-disable-next-line @typescript-eslint/unbound-method -- bound below; the fake cluster restores the original
  const { attempt } = Node.prototype;
  Node.prototype.attempt = function (method, request, options) {
    attempts.push({ method: method.name, ...options });
    return attempt.bind(this)(method, request, options);
  };
  const sleeps = t.mock.method(clock, "sleep");
  const reactions = [t.mock.method(Router.prototype, "refresh"), t.mock.method(Members.prototype, "onFailure")];
  return {
    ...cluster,
    step,
    attemptsOf: (name: string) => attempts.filter(({ method }) => method === name),
    pauses: () => sleeps.mock.calls.map((call) => call.arguments[0]),
    /** Counts the causes of lookups and of requests for the members. */
    searches: () => reactions.reduce((sum, { mock }) => sum + mock.callCount(), 0),
    /** Returns the index of the node of each request. */
    route: (method: { nodes: unknown[] }) => method.nodes.map((each) => nodes.findIndex((node) => node === each)),
    /** Returns a handler that times out `ms` after the node has answered another call. */
    timeoutAfter:
      (ms: number, other: () => Promise<unknown> = () => client.inspect("other")) =>
      async () => {
        step(1);
        await other();
        step(ms);
        return timeout();
      },
  };
}

test("the timeout of new work is twice the latest duration, from 1 to 5 s, for 10 s", BOUNDED, async (t) => {
  const { client, inspect, step, attemptsOf } = await slowCluster(t);
  for (const ms of [1000, 100, 4000, 4000]) {
    inspect.next.push(() => (step(ms), {}));
    await client.inspect("a");
  }
  step(10_001);
  await client.inspect("a");
  assert.deepEqual(
    attemptsOf("Inspect").map(({ timeoutMs }) => timeoutMs),
    [1000, 2000, 1000, 5000, 1000],
  );
});

test(
  "slow commits raise the timeouts of claims and cleanup to at most 2 s, which are no new work",
  BOUNDED,
  async (t) => {
    const { client, acquire, renew, release, step, attemptsOf } = await slowCluster(t);
    acquire.next.push(() => (step(900), granted({ replayed: true })));
    renew.next.push((request) => (step(2000), renew.usually(request)));
    release.next.push((request) => (step(2000), release.usually(request)));
    await client.hold("a", { ttlMs: TTL_MS }, () => {});
    await client.inspect("a");
    const first = (method: string) => [attemptsOf(method)[0]?.timeoutMs, attemptsOf(method)[0]?.isNewWork];
    assert.deepEqual(["Renew", "Release", "Inspect"].map(first), [
      [1800, false],
      [2000, false],
      [4000, true],
    ]);
  },
);

test("the time in a queue does not raise the timeout", BOUNDED, async (t) => {
  const { client, acquire, step, attemptsOf } = await slowCluster(t);
  acquire.next.push(() => (step(900), granted()));
  await client.hold("a", WAIT, () => client.inspect("a"));
  assert.equal(attemptsOf("Inspect")[0]?.timeoutMs, 1000);
});

test("after a timeout, new work stays at a node that completes other calls", BOUNDED, async (t) => {
  const { client, acquire, inspect, route, searches, timeoutAfter, attemptsOf } = await slowCluster(t);
  acquire.next.push(timeoutAfter(499));
  await client.hold("a", () => client.inspect("a"));
  assert.deepEqual([route(acquire), route(inspect), searches()], [[0, 0], [0, 0], 0]);
  assert.equal(attemptsOf("Acquire")[1]?.timeoutMs, 2000);
});

for (const cause of ["an older call", "a call before the attempt", "a stale token"] as const) {
  test(`${cause} excuses no timeout`, BOUNDED, async (t) => {
    const { client, acquire, admit, route, timeoutAfter } = await slowCluster(t);
    admit.usually = () => outcome("stale", {});
    const fence = { resource: "a", token: TOKEN, issuer: "test" };
    const handlers = {
      "an older call": timeoutAfter(501),
      "a call before the attempt": timeout,
      "a stale token": timeoutAfter(0, () => assert.rejects(client.admit(fence), { name: "StaleTokenError" })),
    };
    acquire.next.push(handlers[cause]);
    await client.hold("a", () => {});
    assert.notEqual(route(acquire)[1], 0);
    assert.equal(admit.requests.length, Number(cause === "a stale token"));
  });
}

test("after an excused timeout, a renewal tries the next node, and moves no other call", BOUNDED, async (t) => {
  const { client, renew, inspect, route, timeoutAfter } = await slowCluster(t);
  await client.acquire("a", { ttlMs: TTL_MS });
  renew.next.push(timeoutAfter(0), noResponse);
  steppable(t, Date)(TTL_MS / 2);
  await until(() => renew.nodes.length === 2);
  await client.inspect("a");
  assert.notEqual(route(renew)[1], 0);
  assert.deepEqual(route(inspect), [0, 0]);
});

test("behind a load balancer, the calls of other nodes excuse no probe", BOUNDED, async (t) => {
  const { client, node, acquire, nodeStatus, timeoutAfter } = await slowCluster(t);
  acquire.next.push(noResponse);
  node.header.nodeId = 2n;
  nodeStatus.next.push(timeoutAfter(0));
  await client.hold("a", WAIT, () => {});
  assert.equal(acquire.requests.length, 2);
});

for (const isProxied of [false, true]) {
  test(`after OVERLOADED, new work stays at the leader${isProxied ? " behind a proxy" : ""}`, BOUNDED, async (t) => {
    const { client, node, acquire, route, searches, pauses, attemptsOf } = await slowCluster(t);
    if (isProxied) Object.assign(node.header, { nodeId: 1n, leader: { nodeId: 1n, address: "" } });
    await client.inspect("a");
    t.mock.method(Math, "random", () => 0.5);
    acquire.next.push(overloaded, overloaded, overloaded);
    await client.hold("a", () => {});
    assert.deepEqual([route(acquire), pauses(), searches()], [[0, 0, 0, 0], [125, 125, 210], 0]);
    assert.equal(attemptsOf("Acquire")[1]?.timeoutMs, 1000);
  });
}

test("after OVERLOADED of a follower, new work goes to the leader", BOUNDED, async (t) => {
  const { client, inspect, acquire, route, searches } = await slowCluster(t);
  inspect.next.push(noLeader);
  await client.inspect("a");
  const before = searches();
  acquire.next.push(overloaded);
  await client.hold("a", () => {});
  assert.deepEqual([route(acquire), searches()], [[route(inspect)[1], 0], before]);
});

for (const completes of [true, false]) {
  const behaviour = completes ? "stays at a leader that completes calls" : "leaves a leader that completes nothing";
  test(`after OVERLOADED, cleanup ${behaviour}`, BOUNDED, async (t) => {
    const { client, release, step, route } = await slowCluster(t);
    release.next.push(overloaded);
    await client.hold("a", () => step(completes ? 0 : 501));
    assert.equal(route(release)[1] === 0, completes);
  });
}

test("a later discovery is no new work, because renewals may wait for it", BOUNDED, async (t) => {
  const { client, node, attemptsOf } = await slowCluster(t);
  node.header.clusterId = "f".repeat(32);
  await assert.rejects(client.inspect("a"), /different clusters/);
  assert.ok(attemptsOf("Status").some(({ isNewWork }) => isNewWork === false));
});

test("a recalled waiter repeats its request at once, at the same node, which has not failed", BOUNDED, async (t) => {
  const warnings = collectWarnings(t);
  const { client, acquire, release, step, route, pauses, searches } = await slowCluster(t);
  acquire.next.push(...Array.from({ length: 3 }, () => () => (step(4000), recall())));
  await client.hold("a", WAIT, () => {});
  assert.deepEqual([route(acquire), route(release), searches()], [[0, 0, 0, 0], [0], 0]);
  assert.deepEqual(
    acquire.requests.map(({ attempt }) => attempt),
    [1, 2, 3, 4],
  );
  assert.deepEqual([pauses(), warnings], [[], []]);
});

test("recalls that come too early are repeated after growing pauses", BOUNDED, async (t) => {
  const { client, acquire, route, pauses } = await slowCluster(t);
  t.mock.method(Math, "random", () => 0);
  acquire.next.push(recall, recall);
  await client.hold("a", WAIT, () => {});
  assert.deepEqual(route(acquire), [0, 0, 0]);
  assert.deepEqual(pauses(), [60, 120]);
});

test("UNKNOWN_OUTCOME without retry_after_ms moves a waiter", BOUNDED, async (t) => {
  const { client, acquire, step, route } = await slowCluster(t);
  acquire.next.push(() => (step(1000), failure(status.UNAVAILABLE, { effect: "unknown" }, "UNKNOWN_OUTCOME")()));
  await client.hold("a", WAIT, () => {});
  assert.notEqual(route(acquire)[1], 0);
});
