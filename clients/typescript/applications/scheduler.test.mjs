import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { build } from "esbuild";

import { here, startNode } from "./support.mjs";

const PERIOD_MS = 5000;

test(
  "two schedulers whose clocks differ run the example's job once in each period",
  { timeout: 120_000 },
  async (t) => {
    const env = await startNode(t);
    const outfile = here("build/scheduled-job.cjs");
    await build({
      entryPoints: [join(process.env.PACKAGE_SOURCE, "examples/scheduled-job.ts")],
      format: "cjs",
      outfile,
    });
    const periods = new Map();
    for (const SKEW_MS of ["0", "1000"]) {
      const args = ["--require", here("programs/skewed-clock.cjs"), outfile];
      const scheduler = spawn(process.execPath, args, {
        env: { ...env, SKEW_MS },
        stdio: ["ignore", "pipe", "inherit"],
      });
      const exited = once(scheduler, "exit");
      t.after(() => (scheduler.kill(), exited));
      createInterface({ input: scheduler.stdout }).on("line", (line) => {
        const [outcome, , time] = line.split(" ");
        const period = Math.floor(Date.parse(time) / PERIOD_MS);
        periods.set(period, [...(periods.get(period) ?? []), outcome]);
      });
    }
    // One scheduler may start a period before the other.
    const complete = () => [...periods.values()].filter((outcomes) => outcomes.length > 1);
    while (complete().length < 3) await setTimeout(100, undefined, { signal: t.signal });
    for (const outcomes of complete()) assert.deepEqual(outcomes.sort(), ["ran", "skipped"]);
  },
);
