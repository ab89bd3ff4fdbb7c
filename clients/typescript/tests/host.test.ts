// What the application and its network do to a client: bursts, forgotten connections and fake timers.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { test } from "node:test";
import { createSecureContext } from "node:tls";

import { status } from "@grpc/grpc-js";

import { monotonic } from "../src/clock.js";
import { Connection } from "../src/connection.js";
import { Cluster } from "../src/gen/fencepost/v1/cluster_pb.js";
import { Issuer } from "../src/gen/fencepost/v1/issuer_pb.js";
import { Node } from "../src/node.js";
import { failure, fakeCluster, noResponse, TTL_MS } from "./fake-cluster.js";
import { listen, proxied } from "./proxy.js";
import { collectWarnings, runScript, steppable, stopped, until } from "./support.js";

const BOUNDED = { timeout: 50_000 };

test("a timeout on a forgotten connection leads to a new one", BOUNDED, async (t) => {
  const { sockets, ask } = await proxied(t);
  await ask(TTL_MS);
  sockets[0]!.unpipe();
  await assert.rejects(ask(50), { code: status.DEADLINE_EXCEEDED, canHaveHadEffect: true });
  await ask(TTL_MS);
  assert.equal(sockets.length, 2);
});

test("a request for the members does not end the handshake of other calls", BOUNDED, async (t) => {
  const { address } = await listen(t, () => {});
  const endpoint = new Node(address, address, { tls: createSecureContext() });
  t.after(() => endpoint.close());
  const retirements = t.mock.method(Connection.prototype, "retire");
  const options = { timeoutMs: 20, isNewWork: true };
  await Promise.allSettled([
    endpoint.attempt(Issuer.method.inspect, {}, options),
    endpoint.attempt(Cluster.method.status, {}, { ...options, isBackground: true }),
  ]);
  assert.equal(retirements.mock.callCount(), 0);
});

test("the calls on a replaced connection finish, and then it closes", BOUNDED, async (t) => {
  const { sockets, send, ask, inspect, nodeStatus } = await proxied(t);
  let respond = () => {};
  inspect.next.push(() => new Promise((resolve) => (respond = () => resolve({ queue: 7 }))));
  const slow = send(Issuer.method.inspect, {}, { timeoutMs: TTL_MS });
  await until(() => inspect.requests.length);
  nodeStatus.usually = noResponse;
  await assert.rejects(ask(50));
  await send(Issuer.method.list, {}, { timeoutMs: TTL_MS });
  respond();
  assert.equal((await slow).queue, 7);
  await until(() => sockets[0]!.closed);
  assert.equal(sockets.length, 2);
});

test("a response that arrives while the event loop is blocked is no timeout", BOUNDED, async (t) => {
  const { ask, nodeStatus } = await proxied(t);
  await ask(TTL_MS);
  // The proxy and the node share the blocked event loop, so they may need more than the extra time.
  await until(async () => {
    nodeStatus.usually = () => (Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300), {});
    return ask(200).catch(() => false);
  });
});

test("a refused connection had no effect", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  await once(server.close(), "close");
  const endpoint = new Node(address, address, {});
  const attempt = endpoint.attempt(Issuer.method.acquire, {}, { timeoutMs: TTL_MS }).finally(() => endpoint.close());
  await assert.rejects(attempt, { code: status.UNAVAILABLE, canHaveHadEffect: false });
});

test("a node that is frozen in the TLS handshake does not keep the process alive", async (t) => {
  const { address } = await listen(t, () => {});
  const output = await runScript(`
    const { Cluster } = require("../src/gen/fencepost/v1/cluster_pb");
    new (require("../src/node").Node)("${address}", "${address}", { tls: require("tls").createSecureContext() })
      .attempt(Cluster.method.status, {}, { timeoutMs: 300, isBackground: true })
      .catch(({ code }) => console.log(code));`);
  assert.equal(output, String(status.DEADLINE_EXCEEDED));
});

for (const answers of [true, false]) {
  test(`the time behind a burst ${answers ? "does not count" : "counts in an outage"}`, BOUNDED, async (t) => {
    const { client, inspect, acquire } = await fakeCluster(t);
    const step = stopped(t, monotonic);
    await client.inspect("a");
    inspect.requests.length = 0;
    let respond = () => {};
    const response = new Promise<void>((resolve) => (respond = resolve));
    inspect.usually = () => response.then(answers ? () => ({}) : failure(status.UNAVAILABLE));
    const burst = Promise.allSettled(Array.from({ length: 64 }, () => client.inspect("a")));
    acquire.next.push(failure(status.UNAVAILABLE));
    const hold = client.hold("a", () => {});
    await until(() => inspect.requests.length === 64);
    step(61_000);
    respond();
    await (answers ? hold : assert.rejects(hold, { code: status.UNAVAILABLE, canHaveHadEffect: false }));
    await burst;
  });
}

test("a burst of waiters starts over many turns of the event loop, and may share a signal", async (t) => {
  const { client, acquire, nodeStatus } = await fakeCluster(t);
  const step = stopped(t, monotonic);
  await client.inspect("a");
  nodeStatus.usually = () => ({ inTouch: true });
  const warnings = collectWarnings(t);
  acquire.usually = noResponse;
  const attempts = t.mock.method(Node.prototype, "attempt");
  const cancellation = new AbortController();
  const options = { waitMs: TTL_MS, signal: cancellation.signal };
  const holds = Promise.allSettled(Array.from({ length: 200 }, () => client.acquire("a", options)));
  await new Promise((resolve) => process.nextTick(resolve));
  assert.equal(attempts.mock.callCount(), 64);
  await until(() => (step(1), acquire.requests.length === 200));
  cancellation.abort();
  await holds;
  assert.deepEqual(warnings, []);
  attempts.mock.restore();
});

test("a signal whose reason is the error of another call ends a wait", BOUNDED, async (t) => {
  const { client, list } = await fakeCluster(t);
  let reason: unknown;
  const step = steppable(t, monotonic);
  list.next.push(() => (step(61_000), failure(status.UNAVAILABLE)()), noResponse);
  await client.acquireSlot("s", 1).catch((error: unknown) => (reason = error));
  const cancellation = new AbortController();
  const hold = client.acquireSlot("s", 1, { waitMs: TTL_MS, signal: cancellation.signal });
  await until(() => list.requests.length === 2);
  cancellation.abort(reason);
  await assert.rejects(hold, (error) => error === reason);
});

for (const order of ["before", "after"]) {
  test(`mock timers that are enabled ${order} the import stop no call and no lease`, async (t) => {
    const { node, acquire } = await fakeCluster(t);
    acquire.next.push(failure(status.UNAVAILABLE));
    const enable = `require("node:test").mock.timers.enable();`;
    const output = await runScript(`
      ${order === "before" ? enable : ""}
      const { Client } = require("../src");
      const { MemoryCluster } = require("../src/testing");
      ${order === "after" ? enable : ""}
      const work = (lease) => {
        require("node:test").mock.timers.tick(86400000);
        return lease.signal.aborted || require("events").once(lease.signal, "abort");
      };
      const clients = [new Client({ endpoints: "${node.address}", timeoutMs: 60000 }), MemoryCluster.isolated().client()];
      for (const client of clients) client.hold("a", { atMostMs: 100 }, work).catch((error) => console.log(error.message));`);
    assert.match(output, /^(.*maximum hold.*\n?){2}$/);
  });
}

test("a fake process.nextTick fails a call only if it runs nothing", async (t) => {
  const { node } = await fakeCluster(t);
  const output = await runScript(`
    const client = new (require("../src").Client)({ endpoints: "${node.address}", timeoutMs: 60000 });
    const { nextTick } = process;
    async function holdWith(fake) {
      process.nextTick = Object.assign(fake, { clock: {} });
      const result = await client.hold("a", () => "held").catch(String);
      process.nextTick = nextTick;
      console.log(result);
    }
    holdWith(() => {}).then(() => holdWith((...args) => nextTick(...args)));`);
  assert.match(output, /^CallFailedError: fake timers have replaced process.nextTick.*\nheld$/);
});

test("a bundle that fails to load leaves the global require as it was", async () => {
  const output = await runScript(`
    const source = require("fs").readFileSync(require.resolve("../src/bundling"), "utf8");
    const load = () => new Function("exports", "require", source)({}, () => { throw new Error("not supported"); });
    (async () => {
      const own = (globalThis.require = () => {});
      load();
      await null;
      console.log(globalThis.require === own);
      delete globalThis.require;
      load();
      console.log(typeof globalThis.require);
      await null;
      console.log("require" in globalThis);
    })();`);
  assert.equal(output, "true\nfunction\nfalse");
});
