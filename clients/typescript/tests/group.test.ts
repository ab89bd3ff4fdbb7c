import assert from "node:assert/strict";
import { test } from "node:test";

import { status } from "@grpc/grpc-js";

import { monotonic } from "../src/clock.js";
import { EndedHow } from "../src/gen/fencepost/v1/issuer_pb.js";
import { ClientClosedError, LeaseLostError, NotAcquiredError } from "../src/index.js";
import { failure, fakeCluster, granted, noResponse, outcome, resourcesOf, TTL_MS } from "./fake-cluster.js";
import { invalid, steppable, until } from "./support.js";

const WAIT = { waitMs: TTL_MS, ttlMs: TTL_MS };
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

test("a failed group has released everything", async (t) => {
  const { client, acquire, release } = await fakeCluster(t);
  const grant = () => granted();
  acquire.next.push(grant, () => outcome("held", { holder: "x" }), grant, failure(status.PERMISSION_DENIED));
  await assert.rejects(client.holdAll(["a", "b"], mustNotRun), NotAcquiredError);
  await assert.rejects(client.holdAll(["c", "d"], mustNotRun), { code: status.PERMISSION_DENIED });
  assert.deepEqual(resourcesOf(release), ["a", "c"]);
});

for (const expected of [DOMException, ClientClosedError, NotAcquiredError]) {
  test(`the wait for a later resource ends with ${expected.name}`, async (t) => {
    const { client, acquire, withdraw, release } = await fakeCluster(t);
    acquire.next.push(() => granted(), noResponse);
    const controller = new AbortController();
    const hold = client.holdAll(["a", "b"], { ...WAIT, signal: controller.signal }, mustNotRun);
    await until(() => acquire.requests.length === 2);
    if (expected === DOMException) controller.abort();
    else if (expected === ClientClosedError) void client.close();
    else steppable(t, Date)(2 * TTL_MS);
    await assert.rejects(hold, expected);
    assert.deepEqual([withdraw, release].map(resourcesOf), [["b"], ["a"]]);
  });
}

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

test("a revocation at the release is a loss of the group", async (t) => {
  const { client, release } = await fakeCluster(t);
  release.usually = ({ resource }) => (resource === "b" ? outcome("ended", { how: EndedHow.REVOKED }) : {});
  await assert.rejects(
    client.holdAll(["a", "b"], () => {}),
    { name: "LeaseLostError", resource: "b" },
  );
});
