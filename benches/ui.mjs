// Measures `fencepost ui` with three nodes that hold many leases: the time until Chromium shows the first page, and the
// throughput of the cluster with and without a page, in turns.
//
//     FENCEPOST_BINARY=target/release/fencepost .ci/ui bench [--leases 100000] [--rounds 8] [--seconds 5]
//
// `--observers 2` compares only the first two observers, which leaves time for more rounds.

/** @import { Browser } from "../tests/browser/node_modules/playwright-core/index.js" */

import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { launch } from "../tests/browser/chromium.mjs";
import { Cluster, eventually, kill } from "../tests/browser/processes.mjs";

const { values: options } = parseArgs({
  options: {
    leases: { type: "string", default: "100000" },
    rounds: { type: "string", default: "8" },
    seconds: { type: "string", default: "5" },
    observers: { type: "string", default: "4" },
  },
});

const FIRST_PAGES = 5;
const IDLE_SECONDS = 15;

/** The requests of a page with one open lock, and their intervals in milliseconds, as in page/main.js. */
const REQUESTS = {
  cluster: 2000,
  caller: 10_000,
  locks: 1000,
  events: 1000,
  "lock?resource=quiet": 1000,
  "history?resource=quiet": 3000,
};

/**
 * @param {number[]} values
 * @param {number} digits
 * @returns {string} the median and the range
 */
function summarize(values, digits) {
  const sorted = values.toSorted((a, b) => a - b);
  /** @type {(index: number) => number} */
  const at = (index) => sorted.at(index) ?? NaN;
  const median = (at((sorted.length - 1) >> 1) + at(sorted.length >> 1)) / 2;
  return `${median.toFixed(digits)} (${at(0).toFixed(digits)} to ${at(-1).toFixed(digits)})`;
}

/** @param {Cluster} cluster */
async function holdLeases(cluster) {
  const size = ["--resources", options.leases, "--concurrency", "250"];
  const load = cluster.background("bench", "acquire", ...size, "--prefix", "held", "--ttl", "24h", "--duration", "1h");
  for (let held = 0; held < Number(options.leases);) {
    held = await eventually("more leases are held", async () => {
      await sleep(1000);
      const status = /** @type {{ live_leases: number }} */ (await cluster.json("status"));
      return status.live_leases > held && status.live_leases;
    });
  }
  await kill(load);
  await cluster.run("acquire", "quiet", "--ttl", "24h");
}

/**
 * Returns the milliseconds from the navigation to the frame with the members and the locks, and those of the request
 * for the locks. Nothing is cached.
 * @param {Cluster} cluster
 * @param {Browser} browser
 * @returns {Promise<{ page: number, list: number }>}
 */
async function firstPage(cluster, browser) {
  const { url, child } = await cluster.ui();
  const page = await browser.newPage();
  await page.goto(url, { waitUntil: "commit" });
  const shown = await page.waitForFunction(
    () => document.querySelector(".members td") && document.querySelector(".locks td") && performance.now(),
  );
  const elapsed = Number(await shown.jsonValue());
  const list = await page.evaluate(
    () => performance.getEntriesByType("resource").find(({ name }) => name.includes("api/locks"))?.duration ?? NaN,
  );
  await page.close();
  await kill(child);
  return { page: elapsed, list };
}

/**
 * Each of these starts to observe the cluster, and returns the function that stops it.
 * @type {Record<string, (cluster: Cluster, browser: Browser) => Promise<() => Promise<void>>>}
 */
const OBSERVERS = {
  nothing: () => Promise.resolve(() => Promise.resolve()),
  // What the cluster pays if the browser has a processor of its own.
  "the requests of a page": async (cluster) => {
    const { url, child } = await cluster.ui();
    const headers = { authorization: `Bearer ${url.split("=")[1]}` };
    let isOpen = true;
    const polls = Object.entries(REQUESTS).map(async ([path, interval]) => {
      while (isOpen) {
        const response = await fetch(new URL(`api/${path}`, url), { headers });
        if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
        await response.arrayBuffer();
        for (let waited = 0; isOpen && waited < interval; waited += 500) await sleep(500);
      }
    });
    return async () => {
      isOpen = false;
      await Promise.all(polls);
      await kill(child);
    };
  },
  "a page, with Chromium on the nodes' processors": async (cluster, browser) => {
    const { url, child } = await cluster.ui();
    const page = await browser.newPage();
    await page.goto(`${url}&lock=quiet`);
    await page.waitForSelector(".history");
    return async () => {
      await page.close();
      await kill(child);
    };
  },
  "fencepost watch": (cluster) => {
    const child = cluster.background("watch");
    return Promise.resolve(() => kill(child));
  },
};

/**
 * @param {Cluster} cluster
 * @returns {Promise<{ rate: number, cpu: number }>} locks per second, and the nodes' microseconds for each
 */
async function throughput(cluster) {
  const load = ["--concurrency", "64", "--duration", `${options.seconds}s`, "--metrics", cluster.addresses(7300)];
  const { per_second, spent } =
    /** @type {{ per_second: number, spent: { node_cpu_seconds: number[], operations: number } }} */ (
      await cluster.json("bench", "acquire-release", ...load)
    );
  const seconds = spent.node_cpu_seconds.reduce((sum, node) => sum + node, 0);
  return { rate: per_second, cpu: (1e6 * seconds) / spent.operations };
}

/**
 * Returns the CPU time of all nodes without a load, in percent of one core. It varies much less than the throughput.
 * @param {Cluster} cluster
 */
async function idleCpu(cluster) {
  const read = async () => {
    let sum = 0;
    for (const address of cluster.addresses(7300).split(",")) {
      const metrics = await (await fetch(`http://${address}/metrics`)).text();
      sum += Number(/^fencepost_process_cpu_seconds_total (\S+)$/m.exec(metrics)?.[1]);
    }
    return sum;
  };
  await sleep(2000);
  const before = await read();
  await sleep(1000 * IDLE_SECONDS);
  return (100 * ((await read()) - before)) / IDLE_SECONDS;
}

const cluster = new Cluster();
const browser = await launch();
try {
  await cluster.start();
  await holdLeases(cluster);
  const times = [];
  for (let count = 0; count < FIRST_PAGES; count++) times.push(await firstPage(cluster, browser));
  const [pages, lists] = [times.map(({ page }) => page), times.map(({ list }) => list)];
  console.log(`Medians and ranges.\n\nFirst page with ${options.leases} leases, ms: ${summarize(pages, 0)}`);
  console.log(`  of which the request for the locks: ${summarize(lists, 0)}`);

  const observers = Object.entries(OBSERVERS).slice(0, Number(options.observers));
  console.log("\nCPU time of the idle nodes, % of a core:");
  for (const [name, start] of observers) {
    const stop = await start(cluster, browser);
    console.log(`  with ${name}: ${(await idleCpu(cluster)).toFixed(1)}`);
    await stop();
  }

  const runs = observers.map(([name, start]) => {
    return { name, start, results: /** @type {{ rate: number, cpu: number }[]} */ ([]) };
  });
  for (let round = 0; round < Number(options.rounds); round++) {
    // Each round begins with another observer.
    const first = round % runs.length;
    for (const { start, results } of [...runs.slice(first), ...runs.slice(0, first)]) {
      const stop = await start(cluster, browser);
      results.push(await throughput(cluster));
      await stop();
    }
  }
  for (const { name, results } of runs) {
    const rates = results.map(({ rate }) => rate);
    const changes = rates.map((rate, round) => 100 * (rate / (runs[0]?.results[round]?.rate ?? NaN) - 1));
    const cpu = results.map(({ cpu }) => cpu);
    console.log(`\nWith ${name}:\n  locks per second:      ${summarize(rates, 0)}`);
    console.log(`  change in a round, %:  ${summarize(changes, 1)}\n  node CPU per lock, µs: ${summarize(cpu, 0)}`);
  }
} finally {
  await browser.close();
  await cluster.stop();
}
