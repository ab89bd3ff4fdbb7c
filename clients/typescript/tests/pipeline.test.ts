import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { EventEmitter } from "node:events";
import { createRequire } from "node:module";
import { test, type TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { status } from "@grpc/grpc-js";

import { Connection } from "../src/connection.js";
import { Issuer } from "../src/gen/fencepost/v1/issuer_pb.js";
import { ClientClosedError, type ClientOptions } from "../src/index.js";
import { Node } from "../src/node.js";
import { IDLE_MS, type PipelineCall } from "../src/pipeline.js";
import { CALLS_TO_OPEN, Pipelines, StreamPause, STREAMS_MAX } from "../src/pipelines.js";
import { Router } from "../src/router.js";
import {
  delayed,
  failure,
  fakeCluster,
  granted,
  noResponse,
  recall,
  resourcesOf,
  TOKEN,
  TTL_MS,
} from "./fake-cluster.js";
import { runScript, steppable, stopped, until } from "./support.js";

/** An import would make a copy, in which `after` cannot be replaced. */
const clock = createRequire(__filename)("../src/clock.js") as typeof import("../src/clock.js");
const BOUNDED = { timeout: 50_000 };

/** Stops the monotonic clock and the timers of streams. `step` moves the clock, and `fire` ends the timers of `ms`. */
function stopTime(t: TestContext) {
  const { after, afterReading, monotonic } = clock;
  const step = stopped(t, monotonic);
  const timers = new Map<() => void, number>();
  const held =
    (real: typeof after, heldMs: number[]): typeof after =>
    (ms, action, isBackground) => {
      if (!heldMs.includes(ms)) return real(ms, action, isBackground);
      timers.set(action, ms);
      return () => timers.delete(action);
    };
  Object.assign(clock, {
    after: held(after, [IDLE_MS, 1000, 5000]),
    afterReading: held(afterReading, [500, 1000, 5000]),
  });
  t.after(() => Object.assign(clock, { after, afterReading }));
  const fire = (ms: number) => {
    for (const [action, dueMs] of [...timers]) if (dueMs === ms && timers.delete(action)) action();
  };
  return { step, fire };
}

async function stoppedCluster(t: TestContext, options?: ClientOptions, size = 1) {
  const cluster = await fakeCluster(t, size, options);
  const hold = () => cluster.client.hold("a", (lease) => lease.token);
  /** Makes more calls in a row than a stream needs to open. */
  const load = async () => {
    for (let n = 0; n < CALLS_TO_OPEN / 2 + 1; n++) await hold();
  };
  /** Returns a new stream that the client uses, without the requests so far. */
  const open = async (call: () => Promise<unknown> = hold) => {
    const { all } = cluster.pipelines;
    const index = all.length;
    while (!all[index]?.requests.length) await call();
    for (const { requests } of [all[index], cluster.acquire, cluster.release]) requests.length = 0;
    return all[index];
  };
  return { ...cluster, ...stopTime(t), hold, load, open };
}

test("only calls in a row open a stream", BOUNDED, async (t) => {
  const { hold, load, step, pipelines } = await stoppedCluster(t);
  for (let n = 0; n < CALLS_TO_OPEN; n++) await hold().then(() => step(IDLE_MS + 1));
  assert.equal(pipelines.all.length, 0);
  await load();
  assert.equal(pipelines.all.length, 1);
});

test("a client that is set to single calls opens no stream", BOUNDED, async (t) => {
  const { load, pipelines } = await stoppedCluster(t, { singleCalls: true });
  await load();
  assert.equal(pipelines.all.length, 0);
});

test("a stream carries only first attempts, also of claims, with their timeouts", BOUNDED, async (t) => {
  const { client, open, acquire, release, renew } = await stoppedCluster(t);
  const stream = await open();
  const busy = failure(status.RESOURCE_EXHAUSTED, { retry_after_ms: "1" });
  acquire.next.push(busy, () => granted({ replayed: true }));
  release.next.push(busy);
  await client.hold("a", () => client.inspect("a"));
  assert.deepEqual(
    stream.requests.map(({ operation, timeoutMs }) => [operation.case, Number(timeoutMs)]),
    [
      ["acquire", 2 * TTL_MS],
      ["renew", 2 * TTL_MS],
      ["release", 2 * TTL_MS],
    ],
  );
  assert.deepEqual(
    [acquire, renew, release].map(({ requests }) => requests.length),
    [2, 1, 2],
  );
});

test("a Release that continues after it was parked is a single call", BOUNDED, async (t) => {
  const { client, open, release } = await stoppedCluster(t);
  const leases = [await client.acquire("a"), await client.acquire("b")];
  const stream = await open();
  const busy = failure(status.RESOURCE_EXHAUSTED, { retry_after_ms: "1" });
  release.next.push(busy, busy);
  await Promise.all(leases.map((lease) => lease.release()));
  assert.deepEqual([release.requests.length, stream.requests.length], [4, 2]);
});

test("responses reach their callers in any order, and in their own contexts", BOUNDED, async (t) => {
  const { client, open, acquire } = await stoppedCluster(t);
  const storage = new AsyncLocalStorage<string>();
  const stream = await storage.run("opener", open);
  const hold = (name: string) => storage.run(name, () => client.hold(name, ({ token }) => [token, storage.getStore()]));
  const slow = delayed(granted({ token: { value: 7n } }));
  acquire.next.push(slow.handler);
  const first = hold("first");
  assert.deepEqual(await hold("second"), [TOKEN, "second"]);
  slow.respond();
  assert.deepEqual(await first, [7n, "first"]);
  assert.equal(stream.requests.length, 4);
});

test("behind a proxy that refuses streams, calls succeed and the pause grows", BOUNDED, async (t) => {
  const { hold, load, step, pipelines } = await stoppedCluster(t);
  const pauses = t.mock.method(StreamPause.prototype, "start");
  pipelines.onOpen = ({ call }) => call.emit("error", { code: status.PERMISSION_DENIED });
  for (const [index, pauseMs] of [1000, 2000].entries()) {
    while (pauses.mock.callCount() === index) await hold();
    step(pauseMs - 1);
    await load();
    assert.equal(pipelines.all.length, index + 1);
    step(1);
  }
});

test("an outage starts no pause", BOUNDED, async (t) => {
  const { node } = await stoppedCluster(t);
  node.server.forceShutdown();
  const pauses = t.mock.method(StreamPause.prototype, "start");
  const endpoint = new Node(node.address, node.address, {});
  t.after(() => endpoint.close());
  const send = () => endpoint.attempt(Issuer.method.acquire, {}, { timeoutMs: TTL_MS, mayStream: true });
  for (let n = 0; n < CALLS_TO_OPEN; n++) await assert.rejects(send(), { code: status.UNAVAILABLE });
  assert.equal(pauses.mock.callCount(), 0);
});

test("the pause grows to a minute, and a stream that has worked resets it", (t) => {
  stopTime(t);
  const pause = new StreamPause();
  const seconds = (why: "unanswered" | "failed") => (pause.start(why), (pause.until - clock.nowMs()) / 1000);
  assert.deepEqual(
    Array.from({ length: 8 }, () => seconds("unanswered")),
    [1, 2, 4, 8, 16, 32, 60, 60],
  );
  assert.deepEqual([seconds("failed"), seconds("unanswered")], [1, 1]);
});

for (const [limit, ms] of [
  ["it has had 5 s", 5000],
  ["the calls end", IDLE_MS],
] as const) {
  test(`behind a proxy that buffers, calls succeed and the stream ends when ${limit}`, BOUNDED, async (t) => {
    const { load, fire, pipelines } = await stoppedCluster(t);
    pipelines.onOpen = (stream) => (stream.isStuck = true);
    await load();
    fire(ms);
    await until(() => pipelines.all[0]!.call.cancelled);
    await load();
    assert.deepEqual(
      pipelines.all.map(({ requests }) => requests),
      [[]],
    );
  });
}

test("a failure on a stream is the status of its attempt", BOUNDED, async (t) => {
  const { client, hold, open, acquire, withdraw } = await stoppedCluster(t);
  const stream = await open();
  acquire.next.push(failure(status.PERMISSION_DENIED, { effect: "none" }), failure(status.INTERNAL));
  await assert.rejects(hold(), {
    code: status.PERMISSION_DENIED,
    message: /refused by the test/,
    canHaveHadEffect: false,
  });
  await assert.rejects(hold(), { code: status.INTERNAL, canHaveHadEffect: true });
  await client.close();
  assert.deepEqual([stream.requests.length, withdraw.requests.length], [2, 1]);
});

for (const code of [status.OK, status.UNAVAILABLE, status.PERMISSION_DENIED]) {
  test(`an Acquire can have had an effect if its stream ends as ${status[code]} with none`, BOUNDED, async (t) => {
    const { client, hold, open, acquire, withdraw } = await stoppedCluster(t);
    const { call } = await open();
    acquire.next.push(noResponse, failure(status.INVALID_ARGUMENT, { effect: "none" }));
    const failed = assert.rejects(hold(), { code: status.INVALID_ARGUMENT, canHaveHadEffect: true });
    await until(() => acquire.requests.length);
    try {
      failure(code, { reason: "STOPPING", effect: "none" })();
    } catch (error) {
      call.emit("error", error);
    }
    await failed;
    await client.close();
    assert.equal(withdraw.requests[0]?.attempt, 2);
  });
}

test("the calls on a stream that ends are retried at once, at the same node", BOUNDED, async (t) => {
  const { client, open, nodes, acquire, release } = await stoppedCluster(t, {}, 2);
  const leases = [await client.acquire("a"), await client.acquire("b")];
  const stream = await open();
  const node = acquire.nodes.at(-1)!;
  acquire.next.push(noResponse);
  release.next.push(noResponse, noResponse);
  const calls = Promise.all([client.acquire("c"), ...leases.map((lease) => lease.release())]);
  await until(() => stream.requests.length === 3);
  // New calls now go to the other node.
  node.header.leader.address = nodes.find((other) => other !== node)!.address;
  await client.inspect("a");
  const spies = [t.mock.method(Router.prototype, "avoid"), t.mock.method(clock, "sleep")];
  stream.call.end();
  await calls;
  assert.deepEqual(
    [...acquire.nodes.slice(-2), ...release.nodes.slice(-4)].map(({ address }) => address),
    Array(6).fill(node.address),
  );
  assert.deepEqual([stream.requests.length, ...spies.map(({ mock }) => mock.callCount())], [3, 0, 0]);
});

for (const code of [status.UNAVAILABLE, status.DEADLINE_EXCEEDED]) {
  test(`${status[code]} retires a stream, which ends after its last caller`, BOUNDED, async (t) => {
    const { client, hold, load, open, step, acquire, pipelines } = await stoppedCluster(t);
    const stream = await open();
    const slow = delayed(granted());
    acquire.next.push(slow.handler, failure(code));
    const waiter = client.acquire("slow");
    await hold();
    step(999);
    await load();
    assert.deepEqual([pipelines.all.length, stream.requests.length, stream.call.cancelled], [1, 2, false]);
    slow.respond();
    await waiter;
    await until(() => stream.call.cancelled);
    assert.equal(resourcesOf(acquire).filter((resource) => resource === "slow").length, 1);
    step(1);
    await open();
  });
}

test("a recalled waiter repeats its request on its stream", BOUNDED, async (t) => {
  const { client, open, step, acquire } = await stoppedCluster(t);
  const stream = await open();
  acquire.next.push(() => (step(1000), recall()));
  await client.hold("a", { waitMs: TTL_MS }, () => {});
  assert.deepEqual(
    stream.requests.map(({ operation }) => operation.case),
    ["acquire", "acquire", "release"],
  );
});

for (const isStuck of [false, true]) {
  const behaviour = isStuck ? "retires a stream if only single calls complete" : "keeps a stream that completes calls";
  test(`a timeout ${behaviour}`, BOUNDED, async (t) => {
    const { client, hold, open, fire, step, node, acquire } = await stoppedCluster(t);
    const stream = await open();
    const retirements = t.mock.method(StreamPause.prototype, "start");
    node.frozen = true;
    const late = hold();
    await until(() => stream.requests.length);
    node.frozen = false;
    step(1);
    await (isStuck ? client.inspect("b") : hold());
    // The response to the first attempt is still missing a second later.
    acquire.next.push(() => (step(1), granted()));
    fire(1000);
    await late;
    fire(1000);
    assert.equal(retirements.mock.callCount(), Number(isStuck));
  });
}

for (const cause of ["GOAWAY", "a change of credentials"]) {
  test(`${cause} retires a stream, whose waiter stays`, BOUNDED, async (t) => {
    const { client, node, open, acquire } = await stoppedCluster(t);
    const choices = t.mock.method(Router.prototype, "choose");
    const stream = await open();
    const slow = delayed(granted());
    acquire.next.push(slow.handler);
    const waiter = client.hold("slow", { waitMs: TTL_MS }, () => {});
    await until(() => stream.requests.length === 1);
    const retirements = t.mock.method(StreamPause.prototype, "start");
    if (cause === "GOAWAY") node.server.drain(node.address, TTL_MS);
    else choices.mock.calls[0]!.result!.replaceCredentials({});
    await until(() => retirements.mock.callCount() === 1);
    assert.ok(!stream.call.cancelled);
    slow.respond();
    await waiter;
    await until(() => stream.call.cancelled);
    assert.deepEqual([stream.requests.length, acquire.requests.length], [1, 1]);
  });
}

test("renewals pass a stuck stream, and a timeout retires it", BOUNDED, async (t) => {
  const { client, hold, open, fire, node, renew } = await stoppedCluster(t);
  await client.acquire("kept", { ttlMs: TTL_MS });
  const stream = await open();
  stream.isStuck = node.frozen = true;
  const stuck = hold();
  await until(() => stream.requests.length);
  node.frozen = false;
  steppable(t, Date)(TTL_MS / 2);
  await until(() => renew.requests.length);
  // With this sign of life, the connection stays.
  await client.inspect("a");
  fire(1000);
  await stuck;
  await until(() => stream.call.cancelled);
});

for (const isSilent of [true, false]) {
  test(
    `after a timeout, a connection whose stream ${isSilent ? "is silent is replaced" : "answers stays"}`,
    BOUNDED,
    async (t) => {
      const { client, hold, load, open, fire, step, node, pipelines } = await stoppedCluster(t);
      const stream = await open();
      const peer = stream.call.getPeer();
      node.frozen = true;
      const late = hold();
      await until(() => stream.requests.length);
      node.frozen = false;
      if (!isSilent) await client.acquire("b");
      fire(1000);
      await late;
      await until(() => stream.call.cancelled);
      await load();
      assert.equal(pipelines.all.length, 1);
      step(1000);
      assert.equal((await open()).call.getPeer() !== peer, isSilent);
    },
  );
}

test("a failed probe moves a waiter from its stream to a single call", BOUNDED, async (t) => {
  const { client, open, acquire, nodeStatus } = await stoppedCluster(t);
  const stream = await open();
  acquire.next.push(noResponse);
  nodeStatus.next.push(failure(status.UNAVAILABLE));
  await client.hold("a", { waitMs: TTL_MS }, () => {});
  await until(() => stream.call.cancelled);
  assert.deepEqual([stream.requests.length, acquire.requests[1]?.attempt], [1, 2]);
});

test("a waiter stays while its stream has any response, and leaves if only the node does", BOUNDED, async (t) => {
  const { client, hold, open, fire, acquire } = await stoppedCluster(t);
  const stream = await open();
  acquire.next.push(noResponse);
  const waiter = client.hold("waiter", { waitMs: TTL_MS }, () => {});
  await until(() => acquire.requests.length);
  const { probes } = stream;
  stream.isStuck = true;
  await until(() => stream.probes > probes);
  // The probe gets no response, but this hold does.
  stream.isStuck = false;
  await hold();
  fire(500);
  // A retired stream is probed too.
  acquire.next.push(failure(status.UNAVAILABLE));
  await hold();
  assert.equal(resourcesOf(acquire).lastIndexOf("waiter"), 0);
  stream.isStuck = true;
  await until(() => (fire(500), resourcesOf(acquire).lastIndexOf("waiter") > 0));
  await waiter;
  await until(() => stream.call.cancelled);
});

for (const isAnswered of [true, false]) {
  test(
    `a cancelled waiter is withdrawn, and its ${isAnswered ? "late response is ignored" : "missing response retires the stream"}`,
    BOUNDED,
    async (t) => {
      const { client, hold, open, fire, acquire, withdraw, release } = await stoppedCluster(t);
      const stream = await open();
      const late = delayed(granted());
      acquire.next.push(late.handler);
      const cancellation = new AbortController();
      const waiter = client.elect("late", { signal: cancellation.signal }, () => assert.fail("the work ran"));
      await until(() => acquire.requests.length);
      cancellation.abort(new Error("enough"));
      await assert.rejects(waiter, /enough/);
      await until(() => withdraw.requests.length);
      if (isAnswered) late.respond();
      await hold();
      fire(1000);
      await hold();
      assert.deepEqual([stream.requests.length, resourcesOf(release)], [isAnswered ? 5 : 3, ["a", "a"]]);
    },
  );
}

for (const [kind, waitMs] of [
  ["waits", 1n],
  ["other operations", 0n],
] as const) {
  test(`a stream takes 512 ${kind}, which count until their responses`, BOUNDED, async (t) => {
    const { open, node, acquire } = await stoppedCluster(t);
    const endpoint = new Node(node.address, node.address, {});
    t.after(() => endpoint.close());
    const send = (waitMs: bigint, signal?: AbortSignal) =>
      endpoint.attempt(Issuer.method.acquire, { waitMs }, { timeoutMs: TTL_MS, mayStream: true, signal });
    const isStreamed = async (waitMs: bigint) => {
      const before = stream.requests.length;
      await send(waitMs);
      return stream.requests.length > before;
    };
    const stream = await open(() => send(0n));
    const late = delayed(granted());
    acquire.next.push(late.handler, ...Array.from({ length: 511 }, () => noResponse));
    const cancellation = new AbortController();
    const calls = Promise.allSettled(Array.from({ length: 512 }, () => send(waitMs, cancellation.signal)));
    await until(() => stream.requests.length === 512);
    cancellation.abort();
    await calls;
    assert.deepEqual([await isStreamed(waitMs), await isStreamed(1n - waitMs)], [false, true]);
    late.respond();
    await until(() => isStreamed(waitMs));
  });
}

test("waits that leave their stream do not fill the main connection", BOUNDED, async (t) => {
  const { client, open, step, acquire } = await stoppedCluster(t);
  const stream = await open();
  const grant = delayed(granted());
  acquire.usually = grant.handler;
  const before = acquire.requests.length;
  const sends = t.mock.method(Connection.prototype, "send");
  setImmediate(step, 300);
  const options = { ttlMs: TTL_MS, waitMs: TTL_MS };
  const holds = Array.from({ length: 60 }, () => client.hold("a", options, (lease) => lease.token));
  await until(() => acquire.requests.length === before + 60);
  assert.ok(stream.requests.length < 20);
  assert.equal(new Set(sends.mock.calls.map((call) => call.this)).size, 2);
  grant.respond();
  assert.deepEqual(await Promise.all(holds), Array(60).fill(TOKEN));
});

test("retired streams with waiters do not fill the main connection", BOUNDED, async (t) => {
  const { step } = stopTime(t);
  let opened = 0;
  const startCall = () => {
    opened += 1;
    const call = Object.assign(new EventEmitter(), { write() {}, cancel() {} });
    setImmediate(() => call.emit("data", { id: 0n }));
    return call as unknown as PipelineCall;
  };
  const pipelines = new Pipelines("node", new StreamPause(), startCall);
  const request = { case: "acquire", value: { waitMs: 1n } } as const;
  const wait = () =>
    pipelines.send({ request, started: 0, timeoutMs: 1, onResponse() {}, onFailure() {}, sendSingly() {} });
  for (let n = 0; n < STREAMS_MAX + 3; n++) {
    for (let calls = 0; calls < CALLS_TO_OPEN; calls++) wait();
    await nextTurn(); // The stream has answered its probe, so it is open.
    wait();
    pipelines.retire();
    step(1000);
  }
  assert.equal(opened, STREAMS_MAX);
});

for (const [turnMs, streamedMax] of [
  [5, 24],
  [300, 3],
] as const) {
  test(`if a turn of the event loop takes ${turnMs} ms, a burst leaves its stream`, BOUNDED, async (t) => {
    const { client, open, step, acquire } = await stoppedCluster(t);
    const stream = await open();
    const turn = (left: number) => {
      step(turnMs);
      if (left > 0) setImmediate(turn, left - 1);
    };
    setImmediate(turn, 20);
    await Promise.all(Array.from({ length: 48 }, () => client.acquire("a", { ttlMs: TTL_MS })));
    assert.ok(stream.requests.length <= streamedMax, `${stream.requests.length} on the stream`);
    assert.deepEqual(
      acquire.requests.map(({ attempt }) => attempt),
      Array(48).fill(1),
    );
  });
}

test("a stream ends when it is idle, but not while a caller waits", BOUNDED, async (t) => {
  const { client, hold, open, fire, acquire } = await stoppedCluster(t);
  const stream = await open();
  const slow = delayed(granted());
  acquire.next.push(slow.handler);
  const waiter = client.hold("slow", () => {});
  await hold();
  fire(IDLE_MS);
  slow.respond();
  await waiter;
  assert.equal(stream.requests.length, 4);
  fire(IDLE_MS);
  await until(() => stream.call.cancelled);
  await open();
});

test("close withdraws a waiter on a stream, and ends the stream", BOUNDED, async (t) => {
  const { client, open, acquire, withdraw } = await stoppedCluster(t);
  const stream = await open();
  acquire.next.push(noResponse);
  const waiter = assert.rejects(
    client.elect("b", () => {}),
    ClientClosedError,
  );
  await until(() => stream.requests.length);
  await client.close();
  await waiter;
  await until(() => stream.call.cancelled);
  assert.deepEqual(resourcesOf(withdraw), ["b"]);
});

test("a stream does not keep the process alive, also under mock timers", async (t) => {
  const { node, pipelines } = await fakeCluster(t);
  const output = await runScript(`
    require("node:test").mock.timers.enable();
    const client = new (require("../src").Client)({ endpoints: "${node.address}", timeoutMs: 60000 });
    const { after, monotonic } = require("../src/clock");
    monotonic.now = () => 0;
    const report = () => console.log(process.getActiveResourcesInfo().includes("TCPSocketWrap"));
    Promise.all(Array.from({ length: 16 }, () => client.hold("a", () => {}))).then(() => after(50, report));`);
  assert.equal(output, "false");
  assert.ok(pipelines.all.length > 0);
});
