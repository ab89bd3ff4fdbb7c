import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";

import { ClientClosedError } from "../src/index.js";
import { MemoryCluster } from "../src/testing/index.js";
import { delayed, fakeCluster, resourcesOf, TTL_MS } from "./fake-cluster.js";
import { collectWarnings, runScript, steppable, until } from "./support.js";

/** A close that waits for its timeout fails the test. */
const BOUNDED = { timeout: 60_000 };
const PATIENT = { timeoutMs: TTL_MS };
const CLOSED = { name: "LeaseLostError", reason: "closed" };

test("close asks work to stop, renews its lease, and releases it when it has ended", BOUNDED, async (t) => {
  const { client, renew, release } = await fakeCluster(t, 1, PATIENT);
  const step = steppable(t, Date);
  const warnings = collectWarnings(t);
  let closed: Promise<void> | undefined;
  const started = delayed(undefined);
  const hold = client.hold("a", { ttlMs: TTL_MS }, async (lease) => {
    started.respond();
    await once(lease.signal, "abort");
    await assert.rejects(client.acquire("b"), ClientClosedError);
    for (let renewals = 1; renewals <= 4; renewals++) {
      step(TTL_MS * 0.34);
      await until(() => renew.requests.length === renewals);
    }
    assert.equal(await Promise.race([closed, setImmediate("waits")]), "waits");
    assert.equal(release.requests.length, 0);
  });
  await started.handler();
  await Promise.all([assert.rejects(hold, CLOSED), (closed = client.close())]);
  assert.deepEqual([resourcesOf(release), warnings], [["a"], []]);
});

test("work that outlasts the timeout expires, with one warning", BOUNDED, async (t) => {
  const cluster = MemoryCluster.isolated();
  const [client, next] = [cluster.client({ timeoutMs: 50 }), cluster.client()];
  const warnings = collectWarnings(t);
  const short = await client.acquire("short", { ttlMs: 2000 });
  const group = await client.acquireAll(["a", "b"], { ttlMs: TTL_MS });
  await client.close();
  await assert.rejects(group.release(), CLOSED);
  assert.ok((await next.inspect("a")).grant);
  assert.equal(warnings.filter((warning) => warning.includes("a, b has outlasted")).length, 1);
  assert.ok(warnings.every((warning) => warning.includes("has outlasted")));
  assert.ok((await next.hold("short", { waitMs: TTL_MS }, ({ token }) => token)) > short.token);
});

test("close waits for no hold around its caller, and for no lease past its deadline", BOUNDED, async (t) => {
  const cluster = MemoryCluster.isolated();
  const client = cluster.client(PATIENT);
  collectWarnings(t);
  await client.acquire("lost", { ttlMs: 5000 });
  cluster.revoke("lost");
  steppable(t, Date)(5000);
  const inner = () => client.hold("inner", () => setImmediate().then(() => client.close()));
  await assert.rejects(client.hold("outer", inner), CLOSED);
  for (const resource of ["outer", "inner"]) assert.equal((await cluster.client().inspect(resource)).grant, undefined);
  // The client ends in the background, and must do so before the clock steps back.
  await client.close();
});

test("after its own close, work keeps its lease, and the other locks are free", BOUNDED, async (t) => {
  const { client, renew, release } = await fakeCluster(t, 1, PATIENT);
  const step = steppable(t, Date);
  const warnings = collectWarnings(t);
  const other = await client.acquire("other");
  let isOtherFree = false;
  const { usually } = release;
  release.next.push(async (...call) => {
    await setTimeout(100);
    isOtherFree = true;
    return usually(...call);
  });
  other.signal.addEventListener("abort", () => void assert.rejects(other.release(), CLOSED));
  const hold = client.hold("own", { ttlMs: TTL_MS }, async () => {
    await client.close();
    assert.ok(isOtherFree);
    step(TTL_MS * 0.34);
    await until(() => renew.requests.length === 1);
  });
  await assert.rejects(hold, CLOSED);
  await client.close();
  assert.deepEqual([resourcesOf(release), warnings], [["other", "own"], []]);
});

test("work that outlasts the timeout of its own close expires, with one warning", BOUNDED, async (t) => {
  const cluster = MemoryCluster.isolated();
  const client = cluster.client({ timeoutMs: 50 });
  const warnings = collectWarnings(t);
  const hold = client.hold("a", { ttlMs: TTL_MS }, async () => {
    await client.close();
    await until(() => warnings.length > 0);
  });
  await assert.rejects(hold, CLOSED);
  assert.ok((await cluster.client().inspect("a")).grant);
  assert.equal(warnings.length, 1);
});

test("a signal handler that the work has registered lets it release its lock", BOUNDED, async () => {
  const output = await runScript(`
    const { once } = require("node:events");
    const { setTimeout } = require("node:timers/promises");
    const cluster = require("../src/testing/index.js").MemoryCluster.isolated();
    const client = cluster.client({ timeoutMs: ${TTL_MS} });
    const term = client.elect("leader", async ({ signal }) => {
      process.once("SIGTERM", () => client.close());
      process.kill(process.pid, "SIGTERM");
      await once(signal, "abort");
      await setTimeout(100);
    });
    term.catch(async ({ reason }) => console.log(reason, (await cluster.client().inspect("leader")).grant));
  `);
  assert.equal(output, "closed undefined");
});

test("work that close waits for may close the client too", BOUNDED, async () => {
  const cluster = MemoryCluster.isolated();
  const client = cluster.client(PATIENT);
  const started = delayed(undefined);
  const hold = client.hold("a", async ({ signal }) => {
    started.respond();
    await once(signal, "abort");
    await client.close();
  });
  await started.handler();
  await Promise.all([assert.rejects(hold, CLOSED), client.close()]);
  assert.equal((await cluster.client().inspect("a")).grant, undefined);
});

test("the maximum hold still ends work that close waits for", BOUNDED, async () => {
  const cluster = MemoryCluster.isolated();
  const client = cluster.client(PATIENT);
  await client.acquire("a", { ttlMs: TTL_MS, atMostMs: 200 });
  await client.close();
  assert.equal((await cluster.client().inspect("a")).grant, undefined);
});
