// The driver command `cycle`, for any kind of lock.

import { createInterface } from "node:readline";

interface Cycle {
  id: string;
  prefix: string;
  holders: number;
  duration_ms: number;
  wait_ms: number;
}

/** The address of the leader. */
export const server = process.env.LOCK_SERVER ?? "";

/** Runs commands until the input ends. `lockOnce` acquires and releases a resource; its failure ends the process. */
export async function serve(lockOnce: (resource: string, waitMs: number) => Promise<void>): Promise<void> {
  console.log(JSON.stringify({ event: "ready" }));
  for await (const line of createInterface({ input: process.stdin })) {
    const cycle = JSON.parse(line) as Cycle;
    const started = performance.now();
    let count = 0;
    const loop = async (resource: string) => {
      while (performance.now() - started < cycle.duration_ms) {
        await lockOnce(resource, cycle.wait_ms);
        count++;
      }
    };
    await Promise.all(Array.from({ length: cycle.holders }, (_, n) => loop(`${cycle.prefix}${n}`)));
    const elapsed = Math.round(performance.now() - started);
    console.log(JSON.stringify({ event: "cycled", id: cycle.id, count, elapsed_ms: elapsed }));
  }
  process.exit(0);
}
