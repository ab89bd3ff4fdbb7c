// The health of the cluster, and the age of what the page shows.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { lists, open, refreshes, screenshot, shows } from "./pages.mjs";
import { NODES, eventually, kill } from "./processes.mjs";
import { acquire, startCluster } from "./scenes.mjs";

test("an empty cluster is healthy and holds nothing", async (t) => {
  const cluster = await startCluster(t);
  const page = await open(t, (await cluster.ui()).url);
  await shows(page, ".summary", /Healthy.*Survives 1 more failure\./);
  await shows(page, "#locks", "Nothing is held");
  await shows(page, "#events", "No recent events");
  const roles = await page.locator(".members td:nth-child(2)").allTextContents();
  assert.deepEqual(roles.sort(), ["follower", "follower", "leader"]);
  assert.equal(await page.isVisible("#callers"), false);
  await screenshot(page, "empty");
});

test("a cluster that grants nothing, or has a fault, is not healthy", async (t) => {
  const cluster = await startCluster(t);
  const page = await open(t, (await cluster.ui()).url);
  let field = "refuses_grants";
  await page.route("**/api/cluster*", async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, body: (await response.text()).replace(`"${field}":false`, `"${field}":true`) });
  });
  await shows(page, ".summary", "No new grants");
  field = "has_faults";
  await shows(page, ".summary", "A node needs an operator");
  await page.unrouteAll({ behavior: "wait" });
});

test("the page follows a failover, marks its data as old without a quorum, and recovers", async (t) => {
  const cluster = await startCluster(t);
  await acquire(cluster, "before", "worker-1");
  const { url, child } = await cluster.ui();
  const page = await open(t, url);
  await lists(page, ["before"]);

  const leader = await cluster.leader();
  await cluster.killNode(leader);
  await acquire(cluster, "during", "worker-2");
  await lists(page, ["before", "during"]);
  await shows(page, ".events tr", /granted.*during/);
  await shows(page, ".summary", /Degraded.*The next failure stops the cluster/);
  await shows(page, `.members tr[data-key="${leader}"]`, "unreachable");
  await shows(page, ".members .tag", "leader");
  await shows(page, "#freshness", /^Live/);
  await screenshot(page, "failover");

  const [second = 0, third = 0] = NODES.filter((node) => node !== leader);
  await cluster.killNode(second);
  await shows(page, "#banner", "no quorum");
  await shows(page, "#locks.stale .note", /\ds old/);
  await shows(page, "#events.stale .note", /\ds old/);
  await lists(page, ["before", "during"]);
  assert.match(await page.title(), /^No quorum/);
  await screenshot(page, "no-quorum");

  await cluster.killNode(third);
  await shows(page, "#banner", "The cluster does not answer");
  await shows(page, "#cluster.stale", "Unknown");
  await screenshot(page, "no-answer");

  for (const node of NODES) cluster.startNode(node);
  await acquire(cluster, "recovered", "worker-3");
  await lists(page, ["before", "during", "recovered"]);
  await shows(page, ".events tr", /granted.*recovered/);
  await shows(page, ".summary", "Healthy");
  await eventually("nothing is marked", async () => (await page.locator(".stale, #banner p").count()) === 0);

  await kill(child);
  await shows(page, "#banner", "fencepost ui does not answer");
  await shows(page, "#locks.stale", "recovered");
});

test("a paused page shows the age of its data", async (t) => {
  const cluster = await startCluster(t);
  await acquire(cluster, "job", "worker");
  const page = await open(t, `${(await cluster.ui()).url}&lock=job`);
  await shows(page, ".summary", "Healthy");
  await shows(page, ".events", "granted");
  await shows(page, ".history", "holds");
  await page.click("#pause");
  for (const panel of ["#cluster", "#locks", "#lock", "#events"])
    await shows(page, `${panel}.stale .tag`, /\b\d+s old/);
  const age = await page.innerText("#locks-note .tag");
  await eventually("the age grows", async () => (await page.innerText("#locks-note .tag")) !== age);
  assert.equal(await page.locator(".summary .good, #freshness .good, #banner p").count(), 0);
  assert.match(await page.title(), /^Paused/);
  await screenshot(page, "paused");

  await page.click("#pause");
  await shows(page, ".summary", "Healthy");
  await eventually("nothing is marked", async () => (await page.locator(".stale").count()) === 0);
});

test("a wrong clock changes no duration, and a hidden page sends no requests", async (t) => {
  const cluster = await startCluster(t);
  await acquire(cluster, "job", "worker", "30m");
  const page = await open(t, (await cluster.ui()).url);
  await page.clock.setFixedTime(new Date("2001-01-01"));
  await page.reload();
  await refreshes(page);
  assert.match(await page.innerText(".locks .time-left"), /^(28|29|30)m/);
  assert.match(await page.innerText(".locks td:nth-child(4)"), /^(1m )?\d+s|^1m$/);

  // Headless pages are always visible.
  /** @type {(value: boolean) => void} */
  const setHidden = (value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  };
  await page.evaluate(setHidden, true);
  await acquire(cluster, "later", "worker");
  let requests = 0;
  page.on("request", () => requests++);
  await sleep(3000);
  assert.equal(requests, 0);
  await page.evaluate(setHidden, false);
  await lists(page, ["job", "later"]);
});
