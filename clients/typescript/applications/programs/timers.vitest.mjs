import { test, vi } from "vitest";

import useLocks from "./fake-timers.cjs";

test("fake timers", async () => {
  if (process.env.ORDER === "before") vi.useFakeTimers();
  const [{ Client }, { MemoryCluster }] = [await import("fencepost"), await import("fencepost/testing")];
  if (process.env.ORDER === "after") vi.useFakeTimers();
  await useLocks({ Client, MemoryCluster, advance: vi.advanceTimersByTime }).finally(vi.useRealTimers);
});
