// The calls that a slow node gets. The clock and the timers of attempts stand still unless a test advances them.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test, type TestContext } from "node:test";

import { status } from "@grpc/grpc-js";

import { Connection, EXTRA_LONG_CALLS_MAX, MAIN_LONG_CALLS_MAX } from "../src/connection.js";
import type { CallFailedError, ClientOptions } from "../src/index.js";
import { Node } from "../src/node.js";
import { Retries } from "../src/retries.js";
import { StatusError } from "../src/status.js";
import { CongestionWindow, NEAR_LIMIT, WINDOW_MIN } from "../src/window.js";
import { delayed, failure, fakeCluster, granted, noResponse, resourcesOf, TTL_MS } from "./fake-cluster.js";
import { collectWarnings, runScript, stopped, until } from "./support.js";

/** An import would make a copy, in which nothing can be replaced. */
const load = createRequire(__filename);
const clock = load("../src/clock.js") as typeof import("../src/clock.js");
const metadata = load("../src/metadata.js") as typeof import("../src/metadata.js");
const BOUNDED = { timeout: 100_000 };
const LONG = { ttlMs: TTL_MS };
const WAIT = { ttlMs: TTL_MS, waitMs: TTL_MS };
const fromQueue = granted({ afterWait: true, leaseMs: 2000n });
const IN_TOUCH = { inTouch: true };
const nextTurn = () => new Promise(setImmediate);

/** Returns the function that advances the clock, and fires the timers of attempts. */
function virtualTime(t: TestContext): (ms: number) => void {
  const step = stopped(t, clock.monotonic);
  const timers = new Map<() => void, number>();
  const { afterReading } = clock;
  const { CallMetadata } = metadata;
  t.after(() => {
    Object.assign(clock, { afterReading });
    Object.assign(metadata, { CallMetadata });
  });
  clock.afterReading = (ms, action) => (timers.set(action, clock.nowMs() + ms), () => timers.delete(action));
  // The fake nodes would apply a deadline in real time.
  metadata.CallMetadata = class extends CallMetadata {
    constructor(accessToken: string | undefined) {
      super(accessToken);
    }
  };
  return (ms) => {
    step(ms);
    for (const [action, due] of [...timers]) if (due <= clock.nowMs() && timers.delete(action)) action();
  };
}

/** Starts nodes, and a client that calls their leader. */
async function virtualCluster(t: TestContext, size = 1, options: ClientOptions = {}) {
  /* eslint-disable @typescript-eslint/unbound-method -- they stay methods of their classes */
  const { attempt } = Node.prototype;
  const { send } = Connection.prototype;
  /* eslint-enable @typescript-eslint/unbound-method */
  const cluster = await fakeCluster(t, size, { singleCalls: true, followMembers: false, ...options });
  const { client, nodes, node, inspect, nodeStatus } = cluster;
  nodeStatus.usually = () => IN_TOUCH;
  Node.prototype.attempt = attempt;
  const advance = virtualTime(t);
  const sent: string[] = [];
  let open = 0;
  t.after(() => (Connection.prototype.send = send));
  Connection.prototype.send = function (method, ...rest) {
    // A waiter without room passes through here again, on an extra connection.
    if (rest[2] && !this.hasRoomForLongCall) return send.bind(this)(method, ...rest);
    sent.push(method.name);
    open += 1;
    return send
      .bind(this)(method, ...rest)
      .finally(() => (open -= 1));
  };
  /** Waits until the client has handled all responses, and so many calls are open. */
  const settle = (count: () => number = () => 0) => until(async () => (await nextTurn(), open === count()));

  const entries = t.mock.method(CongestionWindow.prototype, "tryEnter");
  for (const { header } of nodes) header.leader.address = node.address;
  await until(async () => (await client.inspect("a"), await settle(), advance(6000), inspect.nodes.at(-1) === node));
  inspect.nodes.length = 0;
  const window = entries.mock.calls[0]!.this as CongestionWindow;
  entries.mock.restore();

  const queue: (() => void)[] = [];
  return {
    ...cluster,
    window,
    advance,
    settle,
    queue,
    sentCount: (method: string) => sent.filter((name) => name === method).length,
    collapse: () => window.tryEnter("immediate")!.fail(1000, new StatusError("no response", status.DEADLINE_EXCEEDED)),
    /** Makes the responses of these methods wait in `queue`. */
    enqueue: (...methods: { usually: (request: never) => unknown }[]) => {
      for (const method of methods) {
        const { usually } = method;
        method.usually = (request) => new Promise<void>((resolve) => queue.push(resolve)).then(() => usually(request));
      }
    },
    /** Answers `count` calls every `ms`, until `work` has ended. Returns the length of the queue in each round. */
    serve: async (work: Promise<unknown>, count: number, ms: number) => {
      const lengths: number[] = [];
      let hasEnded = false;
      const end = () => (hasEnded = true);
      work.then(end, end);
      for (await settle(() => queue.length); !hasEnded; await settle(() => queue.length)) {
        lengths.push(queue.length);
        advance(ms);
        for (const respond of queue.splice(0, count)) respond();
      }
      await work;
      return lengths;
    },
    holdTogether: (count: number, options: object = LONG) =>
      Promise.all(Array.from({ length: count }, (_, n) => client.hold(`job/${n}`, options, () => {}))),
  };
}

test("a burst at a slow node repeats no call, and the queue at the node shrinks", BOUNDED, async (t) => {
  const { node, acquire, release, enqueue, serve, holdTogether } = await virtualCluster(t);
  node.header.congested = true;
  enqueue(acquire, release);
  const lengths = await serve(holdTogether(200), 8, 240);
  assert.deepEqual([acquire.requests.length, release.requests.length, lengths[0]], [200, 200, NEAR_LIMIT]);
  // An open window would keep twice as many calls there, with the releases.
  assert.ok(Math.max(...lengths.slice(30)) <= NEAR_LIMIT, lengths.join());
});

for (const isCollapsed of [false, true]) {
  const window = isCollapsed ? "a collapsed window" : "a full window";
  test(`a batch on slow disks outlasts the timeout with ${window}, which does not stay small`, BOUNDED, async (t) => {
    const cluster = await virtualCluster(t, 1, { timeoutMs: 3000 });
    const { acquire, release, enqueue, serve, collapse, holdTogether } = cluster;
    enqueue(acquire, release);
    if (isCollapsed) collapse();
    const { length: rounds } = await serve(holdTogether(5 * NEAR_LIMIT), Infinity, 800);
    assert.deepEqual([acquire.requests.length, release.requests.length], [5 * NEAR_LIMIT, 5 * NEAR_LIMIT]);
    assert.ok(rounds >= 6 && rounds <= (isCollapsed ? 20 : 10), `${rounds} rounds`);
  });
}

for (const kind of ["waiters", "cancelled calls"]) {
  test(`${kind} keep their permits until the node has accepted them`, BOUNDED, async (t) => {
    const { client, acquire, withdraw, nodeStatus, advance, sentCount } = await virtualCluster(t);
    const [answer, withdrawn] = [delayed(IN_TOUCH), delayed({})];
    acquire.usually = noResponse;
    nodeStatus.usually = answer.handler;
    withdraw.usually = withdrawn.handler;
    const [first, second] = [new AbortController(), new AbortController()];
    const start = ({ signal }: AbortController) =>
      client.acquire("a", { waitMs: kind === "waiters" ? TTL_MS : 0, signal });
    const holds = Promise.allSettled([...Array.from({ length: NEAR_LIMIT }, () => start(first)), start(second)]);
    await until(() => acquire.requests.length === NEAR_LIMIT);
    if (kind !== "waiters") first.abort();
    const asked = nodeStatus.requests.length;
    advance(10);
    await until(() => nodeStatus.requests.length > asked);
    assert.equal(sentCount("Acquire"), NEAR_LIMIT);
    answer.respond();
    await until(() => acquire.requests.length > NEAR_LIMIT);
    for (const cancellation of [first, second]) cancellation.abort();
    withdrawn.respond();
    await holds;
  });
}

test("the time in the window's queue does not shorten a wait", BOUNDED, async (t) => {
  const { client, acquire, inspect, enqueue, serve, collapse } = await virtualCluster(t);
  enqueue(inspect);
  collapse();
  const reads = Array.from({ length: 4 }, () => client.inspect("a"));
  await serve(Promise.all([...reads, client.acquire("a", { ...LONG, waitMs: 500 })]), Infinity, 800);
  assert.equal(acquire.requests[0]?.waitMs, 500n);
});

test("a collapsed window and slow disks cost none of 1,000 waiters its position or its grant", BOUNDED, async (t) => {
  const cluster = await virtualCluster(t, 2);
  const { node, acquire, renew, nodeStatus, advance, settle, enqueue, queue, collapse, holdTogether } = cluster;
  const grants = delayed(fromQueue);
  acquire.usually = () => (acquire.nodes.at(-1) === node ? noResponse() : grants.handler());
  enqueue(renew);
  const holds = holdTogether(1000, WAIT);
  while (acquire.requests.length < 1000) {
    await settle(() => acquire.requests.length);
    advance(10);
    await clock.sleep(10);
  }
  await settle(() => 1000);

  // The node freezes. After the timeout of a probe on each connection, the clock stands still, and no call completes.
  let probes = 0;
  nodeStatus.usually = () => (nodeStatus.nodes.at(-1) === node ? ((probes += 1), noResponse()) : IN_TOUCH);
  collapse();
  await until(() => probes >= 1 + Math.ceil((1000 - MAIN_LONG_CALLS_MAX) / EXTRA_LONG_CALLS_MAX));
  advance(500);
  await until(() => acquire.requests.length === 2000);
  // Only a larger window collapses. Then the grants belong to lost attempts, and cannot open it.
  cluster.window.open();
  collapse();
  grants.respond();
  const claims = () => renew.requests.flatMap(({ items }) => items).length;
  await until(() => claims() === 1000 && queue.length === renew.requests.length);
  for (const respond of queue) respond();
  await holds;
  assert.deepEqual([acquire.requests.length, claims()], [2000, 1000]);
});

for (const [call, timeoutMs] of [["claim", 500] as const, ["release", 1000] as const]) {
  test(`a stuck ${call} moves on after its timeout, despite other completions`, BOUNDED, async (t) => {
    const { client, node, acquire, renew, release, advance } = await virtualCluster(t, 2);
    const method = call === "claim" ? renew : release;
    acquire.usually = () => fromQueue;
    method.next.push(noResponse);
    const hold = client.hold("a", WAIT, () => {});
    await until(() => method.nodes.length);
    advance(timeoutMs - 1);
    await client.inspect("a");
    advance(1);
    await hold;
    assert.deepEqual([method.nodes.length, method.nodes[1] === node], [2, false]);
  });
}

for (const [where, limitMs] of [["at one node", 5000] as const, ["behind a load balancer", 1000] as const]) {
  test(`${where}, completions extend an attempt of new work to ${limitMs} ms`, BOUNDED, async (t) => {
    const { client, node, acquire, advance, settle } = await virtualCluster(t, 2);
    acquire.next.push(noResponse);
    const hold = client.hold("a", LONG, () => {});
    await until(() => acquire.nodes.length);
    for (let ms = 0; ms < limitMs; ms += 250) {
      if (where !== "at one node") node.header.nodeId += 1n;
      await client.inspect("a");
      await settle(() => 1);
      assert.equal(acquire.nodes.length, 1);
      advance(250);
    }
    await hold;
    assert.ok(acquire.nodes[1] === node);
  });
}

test("a late probe moves no waiter while its node completes calls", BOUNDED, async (t) => {
  const { client, acquire, nodeStatus, advance, settle } = await virtualCluster(t, 2);
  collectWarnings(t);
  acquire.next.push(noResponse);
  nodeStatus.next.push(noResponse);
  const hold = client.hold("a", WAIT, () => {});
  await until(() => nodeStatus.next.length === 0);
  for (let ms = 0; ms < 3000; ms += 250) {
    await client.inspect("a");
    advance(250);
  }
  await settle(() => 2);
  assert.equal(acquire.requests.length, 1);
  advance(500);
  await hold;
});

for (const [behaviour, inTouch, delayMs] of [
  ["avoid a leader that is cut off", false, 500],
  ["avoid a leader that is prompt only with its status", true, 0],
  ["return to a leader that is only slow", true, 500],
] as const) {
  test(`after a timeout, calls ${behaviour}`, BOUNDED, async (t) => {
    const { client, node, inspect, nodeStatus, advance, settle } = await virtualCluster(t, 2);
    const [answer, retry] = [delayed({ inTouch }), delayed({})];
    inspect.next.push(failure(status.DEADLINE_EXCEEDED), retry.handler);
    nodeStatus.next.push(answer.handler);
    const read = client.inspect("a");
    await until(() => inspect.nodes.length === 2);
    advance(delayMs);
    answer.respond();
    await settle(() => 1);
    retry.respond();
    await read;
    await client.inspect("a");
    assert.equal(inspect.nodes[2] === node, inTouch && delayMs > 0);
  });
}

test("a batch keeps its window if the disks turn slower than the timeout", BOUNDED, async (t) => {
  const { client, inspect, enqueue, queue, advance, settle, serve } = await virtualCluster(t);
  enqueue(inspect);
  const reads = Promise.all(Array.from({ length: 3 * NEAR_LIMIT }, () => client.inspect("a")));
  await until(() => queue.length === NEAR_LIMIT);
  // During a real pause before a retry, `serve` could run the virtual clock past the timeout.
  t.mock.method(clock, "sleep", async () => {});
  queue.length = 0;
  advance(1000);
  await until(() => queue.length === NEAR_LIMIT);
  await settle(() => NEAR_LIMIT);
  const { length: rounds } = await serve(reads, Infinity, 1200);
  assert.ok(rounds <= 5, `${rounds} rounds`);
});

test("1,000 waiters delay a free lock by only 10 ms for each 64", BOUNDED, async (t) => {
  const { client, acquire, advance, settle } = await virtualCluster(t);
  acquire.usually = ({ resource }) => (resource === "busy" ? noResponse() : granted());
  for (let n = 0; n < 1000; n++) client.acquire("busy", WAIT).catch(() => {});
  const free = client.hold("free", WAIT, () => {});
  for (let sent = NEAR_LIMIT; sent < 1000; sent += NEAR_LIMIT) {
    await until(() => acquire.requests.length === sent);
    await settle(() => sent);
    advance(10);
  }
  await free;
});

test("waiters keep their permits for 500 ms at a node with a backlog", BOUNDED, async (t) => {
  const { client, acquire, nodeStatus, advance, sentCount } = await virtualCluster(t);
  acquire.usually = noResponse;
  nodeStatus.usually = () => ({ ...IN_TOUCH, backlog: 100n });
  for (let n = 0; n <= NEAR_LIMIT; n++) client.acquire("busy", WAIT).catch(() => {});
  await until(() => acquire.requests.length === NEAR_LIMIT);
  const asked = nodeStatus.requests.length;
  advance(499);
  await until(() => nodeStatus.requests.length > asked + 2);
  assert.equal(sentCount("Acquire"), NEAR_LIMIT);
  advance(1);
  await until(() => acquire.requests.length > NEAR_LIMIT);
});

test("waiters postpone no timeout in an outage", BOUNDED, async (t) => {
  const { client, acquire, nodeStatus, advance, settle, collapse } = await virtualCluster(t);
  acquire.usually = noResponse;
  nodeStatus.usually = () => ({ inTouch: false });
  collapse();
  for (let n = 0; n < 50; n++) client.acquire("busy", WAIT).catch(() => {});
  const failed = assert.rejects(client.acquire("a", { timeoutMs: 300 }), { code: status.DEADLINE_EXCEEDED });
  await until(() => acquire.requests.length === WINDOW_MIN);
  const asked = nodeStatus.requests.length;
  advance(200);
  await until(() => nodeStatus.requests.length > asked);
  await settle(() => WINDOW_MIN);
  advance(100);
  await failed;
  assert.equal(acquire.requests.length, WINDOW_MIN);
});

test("a retry that has waited for the window uses the node that others have found", BOUNDED, async (t) => {
  const { client, nodes, window, inspect, advance, collapse } = await virtualCluster(t, 3);
  const other = delayed({});
  inspect.next.push(other.handler);
  const first = client.inspect("other");
  await until(() => inspect.nodes.length === 1);
  inspect.next.push(() => {
    collapse();
    for (let n = 0; n < WINDOW_MIN; n++) window.tryEnter("immediate");
    return failure(status.UNAVAILABLE)();
  });
  const retried = client.inspect("a");
  await until(() => window.hasQueue);
  other.respond();
  await first;
  advance(1000);
  await retried;
  assert.deepEqual(
    inspect.nodes.map((node) => nodes.indexOf(node)),
    [0, 0, 0],
  );
});

test("a scheduled job passes a batch", BOUNDED, async (t) => {
  const { client, acquire, enqueue, serve, holdTogether } = await virtualCluster(t);
  enqueue(acquire);
  const batch = holdTogether(3 * NEAR_LIMIT);
  await serve(Promise.all([batch, client.hold("job", { atLeastMs: TTL_MS }, () => {})]), Infinity, 100);
  assert.equal(resourcesOf(acquire).indexOf("job"), NEAR_LIMIT);
});

for (const [atLeastMs, rounds] of [[100, 2] as const, [2000, 3] as const]) {
  test(`a scheduled job is not sent after its timeout and its minimum of ${atLeastMs} ms`, BOUNDED, async (t) => {
    const { client, acquire, enqueue, serve } = await virtualCluster(t);
    enqueue(acquire);
    collectWarnings(t);
    const errors: CallFailedError[] = [];
    const jobs = Array.from({ length: 4 * NEAR_LIMIT }, (_, n) =>
      client
        .acquire(`job/${n}`, { ...LONG, atLeastMs, keepAfterFailure: true, timeoutMs: 1500 })
        .catch((error: CallFailedError) => errors.push(error)),
    );
    await serve(Promise.all(jobs), Infinity, 800);
    assert.deepEqual([acquire.requests.length, errors.length], [rounds * NEAR_LIMIT, (4 - rounds) * NEAR_LIMIT]);
    for (const { message, isTemporary, canHaveHadEffect } of errors)
      assert.deepEqual(
        [message.endsWith("start fewer holds at once"), isTemporary, canHaveHadEffect],
        [true, true, false],
      );
  });
}

test("a minimum does not limit the requests after a group's first grant", BOUNDED, async (t) => {
  const { client, acquire, enqueue, serve, collapse } = await virtualCluster(t);
  enqueue(acquire);
  const options = { ...LONG, atLeastMs: 100, timeoutMs: 1000 };
  const names = Array.from({ length: NEAR_LIMIT }, (_, n) => `job/${n}`);
  collapse();
  const group = client.holdAll(names, options, () => {});
  await serve(group, Infinity, 800);
  assert.equal(acquire.requests.length, NEAR_LIMIT);
});

test("an election with a minimum is no scheduled job, and waits behind a batch", BOUNDED, async (t) => {
  const { client, acquire, enqueue, serve, collapse, holdTogether } = await virtualCluster(t);
  enqueue(acquire);
  collapse();
  const batch = holdTogether(20);
  const leader = client.elect("leader", { ...LONG, atLeastMs: 100 }, () => {});
  await serve(Promise.all([batch, leader]), Infinity, 100);
  assert.equal(acquire.requests.at(-1)!.resource, "leader");
});

test("a first batch succeeds although starting it takes longer than the timeout", BOUNDED, async (t) => {
  const { client, acquire } = await fakeCluster(t);
  const step = stopped(t, clock.monotonic);
  const holds = Array.from({ length: 3 * NEAR_LIMIT }, (_, n) => client.hold(`job/${n}`, LONG, () => {}));
  step(120_000);
  await Promise.all(holds);
  assert.equal(acquire.requests.length, 3 * NEAR_LIMIT);
});

test("the first calls of a later batch are retried if its start outlasts their timeout", BOUNDED, async (t) => {
  const { client, inspect } = await fakeCluster(t);
  await client.inspect("a");
  const step = stopped(t, clock.monotonic);
  inspect.next.push(failure(status.DEADLINE_EXCEEDED));
  const calls = Array.from({ length: 3 * NEAR_LIMIT }, () => client.inspect("a"));
  // All calls begin before any timer can run.
  for (let n = 0; n < 20; n++) await Promise.resolve();
  step(120_000);
  await Promise.all(calls);
  assert.ok(inspect.requests.length > 1 + 3 * NEAR_LIMIT);
});

test("only the calls that the window admits wait for the first contact", BOUNDED, async (t) => {
  const { client, nodeStatus } = await fakeCluster(t);
  const pauses = t.mock.method(Retries.prototype, "pause");
  nodeStatus.next.push(failure(status.UNAVAILABLE));
  await Promise.all(Array.from({ length: 10 * NEAR_LIMIT }, () => client.inspect("a")));
  assert.equal(pauses.mock.callCount(), NEAR_LIMIT);
});

test("callers of a semaphore ask for small pages, and try different slots while calls are queued", async (t) => {
  const { client, acquire, list, collapse } = await virtualCluster(t);
  collapse();
  await Promise.all(Array.from({ length: 50 }, () => client.holdSlot("s", 64, WAIT, () => {})));
  assert.ok(new Set(resourcesOf(acquire)).size > 2);
  assert.equal(list.requests[0]?.pageSize, 100);
});

test("the Status after a timeout does not keep the process alive", BOUNDED, async (t) => {
  const { node, inspect, nodeStatus } = await fakeCluster(t);
  inspect.next.push(failure(status.DEADLINE_EXCEEDED));
  nodeStatus.usually = () => (inspect.requests.length > 0 ? noResponse() : {});
  const output = await runScript(`
    require("../src/progress").SLOW_TIMEOUT_MS_MAX = ${TTL_MS};
    const { Client } = require("../src");
    const client = new Client({ endpoints: "${node.address}", followMembers: false, timeoutMs: 60000 });
    client.inspect("a").then(() => console.log("done"));`);
  assert.equal(output, "done");
});
