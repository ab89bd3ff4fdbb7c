import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import { status } from "@grpc/grpc-js";

import { monotonic } from "../src/clock.js";
import { EndedHow } from "../src/gen/fencepost/v1/issuer_pb.js";
import { LeaseLostError, NotAcquiredError } from "../src/index.js";
import { MemoryCluster } from "../src/testing/index.js";
import { failure, fakeCluster, granted, outcome, renewed, resourcesOf, TTL_MS } from "./fake-cluster.js";
import { invalid, steppable, until } from "./support.js";

const AT_LEAST = { atLeastMs: TTL_MS };
const MARKED = { ...AT_LEAST, releaseOnMarkFailed: true };
const fail = () => Promise.reject(new RangeError());

test("bad limits name their field", async () => {
  const client = MemoryCluster.isolated().client();
  for (const field of ["atLeastMs", "atMostMs"]) {
    for (const ms of [0, 99, NaN, 86_400_001, "500", null]) {
      await assert.rejects(client.hold("a", { [field]: ms }, fail), invalid(field));
    }
  }
  await assert.rejects(client.hold("a", { atLeastMs: 501, atMostMs: 500 }, fail), invalid("atMostMs"));
  for (const field of ["keepAfterFailure", "releaseOnMarkFailed"]) {
    await assert.rejects(client.acquire("a", { [field]: true }), invalid(field));
    await assert.rejects(client.acquire("a", { ...AT_LEAST, [field]: 1 }), invalid(field));
  }
  await assert.rejects(client.acquire("a", { ...MARKED, keepAfterFailure: true }), invalid("releaseOnMarkFailed"));
});

test("a handle with a minimum and no rule for failures is refused, and points to its method with a function", async (t) => {
  const { client, nodeStatus } = await fakeCluster(t);
  const options = { ...AT_LEAST, keepAfterFailure: false, releaseOnMarkFailed: false };
  for (const [alternative, acquire] of Object.entries({
    hold: () => client.acquire("a", options),
    holdSlot: () => client.acquireSlot("a", 1, options),
    holdAll: () => client.acquireAll(["a"], options),
    holdExclusive: () => client.acquireExclusive("a", options),
    resume: () => client.resume("a ticket", options),
  })) {
    const message = new RegExp(` ${alternative} .*releaseOnMarkFailed.*keepAfterFailure`);
    await assert.rejects(acquire, { ...invalid("atLeastMs"), message });
  }
  assert.equal(nodeStatus.requests.length, 0);
});

for (const keepAfterFailure of [false, true]) {
  test(`a failure ${keepAfterFailure ? "can keep" : "ends"} the minimum of each kind of hold`, async () => {
    const client = MemoryCluster.isolated().client();
    const options = { ...AT_LEAST, keepAfterFailure, releaseOnMarkFailed: !keepAfterFailure };
    await assert.rejects(client.hold("error", options, fail), RangeError);
    await assert.rejects(client.holdSlot("s", 1, options, fail), RangeError);
    await assert.rejects(client.holdAll(["a", "b"], options, fail), RangeError);
    await assert.rejects(client.holdExclusive("x", options, fail), RangeError);
    const ticket = await client.hold("resumed", (lease) => client.detach(lease, TTL_MS));
    await assert.rejects(client.resume(ticket, options, fail), RangeError);

    const deadline = new AbortController();
    const timeOut = () => (deadline.abort(new DOMException("too late", "TimeoutError")), fail());
    await assert.rejects(client.hold("timeout", { ...options, signal: deadline.signal }, timeOut), RangeError);
    await assert.rejects(
      client.hold("hung", options, (lease) => client.moveAtMost(lease, 0)),
      LeaseLostError,
    );

    const handle = await client.acquire("handle", options);
    client.markFailed(handle);
    handle.check();
    await handle.release();
    for (const resource of ["error", "s/slots/0", "a", "b", "x/exclusive", "resumed", "timeout", "hung", "handle"]) {
      assert.equal(Boolean((await client.inspect(resource)).grant), keepAfterFailure, resource);
    }
  });
}

test("within the minimum, a cancellation that fails the work, a loss and closing send a Release", async (t) => {
  const { client, renew, release } = await fakeCluster(t);
  const cancel = new AbortController();
  await assert.rejects(
    client.elect("cancelled", { ...AT_LEAST, signal: cancel.signal }, () => (cancel.abort(), fail())),
    RangeError,
  );
  const suspend = steppable(t, Date);
  await assert.rejects(
    client.holdSlot("loss", 1, AT_LEAST, () => suspend(TTL_MS)),
    { reason: "not_renewed" },
  );
  const stopping = await client.acquireAll(["closed"], MARKED);
  const closed = client.close();
  await once(stopping.signal, "abort");
  await assert.rejects(stopping.release(), { reason: "closed" });
  await closed;
  assert.deepEqual([resourcesOf(release), renew.requests], [["cancelled", "loss/slots/0", "closed"], []]);
});

test("a cancelled job waits for its release in an outage, so that its retry runs", async () => {
  const cluster = MemoryCluster.isolated();
  const client = cluster.client();
  const cancel = new AbortController();
  let hasRecovered = false;
  const stop = () => {
    cluster.setAvailable(false);
    setTimeout(() => cluster.setAvailable((hasRecovered = true)), 600);
    cancel.abort();
    return fail();
  };
  await assert.rejects(client.hold("a", { ...AT_LEAST, signal: cancel.signal }, stop), RangeError);
  assert.ok(hasRecovered);
  assert.equal(await client.hold("a", AT_LEAST, () => "done"), "done");
});

test("work that succeeds despite its cancellation keeps the minimum", async () => {
  const client = MemoryCluster.isolated().client();
  const cancel = new AbortController();
  await client.hold("a", { ...AT_LEAST, signal: cancel.signal }, () => cancel.abort());
  assert.ok((await client.inspect("a")).grant);
});

for (const keepAfterFailure of [false, true]) {
  test(`a loss that only a last renewal shows ${keepAfterFailure ? "can keep" : "frees"} the other locks`, async (t) => {
    const { client, renew, release } = await fakeCluster(t);
    const revoked = outcome("ended", { how: EndedHow.REVOKED });
    renew.usually = ({ items }) => ({ outcomes: items.map(({ resource }) => (resource === "a" ? revoked : renewed)) });
    await assert.rejects(
      client.holdAll(["a", "b"], { ...AT_LEAST, keepAfterFailure }, () => {}),
      { reason: "revoked" },
    );
    assert.equal(resourcesOf(release).includes("b"), !keepAfterFailure);
  });
}

test("each attempt of a last renewal has the rest of the minimum, and a Release follows its end", async (t) => {
  const { client, renew, release } = await fakeCluster(t);
  const step = steppable(t, monotonic);
  const outage = () => (step(TTL_MS * 0.6), failure(status.UNAVAILABLE)());
  renew.next.push(outage, outage);
  await client.hold("a", { ...AT_LEAST, ttlMs: 2 * TTL_MS }, () => {});
  const [first, second] = renew.requests.map(({ items }) => items[0]!.ttlMs);
  assert.ok(first! > TTL_MS * 0.9 && second! <= TTL_MS * 0.4, `${first} and ${second}`);
  assert.deepEqual([renew.requests.length, release.requests.length], [2, 1]);
});

test("a hold that fails before its work starts keeps nothing", async (t) => {
  const { client, acquire, release } = await fakeCluster(t);
  acquire.next.push(
    () => granted(),
    () => outcome("held", {}),
  );
  await assert.rejects(client.acquireAll(["a", "b"], MARKED), NotAcquiredError);
  assert.deepEqual(resourcesOf(release), ["a"]);
});

test("a hung job is notified at the maximum, and then loses its locks", async () => {
  const client = MemoryCluster.isolated().client();
  const hold = client.holdAll(["a", "b"], { atMostMs: 100 }, async ({ signal }) => {
    if (!signal.aborted) await once(signal, "abort");
    assert.ok((await client.inspect("a")).grant);
    await client.holdAll(["a", "b"], { waitMs: 50_000 }, () => {});
  });
  await assert.rejects(hold, /LeaseLostError.*maximum hold of 100 ms/);
});

test("check notices the maximum before any timer", async (t) => {
  const client = MemoryCluster.isolated().client();
  const lease = await client.acquire("a", { ttlMs: TTL_MS, atMostMs: 60_000 });
  steppable(t, Date)(60_000);
  assert.throws(() => lease.check(), /maximum/);
  await client.close();
});

test("the next period finds the lock free, although the TTL is longer", async () => {
  const client = MemoryCluster.isolated().client();
  const started = performance.now();
  await client.hold("a", { ttlMs: TTL_MS, atLeastMs: 200 }, () => {});
  await until(async () => !(await client.inspect("a")).grant);
  assert.ok(performance.now() - started >= 195);
});
