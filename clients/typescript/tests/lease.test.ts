import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { inspect } from "node:util";

import { status } from "@grpc/grpc-js";

import { Instant, monotonic } from "../src/clock.js";
import { EndedHow } from "../src/gen/fencepost/v1/issuer_pb.js";
import { ClientClosedError, LeaseLostError, type Client, type Lease } from "../src/index.js";
import { Grant } from "../src/lease.js";
import { Node } from "../src/node.js";
import { StatusError } from "../src/status.js";
import { failure, fakeCluster, granted, noResponse, outcome, renewed, TTL_MS } from "./fake-cluster.js";
import { steppable, until } from "./support.js";

/** Returns a lease whose work never ends. */
function keep(client: Client, resource = "a", ttlMs = TTL_MS): Promise<Lease> {
  return new Promise((resolve, reject) => {
    client
      .hold(resource, { ttlMs }, (lease) => {
        resolve(lease);
        return noResponse();
      })
      .catch(reject);
  });
}

test("a lease counts from the first attempt, and check notices a suspend at once", async (t) => {
  const { client, acquire } = await fakeCluster(t);
  const step = steppable(t, Date);
  acquire.next.push(() => {
    step(TTL_MS * 0.2);
    return failure(status.UNAVAILABLE)();
  });
  const lease = await keep(client);
  lease.check();
  step(TTL_MS * 0.8 - 100);
  assert.throws(() => lease.check(), LeaseLostError);
});

test("a wall clock that steps back does not extend a lease", async (t) => {
  const lease = await keep((await fakeCluster(t)).client);
  steppable(t, Date)(-TTL_MS);
  steppable(t, monotonic)(TTL_MS);
  assert.throws(() => lease.check(), LeaseLostError);
});

test("a renewal outlasts any error, and counts from when it was sent", async (t) => {
  const { client, renew } = await fakeCluster(t);
  const step = steppable(t, Date);
  const lease = await keep(client);
  renew.next.push(
    failure(status.PERMISSION_DENIED),
    () => {
      step(TTL_MS * 0.4);
      return { outcomes: [renewed] };
    },
    noResponse,
  );
  step(TTL_MS * 0.4);
  await until(() => renew.requests.length === 3);
  step(TTL_MS * 0.5);
  lease.check();
  step(TTL_MS * 0.1);
  await until(() => lease.signal.aborted);
});

test("an acknowledgement after the deadline does not revive a lease", (t) => {
  const acknowledgement = () => ({ sent: new Instant(), leaseMs: TTL_MS });
  const grant = new Grant({ resource: "a", holder: "h", token: 1n }, "test", TTL_MS, acknowledgement());
  steppable(t, Date)(TTL_MS);
  grant.renewed(acknowledgement());
  assert.equal(grant.isLive(), false);
});

test("leases share renewals of up to 400 items without a TTL, and each has its own outcome", async (t) => {
  const { client, renew } = await fakeCluster(t);
  const leases = await Promise.all(Array.from({ length: 401 }, (_, n) => keep(client, String(n))));
  const losses = [outcome("unknown", {}), outcome("ended", { how: EndedHow.REVOKED })];
  renew.usually = ({ items }) => ({ outcomes: items.map((item) => losses[Number(item.resource)] ?? renewed) });
  steppable(t, Date)(TTL_MS / 2);
  const lost = () => leases.filter((lease) => lease.signal.aborted);
  await until(() => lost().length >= 2 && renew.requests.length >= 2);
  assert.deepEqual(lost(), leases.slice(0, 2));
  assert.throws(() => leases[1]?.check(), /revoked/);
  assert.deepEqual(renew.requests.map(({ items }) => items.length).sort(), [1, 400]);
  assert.ok(renew.requests.every(({ items }) => items.every((item) => item.ttlMs === 0n)));
});

test("a lease outlives one in its batch whose TTL is too short for the network", async (t) => {
  const { client, acquire, renew } = await fakeCluster(t);
  const clocks = [steppable(t, Date), steppable(t, monotonic)];
  acquire.next.push(() => granted({ replayed: true }));
  renew.next.push(() => ({ outcomes: [outcome("renewed", { leaseMs: BigInt(TTL_MS / 2) })] }));
  const short = await keep(client, "short", 100);
  const long = await keep(client, "long");

  let timeouts = 0;
  // eslint-disable-next-line @typescript-eslint/unbound-method -- called with its `this` below
  const { attempt } = Node.prototype;
  Node.prototype.attempt = function (method, request, options) {
    if (options.timeoutMs > 500) return attempt.bind(this)(method, request, options);
    timeouts += 1;
    return Promise.reject(new StatusError("the network is slow", status.DEADLINE_EXCEEDED));
  };
  for (const step of clocks) step(TTL_MS * 0.4);
  await until(() => timeouts);
  for (const step of clocks) step(TTL_MS * 0.2);
  await until(() => renew.requests.at(-1)?.items[0]?.resource === "long");
  assert.deepEqual([short.signal.aborted, long.signal.aborted], [true, false]);
});

test("a loss rejects the hold and releases, but does not hide an error of the work", async (t) => {
  const { client, release } = await fakeCluster(t);
  const step = steppable(t, Date);
  const afterLoss = (work: (lease: Lease) => unknown) =>
    client.hold("a", (lease) => {
      step(TTL_MS);
      return work(lease);
    });
  await assert.rejects(
    afterLoss(() => "done"),
    LeaseLostError,
  );
  await assert.rejects(
    afterLoss(({ signal }) => setTimeout(60_000, null, { signal })),
    LeaseLostError,
  );
  await assert.rejects(
    afterLoss(() => Promise.reject(new RangeError())),
    RangeError,
  );
  assert.equal(release.requests.length, 3);
});

test("a signal that is first used after the end of its lease has the reason of this end", async (t) => {
  const lease = await (await fakeCluster(t)).client.hold("a", (lease) => lease);
  assert.match(String(lease.signal.reason), /LeaseLostError.*released/);
  assert.equal({ ...lease }.signal, lease.signal);
  assert.throws(
    () => lease.check(),
    (error) => error === lease.signal.reason,
  );
});

test("the signal of a lease is logged and replaced like a plain property", async (t) => {
  const lease = await (await fakeCluster(t)).client.hold("a", (lease) => lease);
  assert.match(inspect(lease), /signal: AbortSignal { aborted: true }/);
  assert.deepEqual(Object.keys(JSON.parse(JSON.stringify(lease)) as object), ["resource", "holder", "token", "issuer"]);
  const { signal } = new AbortController();
  assert.equal(Object.assign(lease, { signal }).signal, signal);
});

test("a signal that is first used after a loss has the reason of the loss, not of the release", async (t) => {
  const { client } = await fakeCluster(t);
  const step = steppable(t, Date);
  let held: Lease | undefined;
  await assert.rejects(client.hold("a", (lease) => ((held = lease), step(TTL_MS))));
  assert.match(String(held?.signal.reason), /not renewed in time/);
});

test("each hold that close cancels has its own error", async (t) => {
  const { client, acquire } = await fakeCluster(t);
  acquire.usually = noResponse;
  const holds = ["a", "b"].map((resource) => client.acquire(resource).catch((error: unknown) => error));
  await until(() => acquire.requests.length === 2);
  await client.close();
  const [first, second] = await Promise.all(holds);
  assert.ok(first instanceof ClientClosedError && second instanceof ClientClosedError);
  assert.notEqual(first, second);
});

test("a failed Release does not fail finished work", async (t) => {
  const { client, release } = await fakeCluster(t);
  release.usually = failure(status.PERMISSION_DENIED);
  assert.equal(await client.hold("a", () => "done"), "done");
});

test("a burst of calls is sent 64 at a time, and does not delay renewals", async (t) => {
  const { client, inspect, renew } = await fakeCluster(t);
  await keep(client);
  inspect.usually = noResponse;
  const calls = Array.from({ length: 70 }, () => new AbortController());
  const results = Promise.allSettled(calls.map(({ signal }) => client.inspect("a", { signal })));
  await until(() => inspect.requests.length >= 64);
  calls[64]?.abort(); // Has no permit yet.
  calls[0]?.abort();
  await until(() => inspect.requests.length >= 65);
  steppable(t, Date)(TTL_MS / 2);
  await until(() => renew.requests.length);
  assert.equal(inspect.requests.length, 65);
  for (const call of calls) call.abort();
  await results;
});

test("a denied resource does not cost the other leases of its batch", async (t) => {
  const { client, renew } = await fakeCluster(t);
  const step = steppable(t, Date);
  const [denied, ...others] = await Promise.all(["a", "b", "c"].map((resource) => keep(client, resource)));
  const renewals = t.mock.method(Grant.prototype, "renewed");
  renew.usually = ({ items }) =>
    items.some(({ resource }) => resource === "a")
      ? failure(status.PERMISSION_DENIED)()
      : { outcomes: items.map(() => renewed) };
  step(TTL_MS * 0.4);
  await until(() => renewals.mock.callCount() === 2);
  step(TTL_MS * 0.6);
  for (const lease of others) lease.check();
  assert.throws(() => denied?.check(), LeaseLostError);
});

test("the release reports a revocation, but no later expiry", async (t) => {
  const { client, release } = await fakeCluster(t);
  for (const how of [EndedHow.EXPIRED, EndedHow.REVOKED]) release.next.push(() => outcome("ended", { how }));
  await client.hold("a", () => {});
  await assert.rejects(
    client.hold("a", () => {}),
    /LeaseLostError.*revoked/,
  );
});
