// The rules of the congestion window, without any calls.

import assert from "node:assert/strict";
import { test } from "node:test";

import { status } from "@grpc/grpc-js";

import { monotonic, sleep } from "../src/clock.js";
import { StatusError } from "../src/status.js";
import type { Lane } from "../src/transport.js";
import { CongestionWindow, FAR_LIMIT, NEAR_LIMIT, WINDOW_MIN, type Permit } from "../src/window.js";
import { runScript, stopped, until } from "./support.js";

const HOUR_MS = 3_600_000;
const TIMEOUT = new StatusError("no response", status.DEADLINE_EXCEEDED);

/** Takes all permits that a lane has room for. */
function fill(window: CongestionWindow, lane: Lane = "new"): Permit[] {
  const permits = [];
  for (let permit; (permit = window.tryEnter(lane));) permits.push(permit);
  return permits;
}

function collapsedWindow(): CongestionWindow {
  const window = new CongestionWindow();
  window.tryEnter("new")!.fail(1000, TIMEOUT);
  return window;
}

test("a new window needs no slow start, and cleanup has its own room", () => {
  const window = new CongestionWindow();
  assert.deepEqual([fill(window).length, fill(window, "cleanup").length], [NEAR_LIMIT, NEAR_LIMIT]);
});

test("the limit grows with the fastest completion that was not congested", () => {
  const limitAfter = (tookMs: number, isCongested = false) => {
    const window = new CongestionWindow();
    window.tryEnter("new")!.complete(tookMs, isCongested);
    return fill(window).length;
  };
  const limits = [limitAfter(19), limitAfter(40), limitAfter(500), limitAfter(400, true)];
  assert.deepEqual(limits, [NEAR_LIMIT, 4 * NEAR_LIMIT, FAR_LIMIT, NEAR_LIMIT]);
});

test("after a collapse, the permits in use no longer count, and the window doubles in each round", async (t) => {
  stopped(t, monotonic);
  const window = new CongestionWindow();
  fill(window)[0]!.fail(1000, TIMEOUT);
  const admitted: Permit[] = [];
  for (let n = 0; n < 60; n++) void window.enter("new", HOUR_MS, { isBackground: true }).then((p) => admitted.push(p!));
  for (const size of [4, 8, 16]) {
    await new Promise(setImmediate);
    assert.equal(admitted.length, size);
    for (const permit of admitted.splice(0)) permit.complete(1, false);
  }
});

for (const isInOutage of [false, true]) {
  const outcome = isInOutage ? "postpones no timeout in an outage" : "does not count for its queued calls";
  test(`the time in which a batch is started ${outcome}`, async (t) => {
    const step = stopped(t, monotonic);
    const window = isInOutage ? collapsedWindow() : new CongestionWindow();
    const [permit] = fill(window);
    let postponedMs: number | undefined;
    const entered = window.enter("new", 5, { onPostponed: (ms) => (postponedMs = ms) });
    step(500);
    await sleep(20);
    permit!.free();
    assert.equal((await entered) === undefined, isInOutage);
    assert.equal(Math.round(postponedMs!), isInOutage ? 0 : 500);
  });
}

test("one stall does not slow a distant client's next burst", () => {
  const window = collapsedWindow();
  window.tryEnter("begun")!.complete(200, false);
  assert.equal(fill(window).length, FAR_LIMIT);
});

test("prompt cleanup at a congested node grows the window only without new work", () => {
  const window = collapsedWindow();
  const work = window.tryEnter("new")!;
  window.tryEnter("cleanup")!.complete(1, true);
  const others = fill(window);
  assert.equal(others.length, WINDOW_MIN - 1);
  for (const permit of [work, ...others]) permit.free();
  window.tryEnter("cleanup")!.complete(1, true);
  assert.equal(fill(window).length, NEAR_LIMIT);
});

test("a quiet client forgets an outage after 10 s", (t) => {
  const step = stopped(t, monotonic);
  const window = collapsedWindow();
  step(9999);
  assert.deepEqual([fill(window).length, window.isInOutage], [WINDOW_MIN, true]);
  step(10_000);
  assert.deepEqual([fill(window).length, window.isInOutage], [NEAR_LIMIT - WINDOW_MIN, false]);
});

for (const error of [
  new StatusError("refused", status.UNAVAILABLE),
  new StatusError("overloaded", status.RESOURCE_EXHAUSTED, { reason: "OVERLOADED", retry_after_ms: "100" }),
]) {
  test(`an attempt that is ${error.message} shrinks the window, and keeps its room for a while`, async (t) => {
    stopped(t, monotonic);
    const window = new CongestionWindow();
    window.tryEnter("new")!.fail(1, error);
    assert.deepEqual([fill(window).length, window.isInOutage], [WINDOW_MIN - 1, error.message === "refused"]);
    await until(() => window.tryEnter("new"));
  });
}

test("cleanup goes first, and then work that has begun", async (t) => {
  stopped(t, monotonic);
  const window = collapsedWindow();
  const permits = [...fill(window), ...fill(window, "cleanup")];
  const order: Lane[] = [];
  const entries = (["new", "begun", "cleanup", "immediate"] as const).map(async (lane) => {
    const permit = await window.enter(lane, HOUR_MS);
    order.push(lane);
    permit!.free();
  });
  await entries[3];
  for (const permit of permits.reverse()) permit.free();
  await Promise.all(entries);
  assert.deepEqual(order, ["immediate", "cleanup", "begun", "new"]);
});

test("a queued call keeps the process alive until the persist timer admits it, but queued cleanup does not", async () => {
  const output = await runScript(`
    const window = new (require("../src/window").CongestionWindow)();
    for (const lane of ["new", "cleanup"]) while (window.tryEnter(lane));
    for (let n = 0; n < 1000; n++) window.enter("cleanup", ${HOUR_MS}, { isBackground: true });
    window.enter("new", ${HOUR_MS}).then(({ lane }) => console.log(lane));`);
  assert.equal(output, "new");
});
