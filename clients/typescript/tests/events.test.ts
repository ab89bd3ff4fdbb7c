import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { status } from "@grpc/grpc-js";

import { monotonic } from "../src/clock.js";
import { EventQueue, QUEUED_MAX } from "../src/events.js";
import { Client, type Event } from "../src/index.js";
import { MemoryCluster } from "../src/testing/index.js";
import { failure, fakeCluster, granted, noResponse, TOKEN, TTL_MS } from "./fake-cluster.js";
import { collectWarnings, invalid, runScript, steppable, until } from "./support.js";

function recorder() {
  const events: Event[] = [];
  const describe = ({ kind, resource, node, error }: Event) =>
    [kind, resource || node, (error as Error | undefined)?.name].join(" ").trim();
  /** Waits for as many events as there are descriptions, and compares them. */
  const expect = async (...expected: string[]) => {
    await until(() => events.length >= expected.length);
    assert.deepEqual(events.map(describe), expected);
    return events.splice(0);
  };
  return { events, expect, listener: (event: Event) => events.push(event) };
}

function memory() {
  const { listener, ...rest } = recorder();
  const cluster = MemoryCluster.isolated();
  return { cluster, client: cluster.client({ listener }), ...rest };
}

test("a lease reports its wait, each attempt to renew with the time left, and the time held", async (t) => {
  const { events, expect, listener } = recorder();
  const { client, acquire, renew } = await fakeCluster(t, 1, { listener });
  const step = steppable(t, monotonic);
  acquire.next.push(() => (step(TTL_MS * 0.2), granted({ afterWait: true, leaseMs: 2_000n })));
  await client.hold("a", { ttlMs: TTL_MS }, async () => {
    renew.next.push(failure(status.UNAVAILABLE), failure(status.PERMISSION_DENIED), () => ({}));
    step(TTL_MS * 0.4);
    await until(() => events.at(-1)?.kind === "renewed");
  });
  const failed = "renewal_failed a CallFailedError";
  const heard = await expect("acquired a", failed, failed, failed, "renewed a", "released a");
  assert.deepEqual(
    heard.map(({ durationMs }) => Math.round((10 * durationMs) / TTL_MS)),
    [2, 6, 6, 6, 6, 4],
  );
  assert.ok(heard.every(({ token, ttlMs }) => token === TOKEN && ttlMs === TTL_MS));
  assert.ok(JSON.stringify(heard).includes(`"token":"${TOKEN}"`));
});

test("each lease ends with one event", async (t) => {
  const { cluster, client, expect } = memory();
  await client.elect("a", { atLeastMs: TTL_MS }, () => {});
  await expect("acquired a", "released a");
  await assert.rejects(client.holdAll(["b", "c"], () => cluster.revoke("c")));
  await expect("acquired b", "acquired c", "lost c LeaseLostError", "released b");
  await assert.rejects(client.holdAll(["b", "c"], () => steppable(t, Date)(TTL_MS)));
  await expect("acquired b", "acquired c", "lost b LeaseLostError", "lost c LeaseLostError");
});

test("a hold without the lock has an error only if it has failed or was cancelled", async () => {
  const { cluster, client, expect } = memory();
  cluster.occupy("b");
  await assert.rejects(client.acquire("b", { ttlMs: 0 }), invalid("ttlMs"));
  await assert.rejects(client.acquire("b", { signal: {} as never }), invalid("signal"));
  await assert.rejects(client.acquireAll(["a", "b", "c"]));
  await assert.rejects(client.acquire("b", { signal: AbortSignal.abort() }));
  await expect("acquired a", "not_acquired b", "released a", "not_acquired b AbortError");
});

test("close delivers the event of a waiter", async () => {
  const { cluster, client, events, expect } = memory();
  cluster.occupy("a");
  client.acquire("a", { waitMs: TTL_MS }).catch(() => {});
  await client.close();
  assert.equal(events.length, 1);
  await expect("not_acquired a ClientClosedError");
});

test("a listener can close its client, and then hears of the loss", async () => {
  const { expect, listener } = recorder();
  const client: Client = MemoryCluster.isolated().client({
    timeoutMs: 100,
    listener: (event) => client.close().then(() => listener(event)),
  });
  await client.acquire("a");
  await expect("acquired a", "lost a LeaseLostError");
});

test("a listener is awaited in order and in its own context, and its errors cause one warning", async (t) => {
  const warnings = collectWarnings(t);
  const storage = new AsyncLocalStorage<string>();
  const steps: string[] = [];
  const queue = new EventQueue(({ resource }) => {
    steps.push(storage.getStore() ?? resource);
    if (resource === "a") throw new Error("broken");
    return setImmediate().then(() => (steps.push("end"), assert.fail()));
  });
  for (const resource of "abc") storage.run("caller", () => queue.add("acquired", { resource }));
  assert.equal(steps.length, 0);
  await until(() => steps.length === 5);
  assert.deepEqual([steps.join(), warnings], ["a,b,end,c,end", ["the listener has failed: Error: broken"]]);
});

test("a full queue drops new events, with one warning", async (t) => {
  const warnings = collectWarnings(t);
  const { events, listener } = recorder();
  const queue = new EventQueue(listener);
  for (let n = 1; n <= QUEUED_MAX + 2; n++) queue.add("renewed", { durationMs: n });
  await until(() => events.length >= QUEUED_MAX);
  await queue.close();
  assert.deepEqual([events.at(-1)?.durationMs, warnings.length], [QUEUED_MAX, 1]);
});

test("the event loop runs between the calls of a slow synchronous listener", async (t) => {
  const step = steppable(t, monotonic);
  const steps: string[] = [];
  const queue = new EventQueue(() => {
    step(2);
    steps.push("event");
    void setImmediate().then(() => steps.push("turn"));
  });
  for (let n = 0; n < 50; n++) queue.add("renewed", {});
  await until(() => steps.length === 100);
  assert.ok(steps.indexOf("turn") < steps.lastIndexOf("event"));
});

test("a stuck listener stops no renewal", async (t) => {
  const { client, renew } = await fakeCluster(t, 1, { listener: noResponse });
  const step = steppable(t, Date);
  const lease = await client.acquire("a", { ttlMs: TTL_MS });
  for (const count of [1, 2]) {
    step(TTL_MS * 0.4);
    await until(() => renew.requests.length === count);
  }
  await assert.doesNotReject(lease.release());
});

test("a process without close delivers its events, and exits", async () => {
  const output = await runScript(`require("../src/testing").MemoryCluster.isolated()
    .client({ listener: ({ kind }) => console.log(kind) }).hold("a", () => {})`);
  assert.equal(output, "acquired\nreleased");
});

test("the listener must be a function", () => {
  assert.throws(() => new Client({ listener: {} as never }), invalid("listener"));
});
