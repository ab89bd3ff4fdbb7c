import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { status } from "@grpc/grpc-js";

import { EndedHow, WatchEventKind } from "../src/gen/fencepost/v1/issuer_pb.js";
import { fencingHeaders, GuardedTable } from "../src/guard/index.js";
import { parseMarks } from "../src/guard/transactions/arguments.js";
import { ClientClosedError, type ClientOptions, type Event, type HoldOptions } from "../src/index.js";
import { MemoryCluster } from "../src/testing/index.js";
import { MemoryIssuer } from "../src/testing/memory-issuer.js";
import { delayed, failure, fakeCluster, granted, noResponse, outcome, renewed } from "./fake-cluster.js";
import { resourcesOf, TOKEN, TTL_MS } from "./fake-cluster.js";
import { closeAtOnce, collectWarnings, invalid, steppable, until } from "./support.js";

const { EXPIRED, GRANTED, RELEASED, REVOCATION_PENDING, REVOKED } = WatchEventKind;
const WAIT = { waitMs: TTL_MS, ttlMs: TTL_MS };
const EXCLUSIVE = "s/exclusive";
/** `offset` is the distance from the caller's token. */
const grant = (resource: string, offset: bigint) => ({
  resource,
  holder: `h${offset}`,
  token: { value: TOKEN + offset },
});
const slot = (suffix: string | number, offset: bigint) => grant(`s/shared/${suffix}`, offset);
const held = () => outcome("held", { holder: "other" });
const nothing = () => {};
const mustNotRun = () => assert.fail("the work ran out of turn");
const busy = (holder: string) => ({ name: "NotAcquiredError", resource: "s", holder, message: new RegExp(holder) });
const revoked = { name: "LeaseLostError", reason: "revoked" };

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

test("a free hold takes two calls, and ignores later grants and other names", async (t) => {
  const { client, acquire, inspect, list, renew, watches } = await fakeCluster(t);
  inspect.usually = () => ({ grant: grant(EXCLUSIVE, 1n) });
  list.usually = () => ({ grants: [slot(0, 1n), slot("01", -1n), slot(256, -2n), slot("1/x", -3n)] });
  assert.match(await client.holdShared("s", { ttlMs: TTL_MS }, (lease) => lease.resource), /^s\/shared\/\d+$/);
  await client.holdExclusive("s", { ttlMs: TTL_MS }, nothing);
  const calls = [acquire, inspect, list, renew].map(({ requests }) => requests.length);
  assert.deepEqual([calls, watches.length], [[2, 1, 1, 0], 0]);
});

test("only the first read of the other side names the caller's token, on each page and attempt", async (t) => {
  const { client, acquire, inspect, list } = await fakeCluster(t);
  const afterTokens = ({ requests }: { requests: { afterToken: bigint }[] }) => requests.map((r) => r.afterToken);
  inspect.next.push(failure(status.UNAVAILABLE), () => ({ grant: grant(EXCLUSIVE, -1n) }));
  acquire.next.push(held);
  await client.holdShared("s", WAIT, nothing);
  assert.deepEqual(afterTokens(inspect), [TOKEN, TOKEN, 0n]);
  assert.deepEqual(afterTokens(list), [0n], "the search for a free slot");

  list.next.push(() => ({ grants: [slot(0, -1n)], nextPageToken: "next" }), failure(status.UNAVAILABLE));
  await client.holdExclusive("s", WAIT, nothing);
  assert.deepEqual(afterTokens(list).slice(1), [TOKEN, TOKEN, TOKEN, 0n]);
});

for (const method of ["acquireShared", "acquireExclusive"] as const) {
  test(`a final slash in ${method} and a minimum on the exclusive side get one warning each`, async (t) => {
    const warnings = collectWarnings(t);
    const { client } = inMemory(t);
    await assert.rejects(client.holdExclusive("invalid/", { atLeastMs: 1000, ttlMs: 1 }, nothing), invalid("ttlMs"));
    await client[method]("correct");
    for (const name of ["first", "second"]) {
      await client[method](`${name}/`);
      await client.holdExclusive(name, { atLeastMs: 1000 }, nothing);
    }
    assert.equal(warnings.length, 2);
    assert.match(warnings[0]!, /^the shared lock first\/ ends with a slash, so it is a different lock from first: /);
    assert.match(warnings[1]!, /^the exclusive hold of first has a minimum hold, which blocks all shared holders/);
  });
}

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

test("after four lost races, a shared caller waits for a slot that seemed free", async (t) => {
  const { client, acquire, list } = await fakeCluster(t);
  list.usually = () => ({ grants: Array.from({ length: 254 }, (_, n) => slot(n + 2, -1n)) });
  acquire.usually = ({ waitMs }) => (waitMs > 0n ? granted() : held());
  await client.holdShared("s", WAIT, nothing);
  assert.deepEqual(resourcesOf(acquire).slice(3).sort(), ["s/shared/0", "s/shared/1"]);
  await assert.rejects(client.holdShared("s", mustNotRun), busy("other"));
  assert.equal(acquire.requests.length, 9);
});

test("the try of a slot outlasts an outage during the wait, with one request and a warning", async (t) => {
  const warnings = collectWarnings(t);
  const { client, acquire } = await fakeCluster(t);
  acquire.usually = () => (warnings.length > 0 ? granted() : failure(status.UNAVAILABLE)());
  await client.holdShared("s", { ...WAIT, timeoutMs: 200 }, nothing);
  assert.match(warnings[0]!, /still waiting/);
  assert.equal(new Set(acquire.requests.map(({ requestId }) => requestId.join())).size, 1);
});

test("a missing right to read names the rule, and leaves no grant", async (t) => {
  const { client, inspect, list, release } = await fakeCluster(t);
  inspect.usually = list.usually = failure(status.PERMISSION_DENIED);
  const denied = { code: status.PERMISSION_DENIED, message: /read = \["s\/"\]/ };
  await assert.rejects(client.holdShared("s", WAIT, mustNotRun), denied);
  await assert.rejects(client.holdExclusive("s", WAIT, mustNotRun), denied);
  await until(() => release.requests.length === 2);
});

test("only the end of its token ends an earlier grant, also while a read hangs", async (t) => {
  const work = t.mock.fn();
  const { hold, watch, list, renew } = await waitingExclusive(t, work);
  assert.deepEqual([watch.request.what, watch.request.after?.index], [{ case: "prefix", value: "s/" }, 1n]);
  watch.send({
    events: [
      { kind: GRANTED, ...slot(0, -1n) },
      { kind: RELEASED, ...slot(0, -2n) },
    ],
  });
  list.next.push(failure(status.UNAVAILABLE), noResponse);
  await until(() => list.next.length === 0);
  assert.equal(work.mock.callCount(), 0);
  watch.send({
    events: [
      { kind: EXPIRED, ...slot(0, -1n) },
      { kind: GRANTED, ...slot(0, 1n) },
    ],
  });
  await hold;
  assert.equal(renew.requests.length, 0);
  await until(() => watch.call.cancelled);
});

test("a revocation in the message that ends the wait is a loss", async (t) => {
  const { hold, watch } = await waitingExclusive(t, mustNotRun);
  watch.send({
    events: [
      { kind: RELEASED, ...slot(0, -1n) },
      { kind: REVOKED, ...grant(EXCLUSIVE, 0n) },
    ],
  });
  await assert.rejects(hold, revoked);
});

test("a pending revocation of the caller's grant is a loss", async (t) => {
  const { hold, watch, release } = await waitingExclusive(t, mustNotRun);
  assert.ok(watch.request.pendingRevocations);
  watch.send({
    events: [
      { kind: RELEASED, ...slot(0, -1n) },
      { kind: REVOCATION_PENDING, ...grant(EXCLUSIVE, 0n) },
    ],
  });
  await assert.rejects(hold, revoked);
  await until(() => release.requests.length === 1);
});

test("a pending revocation of an earlier grant is not its end", async (t) => {
  const { hold, watch } = await waitingExclusive(t, mustNotRun, { waitMs: 1000 });
  watch.send({ events: [{ kind: REVOCATION_PENDING, ...slot(0, -1n) }] });
  await assert.rejects(hold, busy("h-1"));
});

test("after its watch has failed, a caller polls, and renews before the work", async (t) => {
  const work = t.mock.fn();
  const { hold, watch, watches, list, renew } = await waitingExclusive(t, work);
  const renewal = delayed({ outcomes: [renewed] });
  renew.usually = renewal.handler;
  watch.call.emit("error", { code: status.UNAVAILABLE });
  list.next.push(list.usually, () => ({ grants: [slot(0, 1n)] }));
  await until(() => renew.requests.length > 0);
  assert.deepEqual([work.mock.callCount(), renew.requests[0]?.items[0]?.ttlMs, watches.length], [0, 0n, 1]);
  renewal.respond();
  await hold;
});

test("a revocation that a silent watch has missed is a loss", async (t) => {
  const { hold, watch, list, renew } = await waitingExclusive(t, mustNotRun);
  watch.send({});
  renew.usually = () => ({ outcomes: [outcome("ended", { how: EndedHow.REVOKED })] });
  list.usually = () => ({});
  await assert.rejects(hold, revoked);
});

test("after a read has ended one earlier grant, the event of the last one needs a renewal too", async (t) => {
  const { client, list, watches, renew } = await fakeCluster(t);
  list.next.push(() => ({ grants: [slot(0, -1n), slot(1, -2n)] }));
  list.usually = () => ({ grants: [slot(1, -2n)] });
  const hold = client.holdExclusive("s", WAIT, () => renew.requests.length);
  await until(() => watches.length > 0 && list.requests.length >= 3);
  watches[0]!.send({ events: [{ kind: RELEASED, ...slot(1, -2n) }] });
  assert.equal(await hold, 1);
});

test("the empty List of a new cluster is a loss", async (t) => {
  collectWarnings(t);
  const { hold, node, nodeStatus, list } = await waitingExclusive(t, mustNotRun);
  node.header.clusterId = "b".repeat(32);
  nodeStatus.usually = () => ({ floor: 2n * TOKEN });
  list.usually = () => ({});
  await assert.rejects(hold, { name: "LeaseLostError", message: /created again/ });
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

test("a read that hangs does not delay the end of the wait", async (t) => {
  const { client, inspect, release } = await fakeCluster(t);
  inspect.next.push(() => ({ grant: grant(EXCLUSIVE, -1n) }));
  inspect.usually = noResponse;
  await assert.rejects(client.holdShared("s", { waitMs: 500 }, mustNotRun), busy("h-1"));
  await until(() => release.requests.length === 1);
});

test("a cancellation and closing the client end the wait, and release the grant", async (t) => {
  const controller = new AbortController();
  const cancelled = await waitingExclusive(t, mustNotRun, { signal: controller.signal });
  controller.abort();
  await assert.rejects(cancelled.hold, { name: "AbortError" });
  await until(() => cancelled.release.requests.length === 1 && cancelled.watch.call.cancelled);

  const closed = assert.rejects(cancelled.client.holdExclusive("s", WAIT, mustNotRun), ClientClosedError);
  await until(() => cancelled.watches.length === 2);
  await Promise.all([cancelled.client.close(), closed]);
  assert.equal(cancelled.release.requests.length, 2);
});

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

test("the refusal for a plain lock ends as its error, and all calls stay at their node", async (t) => {
  const { client, acquire, inspect } = await fakeCluster(t, 3);
  await client.inspect("other");
  acquire.usually = failure(status.RESOURCE_EXHAUSTED, { effect: "none", retry_after_ms: "10" }, "LIMIT");
  const refusal = {
    name: "CallFailedError",
    message: /refused by the test/,
    isTemporary: true,
    canHaveHadEffect: false,
  };
  for (const options of [{ timeoutMs: 100 }, { timeoutMs: 200, waitMs: 200 }]) {
    for (const method of ["acquireShared", "acquireExclusive"] as const) {
      await assert.rejects(client[method]("s", options), refusal);
      await client.inspect("other");
    }
  }
  assert.equal(new Set([...inspect.nodes, ...acquire.nodes]).size, 1);
});

test("a grant has events only once its work begins", async (t) => {
  const events: Event[] = [];
  const { cluster, client, untilWatches } = inMemory(t, { listener: (event) => events.push(event) });
  cluster.occupy("s/shared/0");
  await assert.rejects(client.holdExclusive("s", mustNotRun), busy("occupant"));
  const lost = client.holdExclusive("s", WAIT, mustNotRun);
  await untilWatches(1);
  cluster.revoke(EXCLUSIVE);
  await assert.rejects(lost, revoked);
  cluster.revoke("s/shared/0");
  await client.holdExclusive("s", WAIT, nothing);
  await until(() => events.at(-1)?.kind === "released");
  assert.deepEqual(
    events.map(({ kind, resource, reason }) => [kind, resource, reason].join()),
    ["not_acquired,s,busy", "not_acquired,s,other", "acquired,s/exclusive,", "released,s/exclusive,"],
  );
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
