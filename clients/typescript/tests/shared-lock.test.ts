import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { status } from "@grpc/grpc-js";

import { WatchEventKind } from "../src/gen/fencepost/v1/issuer_pb.js";
import { fencingHeaders, GuardedTable } from "../src/guard/index.js";
import { parseMarks } from "../src/guard/transactions/arguments.js";
import { type ClientOptions, type HoldOptions } from "../src/index.js";
import { MemoryCluster } from "../src/testing/index.js";
import { MemoryIssuer } from "../src/testing/memory-issuer.js";
import { failure, fakeCluster, granted, renewed } from "./fake-cluster.js";
import { resourcesOf, TOKEN, TTL_MS } from "./fake-cluster.js";
import { closeAtOnce, collectWarnings, invalid, steppable, until } from "./support.js";

const { EXPIRED, RELEASED } = WatchEventKind;
const WAIT = { waitMs: TTL_MS, ttlMs: TTL_MS };
const EXCLUSIVE = "s/exclusive";
/** `offset` is the distance from the caller's token. */
const grant = (resource: string, offset: bigint) => ({
  resource,
  holder: `h${offset}`,
  token: { value: TOKEN + offset },
});
const slot = (suffix: string | number, offset: bigint) => grant(`s/shared/${suffix}`, offset);
const nothing = () => {};
const mustNotRun = () => assert.fail("the work ran out of turn");
const busy = (holder: string) => ({ name: "NotAcquiredError", resource: "s", holder, message: new RegExp(holder) });

function inMemory(t: TestContext, options?: ClientOptions) {
  const cluster = MemoryCluster.isolated();
  const client = cluster.client(options);
  t.after(() => closeAtOnce(client));
  const watch = t.mock.method(MemoryIssuer.prototype, "watch");
  return { cluster, client, untilWatches: (count: number) => until(() => watch.mock.callCount() >= count) };
}

/** Starts an exclusive hold, and returns when it waits for the earlier holder of slot 0. */
async function waitingExclusive(t: TestContext, work: () => void, options: HoldOptions = {}) {
  const fake = await fakeCluster(t);
  fake.list.usually = () => ({ grants: [slot(0, -1n)] });
  const hold = fake.client.holdExclusive("s", { ...WAIT, ...options }, work);
  await until(() => fake.watches.length > 0);
  return { ...fake, hold, watch: fake.watches[0]! };
}

test("bad arguments send nothing, and neither side can be detached", async (t) => {
  const { client, nodeStatus } = await fakeCluster(t);
  const refused = (field: string, message: RegExp) => ({ ...invalid(field), message });
  for (const method of ["acquireShared", "acquireExclusive"] as const) {
    await assert.rejects(client[method]("🦀".repeat(150)), refused("resource", /149/));
    // @ts-expect-error -- There is no such option.
    await assert.rejects(client[method]("s", { owner: "job" }), refused("owner", /order/));
  }
  // @ts-expect-error -- There is no such option.
  await assert.rejects(client.acquireShared("s", { atLeastMs: 1000 }), refused("atLeastMs", /shared/));
  assert.equal(nodeStatus.requests.length, 0);

  for (const method of ["acquireShared", "acquireExclusive"] as const) {
    const lease = await client[method]("🦀".repeat(149));
    await assert.rejects(client.detach(lease as never, 1000), refused("lease", /order/));
    lease.check();
  }
});

test("the read follows the claim, and a refusal names the lowest token of all pages", async (t) => {
  const { client, acquire, renew, list, release } = await fakeCluster(t);
  acquire.usually = () => granted({ replayed: true });
  renew.usually = () => {
    list.next.push(
      () => ({ grants: [slot(0, -1n)], nextPageToken: "next" }),
      () => ({ grants: [slot(1, -3n), slot(2, -2n)] }),
    );
    return { outcomes: [renewed] };
  };
  await assert.rejects(client.holdExclusive("s", { atLeastMs: TTL_MS }, mustNotRun), busy("h-3"));
  await until(() => resourcesOf(release).includes(EXCLUSIVE));
});

test("the try of a slot outlasts an outage during the wait, with one request and a warning", async (t) => {
  const warnings = collectWarnings(t);
  const { client, acquire } = await fakeCluster(t);
  acquire.usually = () => (warnings.length > 0 ? granted() : failure(status.UNAVAILABLE)());
  await client.holdShared("s", { ...WAIT, timeoutMs: 200 }, nothing);
  assert.match(warnings[0]!, /still waiting/);
  assert.equal(new Set(acquire.requests.map(({ requestId }) => requestId.join())).size, 1);
});

for (const cause of ["an event", "a suspend"]) {
  test(`after an expiry by ${cause}, a caller starts again with a new grant and a new read`, async (t) => {
    const step = steppable(t, Date);
    const { hold, watch, watches, acquire, list, release } = await waitingExclusive(t, nothing);
    acquire.usually = () => {
      list.usually = () => ({ grants: [slot(1, 1n)] });
      return granted({ token: { value: TOKEN + 2n } });
    };
    if (cause === "a suspend") step(TTL_MS);
    else watch.send({ events: [{ kind: EXPIRED, ...grant(EXCLUSIVE, 0n) }] });
    await until(() => watches.length === 2 && release.requests[0]?.token === TOKEN);
    watches[1]!.send({ events: [{ kind: RELEASED, ...slot(1, 1n) }] });
    await hold;
    const [first, second] = acquire.requests;
    assert.ok(first!.holder === second!.holder && second!.waitMs < TTL_MS);
  });
}

test("in memory, the sides take turns in the order of their tokens, without a further call", async (t) => {
  const { cluster, client, untilWatches } = inMemory(t);
  const renew = t.mock.method(MemoryIssuer.prototype, "renew");
  const order: string[] = [];
  cluster.occupy("s/shared/9");
  const holds = ["first", "second"].map((name) => client.holdExclusive("s", WAIT, () => order.push(name)));
  await untilWatches(1);
  holds.push(client.holdShared("s", WAIT, () => order.push("shared")));
  await untilWatches(2);
  assert.equal(order.length, 0);
  cluster.revoke("s/shared/9");
  await Promise.all(holds);
  assert.deepEqual([order, renew.mock.callCount()], [["first", "shared", "second"], 0]);
});

test("300 shared callers behind an exclusive holder all finish", async (t) => {
  const { client, untilWatches } = inMemory(t);
  const exclusive = await client.acquireExclusive("s", WAIT);
  const work = () => assert.ok(exclusive.signal.aborted);
  const holds = Array.from({ length: 300 }, () => client.holdShared("s", WAIT, work));
  await untilWatches(100);
  await Promise.all([exclusive.release(), ...holds]);
});

test("an exclusive lease has the time limits of any other", async (t) => {
  const { client } = inMemory(t);
  const exclusive = await client.acquireExclusive("s", { atLeastMs: TTL_MS, keepAfterFailure: true });
  const runningOut = client.runningOut(exclusive, 1000);
  assert.ok(client.remainingMs(exclusive) > 1000 && !runningOut.aborted);
  client.moveAtMost(exclusive, 0);
  await assert.rejects(exclusive.release(), { reason: "maximum_hold" });
  assert.ok(runningOut.aborted && exclusive.signal.aborted);
  await assert.rejects(client.holdShared("s", mustNotRun), { name: "NotAcquiredError" });
});

test("an exclusive lease presents its token to 257 sorted marks, and to no other guard", async (t) => {
  const { client } = inMemory(t);
  const exclusive = await client.acquireExclusive("s", WAIT);
  const { token } = (await client.inspect(EXCLUSIVE)).grant!;
  const resources = [EXCLUSIVE, ...Array.from({ length: 256 }, (_, n) => `s/shared/${n}`)].sort();
  const fences = resources.map((resource) => ({ resource, token, issuer: "memory" }));
  assert.deepEqual([exclusive.fences(), parseMarks(exclusive).marks], [fences, fences]);
  const other = { resource: "a", token: 1n, issuer: "memory" };
  assert.deepEqual(parseMarks([exclusive, other]).marks, [other, ...fences]);
  assert.equal(JSON.stringify(exclusive), '{"name":"s"}');
  assert.ok(JSON.stringify(exclusive.fences()).includes(`"${token}"`));

  // @ts-expect-error -- It has no token.
  assert.throws(() => fencingHeaders(exclusive), /use a fenced transaction/);
  // @ts-expect-error -- It is no token.
  const write = new GuardedTable("t").update({ query: mustNotRun }, { token: exclusive, key: { id: 1 } });
  await assert.rejects(write, /use a fenced transaction/);
  // @ts-expect-error -- It has no token.
  await assert.rejects(client.admit(exclusive), /use a fenced transaction/);
});
