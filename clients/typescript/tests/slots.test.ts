import assert from "node:assert/strict";
import { test } from "node:test";

import { type Lease } from "../src/index.js";
import { MemoryCluster } from "../src/testing/index.js";
import { MemoryIssuer } from "../src/testing/memory-issuer.js";
import { fakeCluster, resourcesOf, TTL_MS } from "./fake-cluster.js";
import { closeAtOnce, invalid, steppable, until } from "./support.js";

const QUEUE = "s/slots/queue";
const WAIT = { waitMs: TTL_MS, ttlMs: TTL_MS };
const page = (...suffixes: string[]) => ({ grants: suffixes.map((suffix) => ({ resource: `s/slots/${suffix}` })) });
const resourceOf = (lease: Lease) => lease.resource;
const mustNotRun = () => assert.fail("the work ran without a slot");

test("a bad semaphore sends nothing", async (t) => {
  const { client, list } = await fakeCluster(t);
  for (const slots of [0, 65, 1.5, NaN, "2" as unknown as number]) {
    await assert.rejects(client.holdSlot("s", slots, mustNotRun), invalid("slots"));
  }
  await assert.rejects(client.holdSlot("🦀".repeat(149), 1, mustNotRun), invalid("resource"));
  assert.equal(list.requests.length, 0);
  await client.holdSlot("🦀".repeat(148), 64, resourceOf);
});

test("a slot that is lost during the release of the queue lock is not acquired", async (t) => {
  const { client, list, release } = await fakeCluster(t);
  const suspend = steppable(t, Date);
  list.next.push(() => page("queue", "0"));
  release.next.push(() => (suspend(2 * TTL_MS), {}));
  await assert.rejects(client.holdSlot("s", 2, WAIT, mustNotRun), { name: "NotAcquiredError", resource: "s" });
  assert.deepEqual(resourcesOf(release), [QUEUE, "s/slots/0"]);
});

test("in memory, only a waiter watches, and it gets its slot without a List", async (t) => {
  const watch = t.mock.method(MemoryIssuer.prototype, "watch");
  const cluster = MemoryCluster.isolated();
  const client = cluster.client();
  t.after(() => closeAtOnce(client));
  await client.acquireSlot("s", 1, WAIT);
  assert.equal(watch.mock.callCount(), 0);
  const hold = client.holdSlot("s", 1, WAIT, resourceOf);
  await until(() => watch.mock.callCount());
  const list = t.mock.method(MemoryIssuer.prototype, "list");
  cluster.revoke("s/slots/0");
  assert.deepEqual([await hold, list.mock.callCount()], ["s/slots/0", 0]);
});

test("a client watches at most 100 semaphores at once, and polls for the others", async (t) => {
  const watch = t.mock.method(MemoryIssuer.prototype, "watch");
  const cluster = MemoryCluster.isolated();
  const client = cluster.client();
  t.after(() => closeAtOnce(client));
  const names = Array.from({ length: 101 }, (_, n) => `s${n}`);
  // The second round shows that ended watches no longer count.
  for (const watches of [100, 200]) {
    for (const name of names) cluster.occupy(`${name}/slots/0`);
    const holds = names.map((name) => client.holdSlot(name, 1, WAIT, resourceOf));
    await until(() => watch.mock.callCount() >= watches);
    for (const name of names) cluster.revoke(`${name}/slots/0`);
    await Promise.all(holds);
    assert.equal(watch.mock.callCount(), watches);
  }
});
