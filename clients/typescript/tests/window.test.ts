// The rules of the congestion window, without any calls.

import assert from "node:assert/strict";
import { test } from "node:test";

import { monotonic } from "../src/clock.js";
import type { Lane } from "../src/transport.js";
import { ATTEMPTS_MAX, CongestionWindow, WINDOW_MIN, type Permit } from "../src/window.js";
import { runScript, stopped } from "./support.js";

const HOUR_MS = 3_600_000;

/** Takes all permits that a lane has room for. */
function fill(window: CongestionWindow, lane: Lane = "new"): Permit[] {
  const permits = [];
  for (let permit; (permit = window.tryEnter(lane));) permits.push(permit);
  return permits;
}

function collapsedWindow(): CongestionWindow {
  const window = new CongestionWindow();
  window.leave(window.tryEnter("new")!, "timeout");
  return window;
}

test("a new window needs no slow start, and cleanup has its own room", () => {
  const window = new CongestionWindow();
  assert.deepEqual([fill(window).length, fill(window, "cleanup").length], [ATTEMPTS_MAX, ATTEMPTS_MAX]);
});

test("after a collapse, the permits in use no longer count, and the window doubles in each round", (t) => {
  stopped(t, monotonic);
  const window = new CongestionWindow();
  window.leave(fill(window)[0]!, "timeout");
  const round = () => fill(window).map((permit) => window.leave(permit, "prompt")).length;
  assert.deepEqual([round(), round(), round()], [4, 8, 16]);
});

test("a collapse ends after 10 s without a queue", (t) => {
  const step = stopped(t, monotonic);
  const window = collapsedWindow();
  step(9999);
  assert.equal(fill(window).length, WINDOW_MIN);
  step(1);
  assert.equal(fill(window).length, ATTEMPTS_MAX - WINDOW_MIN);
});

test("cleanup goes first, and then work that has begun", async (t) => {
  stopped(t, monotonic);
  const window = collapsedWindow();
  const permits = [...fill(window), ...fill(window, "cleanup")];
  const order: Lane[] = [];
  const entries = (["new", "begun", "cleanup", "immediate"] as const).map(async (lane) => {
    const permit = await window.enter(lane, HOUR_MS);
    order.push(lane);
    window.leave(permit!, "none");
  });
  await entries[3];
  for (const permit of permits.reverse()) window.leave(permit, "none");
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
