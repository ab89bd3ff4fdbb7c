import assert from "node:assert/strict";
import { test } from "node:test";

import { status } from "@grpc/grpc-js";

import { monotonic } from "../src/clock.js";
import { EndedHow, LeftHow } from "../src/gen/fencepost/v1/issuer_pb.js";
import { ClientClosedError, LeaseLostError, NotAcquiredError, type Lease } from "../src/index.js";
import { failure, fakeCluster, granted, noResponse, outcome, TOKEN, TTL_MS } from "./fake-cluster.js";
import { invalid, steppable, until } from "./support.js";

const tokenOf = (lease: Lease) => lease.token;
const mustNotRun = () => assert.fail("the work ran without the lock");

test("an uncontended hold costs one Acquire and one Release", async (t) => {
  const { client, acquire, renew, release, withdraw } = await fakeCluster(t);
  const lease = await client.hold("a", (lease) => lease);
  assert.deepEqual(
    [acquire, release, renew, withdraw].map((method) => method.requests.length),
    [1, 1, 0, 0],
  );
  assert.deepEqual([acquire.requests[0]?.ttlMs, acquire.requests[0]?.waitMs], [30_000n, 0n]);
  assert.equal(release.requests[0]?.token, TOKEN);
  assert.deepEqual(lease.headers(), {
    "x-fencing-token": `${TOKEN}`,
    "x-resource-id": "a",
    "x-fencing-issuer": "test",
  });
  assert.throws(() => lease.check(), LeaseLostError);
});

test("each hold has its own holder name, of at most 55 characters", async (t) => {
  const { client } = await fakeCluster(t, 1, { holder: "🦀".repeat(80) });
  const holder = () => client.hold("a", (lease) => lease.holder);
  assert.notEqual(await holder(), await holder());
  assert.equal([...(await holder())].length, 55);
});

test("the work does not run without a grant", async (t) => {
  const { client, acquire } = await fakeCluster(t);
  acquire.next.push(
    () => outcome("held", { holder: "other" }),
    () => outcome("left", { how: LeftHow.WAITED_OUT }),
    () => outcome("ended", { how: EndedHow.REVOKED }),
    () => ({}),
  );
  await assert.rejects(client.hold("a", mustNotRun), { name: "NotAcquiredError", holder: "other" });
  await assert.rejects(client.hold("a", { waitMs: 1 }, mustNotRun), NotAcquiredError);
  await assert.rejects(client.hold("a", mustNotRun), {
    name: "CallFailedError",
    message: /REVOKED/,
    isTemporary: true,
  });
  await assert.rejects(client.hold("a", mustNotRun), /CallFailedError.*no outcome/);
});

test("a grant whose response follows a suspend is renewed before the work begins", async (t) => {
  const { client, acquire, renew } = await fakeCluster(t);
  const step = steppable(t, Date);
  acquire.next.push(() => (step(TTL_MS / 2), granted()));
  assert.equal(await client.hold("a", { ttlMs: TTL_MS }, () => renew.requests.length), 1);
});

test("an election outlasts the longest wait and an outage, but not a refusal", async (t) => {
  const { client, acquire } = await fakeCluster(t);
  const step = steppable(t, monotonic);
  acquire.next.push(
    () => outcome("left", { how: LeftHow.WAITED_OUT }),
    () => {
      step(2 * 86_400_000);
      return failure(status.UNAVAILABLE)();
    },
  );
  assert.equal(await client.elect("a", tokenOf), TOKEN);
  acquire.next.push(failure(status.PERMISSION_DENIED));
  await assert.rejects(client.elect("a", mustNotRun), { code: status.PERMISSION_DENIED });
});

test("close withdraws waiters, and neither awaits nor releases the work that calls it", async (t) => {
  const { client, acquire, withdraw, release } = await fakeCluster(t);
  const hold = client.hold("a", async (lease) => {
    acquire.next.push(noResponse);
    const waiter = assert.rejects(client.elect("b", mustNotRun), ClientClosedError);
    await until(() => acquire.requests.length === 2);
    await client.close();
    assert.deepEqual([release.requests.length, withdraw.requests[0]?.resource], [0, "b"]);
    assert.ok(lease.signal.aborted);
    await waiter;
  });
  await assert.rejects(hold, LeaseLostError);
  await assert.rejects(client.hold("c", mustNotRun), ClientClosedError);
});

test("bad arguments name their field, and cause no call", async (t) => {
  const { client, nodeStatus } = await fakeCluster(t);
  for (const name of ["", " a", "a\n", "\ud800", "a".repeat(161), 7 as never]) {
    await assert.rejects(client.hold(name, mustNotRun), invalid("resource"));
  }
  const cases = { ttlMs: [0, 99, NaN, "500"], waitMs: [-1, 86_400_001, Infinity], wait: [1], signal: [{}] };
  for (const [field, values] of Object.entries(cases)) {
    for (const value of values) await assert.rejects(client.hold("a", { [field]: value }, mustNotRun), invalid(field));
  }
  await assert.rejects(client.hold("a", undefined as never), invalid("work"));
  await assert.rejects(client.hold("a", mustNotRun as never, {} as never), invalid("options"));
  assert.equal(nodeStatus.requests.length, 0);
});
