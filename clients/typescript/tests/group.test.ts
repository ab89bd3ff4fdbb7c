import assert from "node:assert/strict";
import { test } from "node:test";

import { status } from "@grpc/grpc-js";

import { monotonic } from "../src/clock.js";
import { LeaseLostError } from "../src/index.js";
import { delayed, failure, fakeCluster, granted, outcome, resourcesOf, TTL_MS } from "./fake-cluster.js";
import { invalid, steppable, until } from "./support.js";

const WAIT = { waitMs: TTL_MS, ttlMs: TTL_MS };
const held = () => outcome("held", { holder: "x" });
const mustNotRun = () => assert.fail("the work ran without the locks");

test("a bad group sends nothing", async (t) => {
  const { client, acquire } = await fakeCluster(t);
  for (const resources of ["ab" as unknown as string[], [], Array.from({ length: 65 }, (_, n) => `${n}`)]) {
    await assert.rejects(client.holdAll(resources, mustNotRun), invalid("resources"));
  }
  await assert.rejects(client.holdAll(["a", "b "], mustNotRun), invalid("resource"));
  assert.equal(acquire.requests.length, 0);
});

test("a group is sorted by UTF-8 bytes, and shares one wait", async (t) => {
  const { client, acquire, release } = await fakeCluster(t);
  const step = steppable(t, monotonic);
  acquire.next.push(() => (step(60_000), granted()));
  const resources = Array.from({ length: 30 }, () => ["🦀", "\uff5e", "a"]).flat();
  const group = await client.holdAll(resources, { ...WAIT, waitMs: 60_000 }, (group) => group);
  assert.deepEqual(resourcesOf(acquire), ["a", "\uff5e", "🦀"]);
  assert.deepEqual(
    acquire.requests.map(({ waitMs }) => waitMs > 0n),
    [true, false, false],
  );
  assert.equal(group.lease("🦀"), group.leases[2]);
  assert.throws(() => group.lease("b"), invalid("resource"));
  assert.throws(() => group.check(), LeaseLostError);
  assert.equal(release.requests.length, 3);
});

test("a lost group renews its other leases until the work ends", async (t) => {
  const { client, acquire, renew, release } = await fakeCluster(t);
  const suspend = steppable(t, Date);
  acquire.next.push(() => granted({ leaseMs: BigInt(TTL_MS / 4) }));
  const hold = client.holdAll(["a", "b"], WAIT, async (group) => {
    suspend(TTL_MS / 2);
    await until(() => group.signal.aborted && renew.requests.length > 0);
    assert.throws(() => group.check(), LeaseLostError);
    assert.deepEqual([group.lease("b").signal.aborted, release.requests.length], [false, 0]);
  });
  await assert.rejects(hold, { name: "LeaseLostError", resource: "a" });
  assert.equal(release.requests.length, 2);
});

for (const [problem, refuse, withdrawn] of [
  ["a busy resource", held, []],
  ["a quota", failure(status.RESOURCE_EXHAUSTED, { effect: "unknown" }, "LIMIT"), ["c"]],
] as const) {
  test(`after ${problem}, a group gives the later resources back before it waits, without events`, async (t) => {
    const events: string[] = [];
    const { client, acquire, release, withdraw } = await fakeCluster(t, 1, {
      listener: ({ kind, resource }) => events.push(`${kind} ${resource}`),
    });
    acquire.usually = ({ resource, waitMs }) => (resource === "c" && waitMs === 0n ? refuse() : granted());
    const released = delayed(outcome("released", {}));
    release.next.push(released.handler);
    const group = client.acquireAll(["a", "b", "c", "d"], { ...WAIT, atLeastMs: TTL_MS, keepAfterFailure: true });
    await until(() => release.requests.length > 0);
    await client.inspect("a"); // A request that did not wait for the release would have arrived by now.
    assert.equal(acquire.requests.length, 4);
    released.respond();
    await group;
    assert.deepEqual(resourcesOf(acquire).slice(4), ["c", "d"]);
    assert.deepEqual([release, withdraw].map(resourcesOf), [["d"], withdrawn]);
    await until(() => events.length >= 4);
    assert.deepEqual(events, ["acquired a", "acquired b", "acquired c", "acquired d"]);
  });
}
