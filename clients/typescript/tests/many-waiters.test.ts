// Long calls never fill a connection.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test, type TestContext } from "node:test";
import { createSecureContext } from "node:tls";

import { status } from "@grpc/grpc-js";

import { EXTRA_IDLE_MS, EXTRA_LONG_CALLS_MAX, MAIN_LONG_CALLS_MAX } from "../src/connection.js";
import { Issuer } from "../src/gen/fencepost/v1/issuer_pb.js";
import { Node } from "../src/node.js";
import { fakeCluster, noResponse, TTL_MS } from "./fake-cluster.js";
import { listen, proxied } from "./proxy.js";
import { collectWarnings, runScript, until } from "./support.js";

/** An import would make a copy, in which `after` cannot be replaced. */
const clock = createRequire(__filename)("../src/clock.js") as typeof import("../src/clock.js");
const BOUNDED = { timeout: 50_000 };

/** Returns an endpoint whose main connection is full of waiters. */
async function crowded(t: TestContext) {
  const cluster = await proxied(t);
  const { send, acquire } = cluster;
  acquire.usually = noResponse;
  /** Returns when the node has the waiters. `errors` receives their errors. */
  const addWaiters = async (count: number, probeMs = TTL_MS) => {
    const total = acquire.requests.length + count;
    const cancellation = new AbortController();
    const errors: { code?: unknown }[] = [];
    const options = { timeoutMs: TTL_MS, probeMs, signal: cancellation.signal };
    for (let n = 0; n < count; n++) send(Issuer.method.acquire, {}, options).catch((e: object) => errors.push(e));
    await until(() => acquire.requests.length === total);
    return { errors, cancel: () => cancellation.abort() };
  };
  return { ...cluster, addWaiters, first: await addWaiters(MAIN_LONG_CALLS_MAX) };
}

test("long calls use the oldest connection with room, and other calls the main one", BOUNDED, async (t) => {
  const { sockets, addWaiters, send, watches, ask, endpoint } = await crowded(t);
  assert.equal(sockets.length, 1);
  const second = await addWaiters(EXTRA_LONG_CALLS_MAX);
  assert.equal(sockets.length, 2);
  const watch = send(Issuer.method.watch, {}, { timeoutMs: TTL_MS, probeMs: TTL_MS, onMessage() {} });
  await until(() => watches.length);
  assert.equal(sockets.length, 3);

  second.cancel();
  sockets[2]!.unpipe();
  await addWaiters(EXTRA_LONG_CALLS_MAX);
  sockets[1]!.unpipe();
  await ask(TTL_MS);
  assert.equal(sockets.length, 3);
  endpoint.close();
  await assert.rejects(watch, { code: status.UNAVAILABLE });
});

test("a failed probe ends only the waiters of its connection, which takes no new ones", BOUNDED, async (t) => {
  const { sockets, addWaiters, first } = await crowded(t);
  const { errors } = await addWaiters(2, 50);
  sockets[1]!.unpipe();
  await until(() => errors.length === 2);
  assert.deepEqual([errors[0]!.code, first.errors], [status.DEADLINE_EXCEEDED, []]);
  await addWaiters(1);
  assert.equal(sockets.length, 3);
});

test("a probe keeps waiting while the main connection completes calls", BOUNDED, async (t) => {
  const { addWaiters, send, nodeStatus } = await crowded(t);
  nodeStatus.usually = noResponse;
  const { errors } = await addWaiters(1, 200);
  // The probe begins after 500 ms.
  for (const end = performance.now() + 1200; performance.now() < end;)
    await send(Issuer.method.inspect, {}, { timeoutMs: TTL_MS });
  assert.deepEqual(errors, []);
  await until(() => errors.length);
});

test("a probe keeps waiting while an extra connection completes calls", BOUNDED, async (t) => {
  const { addWaiters, send, acquire, nodeStatus } = await crowded(t);
  nodeStatus.usually = noResponse;
  const { errors } = await addWaiters(1, 200);
  acquire.usually = () => ({});
  for (const end = performance.now() + 1200; performance.now() < end;)
    await send(Issuer.method.acquire, {}, { timeoutMs: TTL_MS, probeMs: 200 });
  assert.deepEqual(errors, []);
});

test("new credentials replace the extra connections too, and their waiters stay", BOUNDED, async (t) => {
  const { sockets, addWaiters, endpoint, node } = await crowded(t);
  const old = await addWaiters(1);
  endpoint.replaceCredentials({ accessToken: "new" });
  await addWaiters(MAIN_LONG_CALLS_MAX);
  await addWaiters(1);
  assert.deepEqual([sockets.length, node.authorization, old.errors], [4, "Bearer new", []]);
  old.cancel();
  await until(() => sockets[1]!.closed);
});

test("an extra connection closes when it has been idle for some time", BOUNDED, async (t) => {
  const { sockets, addWaiters, first } = await crowded(t);
  const { after } = clock;
  const timers = new Set<() => void>();
  t.after(() => (clock.after = after));
  clock.after = (ms, action, isBackground) =>
    ms === EXTRA_IDLE_MS ? (timers.add(action), () => timers.delete(action)) : after(ms, action, isBackground);
  (await addWaiters(1)).cancel();
  const again = await addWaiters(1);
  assert.deepEqual([sockets.length, timers.size], [2, 0]);
  again.cancel();
  first.cancel();
  for (const fire of timers) fire();
  await until(() => sockets[1]!.closed);
  assert.equal(sockets[0]!.closed, false);
});

test("idle extra connections do not keep the process alive", BOUNDED, async (t) => {
  const { node } = await fakeCluster(t);
  const output = await runScript(`
    const { Issuer } = require("../src/gen/fencepost/v1/issuer_pb");
    const node = new (require("../src/node").Node)("${node.address}", "${node.address}", {});
    const wait = () => node.attempt(Issuer.method.acquire, {}, { timeoutMs: 50000, probeMs: 50000 });
    Promise.all(Array.from({ length: 40 }, wait)).then(() => {
      const idleAt = performance.now();
      process.on("exit", () => console.log(performance.now() - idleAt));
    });`);
  assert.ok(parseFloat(output) < EXTRA_IDLE_MS / 2, output);
});

test("many handshakes with a frozen node cause no warning, and closing ends them", BOUNDED, async (t) => {
  const { address, sockets } = await listen(t, (socket) => socket.resume());
  const warnings = collectWarnings(t);
  const endpoint = new Node(address, address, { tls: createSecureContext() });
  const wait = () => endpoint.attempt(Issuer.method.acquire, {}, { timeoutMs: TTL_MS, probeMs: TTL_MS });
  const waits = Promise.allSettled(Array.from({ length: MAIN_LONG_CALLS_MAX + 11 * EXTRA_LONG_CALLS_MAX }, wait));
  await until(() => sockets.length === 12);
  endpoint.close();
  await waits;
  await until(() => sockets.every(({ closed }) => closed));
  assert.deepEqual(warnings, []);
});
