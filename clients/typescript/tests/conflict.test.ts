// A client with `clusterId` that has met another cluster.

import assert from "node:assert/strict";
import { promises } from "node:dns";
import { test, type TestContext } from "node:test";

import { monotonic } from "../src/clock.js";
import type { Client } from "../src/index.js";
import { delayed, fakeCluster, TTL_MS } from "./fake-cluster.js";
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
