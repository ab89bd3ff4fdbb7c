import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { status } from "@grpc/grpc-js";

import { EndedHow } from "../src/gen/fencepost/v1/issuer_pb.js";
import { ClientClosedError, LeaseLostError, type ClientOptions, type Event } from "../src/index.js";
import { MemoryCluster } from "../src/testing/index.js";
import { delayed, failure, fakeCluster, granted, noResponse, outcome, renewed, TOKEN, TTL_MS } from "./fake-cluster.js";
import { closeAtOnce, invalid, steppable, until } from "./support.js";

const FIELDS = { resource: "a", holder: "h", token: "5", issuer: "test" };
const TICKET = JSON.stringify(FIELDS);
const refused = (reason: string) => ({ name: "TicketRefusedError", reason, message: /not mean that its work is done/ });
const mustNotRun = () => assert.fail("the work has run");

function inMemory(t: TestContext, options?: ClientOptions) {
  const cluster = MemoryCluster.isolated();
  const client = cluster.client(options);
  t.after(() => closeAtOnce(client));
  const detached = (resource: string, keepMs = TTL_MS) =>
    client.hold(resource, (lease) => client.detach(lease, keepMs));
  return { cluster, client, detached };
}

test("one of several duplicates enters, with a higher token and before the waiter", async (t) => {
  const { client, detached } = inMemory(t);
  const ticket = await detached("a");
  const waiter = client.hold("a", { waitMs: TTL_MS }, ({ token }) => token);
  const [first, second] = [client.resume(`\uFEFF ${ticket.padEnd(5000)}\r\n`), client.resume(ticket, mustNotRun)];
  await assert.rejects(second, refused("used"));
  const lease = await first;
  assert.ok(lease.token > BigInt((JSON.parse(ticket) as typeof FIELDS).token));

  // The withdrawal of a cancelled duplicate has the winner's holder name.
  const cancellation = new AbortController();
  const cancelled = client.resume(ticket, { signal: cancellation.signal }, mustNotRun);
  cancellation.abort();
  await assert.rejects(cancelled, { name: "AbortError" });
  assert.equal(await client.releaseTicket(ticket), false);
  assert.equal((await client.inspect("a")).grant?.token, lease.token);

  const next = await client.detach(lease, TTL_MS);
  await lease.release();
  const token = await client.resume(next, { ttlMs: TTL_MS }, ({ token }) => token);
  assert.ok(lease.token < token && token < (await waiter));
});

test("a refusal has its cause, and its event is neither busy nor an outage", async (t) => {
  const events: Event[] = [];
  const { cluster, client, detached } = inMemory(t, { listener: (event) => events.push(event) });
  const tickets = {
    released: await client.holdSlot("s", 1, (lease) => client.detach(lease, TTL_MS)),
    expired: await detached("b", 100),
    revoked: await detached("c"),
    unknown: JSON.stringify({ ...FIELDS, issuer: "memory" }),
  };
  for (let n = 0; n < 2; n++) assert.equal(await client.releaseTicket(tickets.released), true);
  cluster.revoke("c");
  await until(async () => !(await client.inspect("b")).grant);
  for (const [reason, ticket] of Object.entries(tickets)) await assert.rejects(client.resume(ticket), refused(reason));
  await client.close();
  assert.deepEqual(
    events.map(({ kind, reason, error }) => (error ? `${kind} ${reason}` : kind)).join(),
    "acquired,released,".repeat(3) + Array<string>(4).fill("not_acquired other").join(),
  );
});

test("a detach that is refused changes nothing", async (t) => {
  const { cluster, client } = inMemory(t);
  const group = await client.acquireAll(["a", "b"]);
  const minimum = await client.acquire("c", { atLeastMs: TTL_MS, keepAfterFailure: true });
  const plain = await client.acquire("d");
  await assert.rejects(client.detach(group.leases[0]!, TTL_MS), invalid("lease"));
  for (const other of [group, undefined, FIELDS])
    await assert.rejects(client.detach(other as never, TTL_MS), invalid("lease"));
  await assert.rejects(client.detach(minimum, TTL_MS), invalid("lease"));
  await assert.rejects(client.detach(plain, 99), invalid("keepMs"));
  await assert.rejects(client.detach(plain, TTL_MS, { signal: {} as never }), invalid("signal"));
  for (const held of [group, minimum, plain]) held.check();
  cluster.revoke("d");
  await assert.rejects(client.detach(plain, TTL_MS), LeaseLostError);
});

test("a damaged or foreign ticket causes no call with an effect, and no event", async (t) => {
  const events: Event[] = [];
  const options = { clusterId: "a".repeat(32), listener: (event: Event) => events.push(event) };
  const { client, resume, release, withdraw } = await fakeCluster(t, 1, options);
  const tokens = [5, "0", "-1", " 5", "0x5", String(2n ** 63n), undefined].map((token) => ({ token }));
  const changes = [{ issuer: "other" }, ...tokens, { holder: undefined }, { resource: " a" }, { x: "x".repeat(4096) }];
  const texts = changes.map((change) => JSON.stringify({ ...FIELDS, ...change }));
  for (const text of [...texts, "", "null", TICKET.slice(0, -1), FIELDS as never]) {
    await assert.rejects(client.releaseTicket(text), invalid("ticket"));
    await assert.rejects(client.resume(text), invalid("ticket"));
  }
  await assert.rejects(client.resume(TICKET, { waitMs: 1 } as never), invalid("waitMs"));
  await assert.rejects(client.resume(TICKET, {}, undefined as never), invalid("work"));
  assert.equal(await client.releaseTicket(JSON.stringify({ ...FIELDS, valid_ms: 1 })), true);
  await client.close();
  assert.deepEqual([resume.requests, withdraw.requests, events, release.requests.length], [[], [], [], 1]);
});

test("nothing releases a detached lock, even if the hold ends before the response", async (t) => {
  const { client, renew, release } = await fakeCluster(t);
  const late = delayed({ outcomes: [renewed] });
  renew.next.push(failure(status.UNAVAILABLE), late.handler);
  const lease = await client.acquire("a", { ttlMs: TTL_MS });
  const [ticket, ended] = [client.detach(lease, 7000), lease.release()];
  assert.throws(() => lease.check(), LeaseLostError);
  await until(() => renew.requests.length === 2);
  late.respond();
  assert.equal(await ticket, `{"resource":"a","holder":"${lease.holder}","token":"${TOKEN}","issuer":"test"}`);
  await ended;
  await client.close();
  assert.deepEqual([renew.requests[1]!.items[0]!.ttlMs, release.requests], [7000n, []]);
});

test("a detach releases the lock after a refusal, a cancellation, or when the client closes", async (t) => {
  const { client, renew, release } = await fakeCluster(t);
  const acquire = () => client.acquire("a", { ttlMs: TTL_MS });
  renew.next.push(() => ({ outcomes: [outcome("ended", { how: EndedHow.REVOKED })] }));
  renew.usually = noResponse;
  await assert.rejects(client.detach(await acquire(), TTL_MS), { name: "LeaseLostError", message: /revoked/ });

  const lease = await acquire();
  await assert.rejects(client.detach(lease, TTL_MS, { signal: AbortSignal.timeout(10) }), { name: "TimeoutError" });
  await assert.rejects(lease.release(), LeaseLostError);

  await Promise.all([assert.rejects(client.detach(await acquire(), TTL_MS), ClientClosedError), client.close()]);
  assert.equal(release.requests.length, 3);
});

test("the signal of a lease does not cancel its detach, and one that has aborted before releases the lock", async (t) => {
  const { client } = inMemory(t);
  for (const derive of [(signal: AbortSignal) => signal, (signal: AbortSignal) => AbortSignal.any([signal])]) {
    const ticket = await client.hold("a", (lease) => client.detach(lease, TTL_MS, { signal: derive(lease.signal) }));
    await client.resume(ticket, () => {});
  }
  const lease = await client.acquire("a", { ttlMs: TTL_MS });
  await assert.rejects(client.detach(lease, TTL_MS, { signal: AbortSignal.abort() }), { name: "AbortError" });
  assert.throws(() => lease.check(), LeaseLostError);
  await until(async () => !(await client.inspect("a")).grant);
});

test("a first renewal that arrives after the deadline is no refusal, and its grant is released", async (t) => {
  const { client, resume, renew, release } = await fakeCluster(t);
  const step = steppable(t, Date);
  resume.usually = () => granted({ replayed: true });
  renew.next.push(() => (step(TTL_MS), { outcomes: [renewed] }));
  const expected = {
    name: "CallFailedError",
    message: /too late/,
    code: status.DEADLINE_EXCEEDED,
    canHaveHadEffect: true,
  };
  await assert.rejects(client.resume(TICKET, { ttlMs: TTL_MS }, mustNotRun), expected);
  await until(() => release.requests.length);
});

test("a renewal of a ticket is refused as a resume is", async (t) => {
  const { cluster, client, detached } = inMemory(t);
  const tickets = {
    used: await detached("a"),
    released: await detached("b"),
    revoked: await detached("c"),
    unknown: JSON.stringify({ ...FIELDS, issuer: "memory" }),
  };
  await client.resume(tickets.used);
  await client.releaseTicket(tickets.released);
  cluster.revoke("c");
  for (const [reason, ticket] of Object.entries(tickets))
    await assert.rejects(client.renewTicket(ticket), { ...refused(reason), isTemporary: false });
});

test("an owner is never cut, does not share its lock, and survives a resume", async (t) => {
  const { client } = inMemory(t);
  for (const owner of ["", "a/b", " a", "🦀".repeat(45), 7 as unknown as string]) {
    await assert.rejects(client.hold("a", { owner }, mustNotRun), invalid("owner"));
    await assert.rejects(client.ticketOf("a", owner), invalid("owner"));
  }
  const options = { owner: "🦀".repeat(44), ttlMs: TTL_MS };
  await client.acquire("a", options);
  await assert.rejects(client.acquire("a", options), { name: "NotAcquiredError" });
  const ticket = (await client.ticketOf("a", options.owner))!;
  await assert.rejects(client.resume(ticket, options), invalid("owner"));
  const next = await client.resume(ticket, (lease) => client.detach(lease, TTL_MS));
  assert.equal(await client.ticketOf("a", options.owner), next);
});

test("a loss is temporary unless the client was closed", async (t) => {
  const { client, cluster } = inMemory(t);
  const [revoked, closed] = [await client.acquire("a"), await client.acquire("b")];
  cluster.revoke("a");
  await closeAtOnce(client);
  assert.throws(() => revoked.check(), { name: "LeaseLostError", isTemporary: true });
  assert.throws(() => closed.check(), { name: "LeaseLostError", isTemporary: false });
});
