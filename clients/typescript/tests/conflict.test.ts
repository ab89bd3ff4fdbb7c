// A client with `clusterId` that has met another cluster.

import assert from "node:assert/strict";
import { promises } from "node:dns";
import { test, type TestContext } from "node:test";

import { status } from "@grpc/grpc-js";

import { monotonic } from "../src/clock.js";
import type { Client } from "../src/index.js";
import { delayed, failure, fakeCluster, TTL_MS } from "./fake-cluster.js";
import { steppable, stopped, until } from "./support.js";

const OWN = "a".repeat(32);
const OTHER = "b".repeat(32);
const REFUSED = /belongs to cluster b+.*"Pinned applications"/;
const nothing = () => {};
const errorOf = (client: Client) => client.inspect("a").then(() => "", String);

/** Returns a client whose first call has succeeded, before one of two endpoints has answered for another cluster. */
async function lateConflict(t: TestContext, first = (client: Client): Promise<unknown> => client.inspect("a")) {
  const fake = await fakeCluster(t, 2, { clusterId: OWN });
  const late = delayed({});
  fake.nodeStatus.next.push(late.handler);
  await first(fake.client);
  const foreign = fake.nodeStatus.nodes[0]!;
  foreign.header.clusterId = OTHER;
  late.respond();
  await until(async () => REFUSED.test(await errorOf(fake.client)));
  return { ...fake, foreign, own: fake.nodes.find((node) => node !== foreign)! };
}

for (const when of ["at the first call", "later"]) {
  test(`a conflict that began ${when} lasts until its last endpoint has left it`, async (t) => {
    const { client, nodes } = await fakeCluster(t, 2, { clusterId: OWN });
    const step = steppable(t, monotonic);
    if (when === "later") await client.inspect("a");
    for (const node of nodes) node.header.clusterId = OTHER;
    for (const node of nodes) {
      step(60_000);
      assert.match(await errorOf(client), REFUSED);
      node.header.clusterId = OWN;
    }
    step(60_000);
    await client.hold("a", { ttlMs: TTL_MS }, nothing);
  });

  test(`a client recovers from another cluster that answered for its name ${when}`, async (t) => {
    const { client, nodes, nodeStatus } = await fakeCluster(t, 2, { clusterId: OWN }, "all.test");
    t.mock.method(promises, "lookup", () => Promise.resolve(nodes.map(({ host }) => ({ address: host, family: 4 }))));
    if (when === "later") await client.inspect("a");
    for (const node of nodes) node.header.clusterId = OTHER;
    const retried = client.inspect("a");
    await until(() => nodeStatus.requests.length >= 6);
    for (const node of nodes) node.header.clusterId = OWN;
    await retried;
  });
}

type Foreign = Awaited<ReturnType<typeof lateConflict>>["foreign"];

for (const [repair, apply] of Object.entries<(node: Foreign) => unknown>({
  "answers for the pinned cluster": (node) => (node.header.clusterId = OWN),
  "has no cluster": (node) => (node.header.clusterId = ""),
  "is switched off": (node) => node.server.forceShutdown(),
  "is frozen": (node) => (node.frozen = true),
})) {
  test(`the first call succeeds after the only foreign endpoint ${repair}`, async (t) => {
    const { client, foreign, acquire } = await lateConflict(t);
    apply(foreign);
    steppable(t, monotonic)(60_000);
    await client.hold("a", { ttlMs: TTL_MS }, nothing);
    assert.equal(acquire.requests.length, 1);
  });
}

test("concurrent calls share one check a second, which asks only the foreign endpoint", async (t) => {
  const { client, foreign, nodeStatus } = await lateConflict(t);
  const step = stopped(t, monotonic);
  step(60_000);
  await errorOf(client);
  nodeStatus.nodes.length = 0;
  for (let tick = 0; tick < 6; tick++) {
    step(500);
    for (const error of await Promise.all([errorOf(client), errorOf(client)])) assert.match(error, REFUSED);
  }
  assert.deepEqual(
    nodeStatus.nodes.map(({ address }) => address),
    Array(3).fill(foreign.address),
  );
});

test("a check outlasts the timeout of its caller, and delays no renewal or release", async (t) => {
  let release = () => Promise.resolve();
  const fake = await lateConflict(t, async (client) => {
    const lease = await client.acquire("held", { ttlMs: TTL_MS });
    release = () => lease.release();
  });
  const { client, foreign, nodeStatus, renew } = fake;
  const check = delayed({});
  nodeStatus.next.push(check.handler);
  const step = steppable(t, monotonic);
  step(2000);
  await assert.rejects(client.hold("a", { timeoutMs: 50 }, nothing), { code: status.DEADLINE_EXCEEDED });
  await until(() => nodeStatus.next.length === 0);
  step(TTL_MS / 2);
  await until(() => renew.requests.length > 0);
  await release();
  foreign.header.clusterId = OWN;
  check.respond();
  await client.inspect("a");
});

test("new work skips a foreign endpoint until it has returned, and its answer can begin a new conflict", async (t) => {
  const { client, foreign, own, acquire } = await lateConflict(t);
  const step = steppable(t, monotonic);
  foreign.header.clusterId = "";
  step(2000);
  await client.inspect("a");

  foreign.header.clusterId = OTHER;
  acquire.usually = failure(status.UNAVAILABLE);
  await assert.rejects(client.hold("a", nothing), REFUSED);
  assert.ok(acquire.nodes.every((node) => node === own));

  foreign.header.clusterId = "";
  step(2000);
  await client.inspect("a");
  foreign.header.clusterId = OWN;
  own.server.forceShutdown();
  await client.inspect("a");
});

test("an election and a follower can start again after a conflict", async (t) => {
  const { client, foreign } = await lateConflict(t);
  await assert.rejects(client.elect("a", nothing), REFUSED);
  await assert.rejects(client.holders("a").next(), REFUSED);
  foreign.header.clusterId = OWN;
  steppable(t, monotonic)(2000);
  await client.elect("a", { ttlMs: TTL_MS }, nothing);
  const holders = client.holders("a");
  assert.deepEqual(await holders.next(), { done: false, value: undefined });
  await holders.return();
});
