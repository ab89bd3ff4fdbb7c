import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { status } from "@grpc/grpc-js";

import { Calls } from "../src/call.js";
import { Cleanup } from "../src/cleanup.js";
import { monotonic } from "../src/clock.js";
import { CombinedWarnings } from "../src/combined-warnings.js";
import { Node } from "../src/node.js";
import { resolveSettings } from "../src/settings.js";
import { StatusError } from "../src/status.js";
import {
  delayed,
  failure,
  fakeCluster,
  granted,
  noResponse,
  outcome,
  resourcesOf,
  TOKEN,
  TTL_MS,
} from "./fake-cluster.js";
import { collectWarnings, runScript, steppable, until } from "./support.js";

const BOUNDED = { timeout: 50_000 };
const mustNotRun = () => assert.fail("the work ran without the lock");
const outage = failure(status.UNAVAILABLE);
const released = () => outcome("released", {});

test("a Release outlasts the timeout, with a warning, until the TTL has passed", async (t) => {
  const { client, release } = await fakeCluster(t);
  const warnings = collectWarnings(t);
  const step = steppable(t, monotonic);
  release.usually = outage;
  const cancellation = new AbortController();
  await client.hold("job", { ttlMs: TTL_MS, signal: cancellation.signal }, () => cancellation.abort());
  step(TTL_MS / 2);
  await until(() => warnings.length);
  assert.match(warnings[0]!, /^job may still be locked.*refused by the test/);
  const attempts = release.requests.length;
  await until(() => release.requests.length > attempts + 1);
  step(TTL_MS / 2);
  await until(() => warnings.length === 2);
  assert.match(warnings[1]!, /^job may stay locked.*given up/);
});

test("an outage retries one request, and keeps a limited number", async (t) => {
  const { node, release } = await fakeCluster(t);
  const warnings = collectWarnings(t);
  const calls = new Calls(resolveSettings({ endpoints: node.address, timeoutMs: 60_000 }, {}), () => {});
  t.after(() => calls.close());
  const cleanup = new Cleanup(calls, new CombinedWarnings(), 3);
  const add = (resource: string, ms: number) => cleanup.add({ resource, holder: "h", token: TOKEN }, ms);
  release.usually = outage;
  const tasks = [add("first", TTL_MS)];
  await until(() => release.requests.length >= 2);
  tasks.push(add("b", TTL_MS), add("short", TTL_MS / 2), add("c", TTL_MS));
  assert.match(warnings.join(), /^short may stay locked.*more than 3/);
  await until(() => release.requests.length >= 4);
  assert.deepEqual(new Set(resourcesOf(release)), new Set(["first"]));
  release.usually = released;
  await Promise.all(tasks);
  assert.deepEqual(resourcesOf(release).slice(-2).sort(), ["b", "c"]);
});

test("releases at a slow node get more time together, not one after the other", BOUNDED, async (t) => {
  const { client } = await fakeCluster(t);
  const leases = await Promise.all(Array.from({ length: 20 }, (_, n) => client.acquire(`r${n}`)));
  // eslint-disable-next-line @typescript-eslint/unbound-method -- bound below; the fake cluster restores it
  const { attempt } = Node.prototype;
  let timeouts = 0;
  Node.prototype.attempt = function (method, request, options) {
    if (options.timeoutMs > 1500) return attempt.bind(this)(method, request, options);
    timeouts += 1;
    return Promise.reject(new StatusError("too slow", status.DEADLINE_EXCEEDED));
  };
  await Promise.all(leases.map((lease) => lease.release()));
  assert.equal(timeouts, leases.length);
});

test("a listener of the signal may release the handle again", async (t) => {
  const { client, release } = await fakeCluster(t);
  const lease = await client.acquire("a");
  let again: Promise<void> | undefined;
  lease.signal.addEventListener("abort", () => void (again = lease.release()));
  await lease.release();
  await again;
  assert.equal(release.requests.length, 1);
});

test("a request that is refused for now delays no other", BOUNDED, async (t) => {
  const { client, release } = await fakeCluster(t);
  const refusal = failure(status.RESOURCE_EXHAUSTED, { retry_after_ms: "3600000" });
  const [a, b] = [await client.acquire("a"), await client.acquire("b")];
  release.usually = ({ resource }) => (resource === "a" ? refusal() : released());
  const refused = a.release();
  await until(() => release.requests.length >= 2);
  await b.release();
  release.usually = released;
  await refused;
});

test("a failed hold that knows its token waits for its Release", async (t) => {
  const { client, acquire, renew, release } = await fakeCluster(t);
  acquire.next.push(() => granted({ replayed: true }));
  renew.next.push(failure(status.PERMISSION_DENIED, { effect: "none" }));
  await assert.rejects(client.hold("a", mustNotRun), { canHaveHadEffect: true });
  assert.deepEqual(resourcesOf(release), ["a"]);
});

test("a request without an effect says so, and is not withdrawn", async (t) => {
  const { client, acquire, inspect, withdraw } = await fakeCluster(t);
  const denied = failure(status.PERMISSION_DENIED, { effect: "none" });
  acquire.next.push(failure(status.UNAVAILABLE, { effect: "none" }), denied);
  await assert.rejects(client.hold("none", mustNotRun), { canHaveHadEffect: false });
  acquire.next.push(failure(status.UNAVAILABLE, { effect: "unknown" }), denied);
  await assert.rejects(client.hold("unknown", mustNotRun), { canHaveHadEffect: true });
  inspect.next.push(failure(status.INTERNAL));
  await assert.rejects(client.inspect("a"), { canHaveHadEffect: false });
  await client.close();
  assert.deepEqual(resourcesOf(withdraw), ["unknown"]);
});

test("a Withdraw that is too old ends without a warning", async (t) => {
  const { client, acquire, withdraw } = await fakeCluster(t);
  const warnings = collectWarnings(t);
  acquire.next.push(failure(status.INTERNAL));
  withdraw.usually = failure(status.ABORTED);
  await assert.rejects(client.hold("a", mustNotRun));
  await client.close();
  assert.deepEqual([withdraw.requests.length, warnings], [1, []]);
});

test("a cancellation ends the wait for a Release, but releases no running work", BOUNDED, async (t) => {
  const { client, release } = await fakeCluster(t);
  let respond = () => {};
  const response = new Promise<object>((resolve) => (respond = () => resolve({})));
  release.usually = () => response;
  const [during, later] = [new AbortController(), new AbortController()];
  await client.hold("a", { signal: during.signal }, async (lease) => {
    during.abort();
    await client.inspect("a");
    lease.check();
    assert.equal(release.requests.length, 0);
  });
  const hold = client.hold("b", { signal: later.signal }, () => "done");
  await until(() => release.requests.length === 2);
  later.abort();
  assert.equal(await hold, "done");
  respond();
});

test("closing gives up after the timeout, and names the resource", BOUNDED, async (t) => {
  const { client, release } = await fakeCluster(t);
  const warnings = collectWarnings(t);
  release.usually = noResponse;
  void (await client.acquire("left/behind")).release();
  await until(() => release.requests.length);
  steppable(t, monotonic)(60_000);
  await client.close();
  assert.match(warnings.join(), /left\/behind may stay locked.*closed/);
});

test("closing waits beyond the timeout while the cluster completes releases", BOUNDED, async (t) => {
  const { client, release } = await fakeCluster(t, 1, { timeoutMs: 1000 });
  const warnings = collectWarnings(t);
  const leases = await Promise.all(Array.from({ length: 10 }, (_, n) => client.acquire(`r${n}`)));
  let turn = Promise.resolve();
  release.usually = () => (turn = turn.then(() => setTimeout(250))).then(released);
  for (const lease of leases) void lease.release();
  await client.close();
  assert.deepEqual(warnings, []);
});

test("a request that has waited behind successful ones is not late at its first failure", BOUNDED, async (t) => {
  const { client, release } = await fakeCluster(t);
  const warnings = collectWarnings(t);
  const step = steppable(t, monotonic);
  const leases = [await client.acquire("a", { ttlMs: TTL_MS }), await client.acquire("b", { ttlMs: TTL_MS })];
  const [first, second] = [delayed(released()), delayed(undefined)];
  release.usually = ({ resource }) => (resource === "a" ? first.handler() : second.handler().then(outage));
  const [a] = leases.map((lease) => lease.release());
  await until(() => release.requests.length === 2);
  step(59_900);
  first.respond();
  await a;
  second.respond();
  // The pauses between so many attempts outlast the first review.
  await until(() => release.requests.length >= 9);
  assert.deepEqual(warnings, []);
  step(60_000);
  await until(() => warnings.length);
  assert.match(warnings[0]!, /^b may still be locked/);
  release.usually = released;
});

test("a logger that throws ends no wait and no cleanup", BOUNDED, async (t) => {
  const { client, acquire, release } = await fakeCluster(t);
  const logger = t.mock.method(process, "emitWarning", () => assert.fail("the logger is broken"));
  const step = steppable(t, monotonic);
  acquire.next.push(() => (step(5000), outage()));
  release.next.push(failure(status.PERMISSION_DENIED));
  assert.equal(await client.hold("a", { waitMs: TTL_MS }, () => "done"), "done");
  assert.equal(logger.mock.callCount(), 2);
});

test("cleanup lets the process exit, with a warning, but the wait for it does not", async (t) => {
  const { node, release } = await fakeCluster(t);
  release.usually = outage;
  const output = await runScript(`
    const { Client } = require("../src");
    process.on("warning", ({ message }) => console.log(message));
    const cancellation = new AbortController();
    new Client({ endpoints: "${node.address}", timeoutMs: 3600000 })
      .hold("job", { signal: cancellation.signal }, () => cancellation.abort())
      .then(() => console.log("returned"));`);
  assert.match(output, /^returned\njob may stay locked.*the process ends/);
});

test("cleanup that has asked for the members still lets the process exit", async (t) => {
  const { node, nodeStatus, release } = await fakeCluster(t);
  nodeStatus.usually = () => (release.requests.length ? noResponse() : { members: [{ clientAddress: node.address }] });
  release.usually = outage;
  const output = await runScript(`
    const { Client } = require("../src");
    process.on("warning", ({ message }) => console.log(message));
    new Client({ endpoints: "${node.address}" }).hold("job", { ttlMs: ${TTL_MS}, timeoutMs: 3000 }, () => {});`);
  assert.match(output, /job may stay locked.*the process ends/);
});
