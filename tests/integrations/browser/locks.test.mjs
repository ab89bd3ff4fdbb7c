// The list of locks, one lock, and the events.

import assert from "node:assert/strict";
import { test } from "node:test";

import { lists, nextPage, open, resources, screenshot, shows } from "./pages.mjs";
import { eventually, kill } from "./processes.mjs";
import { acquire, acquireMany, enqueue, startCluster } from "./scenes.mjs";

test("the oldest locks come first on request, also in a search and after a reload", async (t) => {
  const cluster = await startCluster(t);
  for (const resource of ["leader", "jobs/b", "jobs/a"]) await acquire(cluster, resource, "worker");
  const page = await open(t, (await cluster.ui()).url);
  await lists(page, ["jobs/a", "jobs/b", "leader"]);
  await page.getByRole("button", { name: "Oldest first", pressed: false }).click();
  await lists(page, ["leader", "jobs/b", "jobs/a"]);
  await page.fill("#search", "jobs/");
  await lists(page, ["jobs/b", "jobs/a"]);
  await page.reload();
  await lists(page, ["jobs/b", "jobs/a"]);
  await screenshot(page, "oldest");
  await page.getByRole("button", { name: "Oldest first", pressed: true }).click();
  await lists(page, ["jobs/a", "jobs/b"]);
});

test("a lock says that its revocation is pending, or that only a minimum hold remains", async (t) => {
  const cluster = await startCluster(t, "hold = ['billing/']");
  const reason = "<b>it hangs</b>";
  const token = await acquire(cluster, "invoices", "worker-1", "1h");
  await cluster.run("hold", "report", "--at-least", "20h", "--", "true");
  cluster.background("revoke", "invoices", token, "--reason", reason);
  const page = await open(t, (await cluster.ui()).url);
  await shows(page, "#locks tr", /invoices.*revoking/);
  await shows(page, "#locks tr", /report.*finished/);
  await shows(page, ".events tr", /revoking.*invoices/);

  await resources(page).last().click();
  await shows(page, ".facts", "Only a minimum hold remains");
  await shows(page, ".history .kind", "finished");
  await resources(page).first().click();
  await shows(page, ".facts", `Revoked by ops. Reason: ${reason}`);
  await shows(page, ".history .kind", "revoking");
  assert.equal((await page.innerText("#lock")).match(/it hangs/g)?.length, 1);
  await screenshot(page, "revoking");

  await cluster.run("revoke", "--now", "invoices", token);
  await shows(page, ".history .kind", "revoked");
  await shows(page, ".history .remark", `Revoked by ops. Reason: ${reason}`);
});

test("a busy cluster shows the longest queues first, and who held a lock", async (t) => {
  const cluster = await startCluster(t);
  const report = "reports/nightly";
  for (let shard = 0; shard < 12; shard++) {
    await acquire(cluster, `search/index/shard-${`${shard}`.padStart(2, "0")}`, `indexer-${shard % 4}:4410`, "10m");
  }
  await acquire(cluster, "billing/invoices/close-month", "billing-2:918", "1h");
  await acquire(cluster, "leader/scheduler", "scheduler-0:77", "12m");
  await acquire(cluster, "db/orders/migration", "deploy-7:2210", "15m");

  await acquire(cluster, report, "batch-1:3021", "1s");
  await cluster.run("wait", report);
  const stuck = await acquire(cluster, report, "batch-4:1187");
  await enqueue(cluster, "leader/scheduler", ["scheduler-1:81", "scheduler-2:79"]);
  await cluster.run("revoke", "--now", report, stuck, "--reason", "stuck on a full disk");
  const done = await acquire(cluster, report, "batch-1:3355");
  await enqueue(cluster, "db/orders/migration", ["deploy-8:2304"]);
  await cluster.run("release", report, "--holder", "batch-1:3355", done);
  const token = await acquire(cluster, report, "batch-2:5120");
  const waiters = ["batch-3:774", "batch-4:1302", "batch-1:3410"];
  await enqueue(cluster, report, waiters);

  const page = await open(t, (await cluster.ui()).url);
  await shows(page, "#locks-note", "16 leases, 3 with a queue");
  const names = await resources(page).allTextContents();
  assert.equal(names.length, 16);
  assert.deepEqual(names.slice(0, 3), [report, "leader/scheduler", "db/orders/migration"]);

  await resources(page).first().click();
  await shows(page, ".facts", token);
  await shows(page, ".history", "stuck on a full disk");
  assert.deepEqual(await page.locator(".queue .name").allTextContents(), waiters);
  assert.deepEqual(await page.locator(".history .kind").allTextContents(), ["holds", "released", "revoked", "expired"]);
  assert.equal(await page.locator(".timeline rect").count(), 4);
  await shows(page, ".events tr", /queued.*batch-1:3410/);
  await shows(page, ".summary", "Healthy");
  await page.mouse.move(0, 0);
  await screenshot(page, "busy");

  await cluster.run("release", report, "--holder", "batch-2:5120", token);
  await shows(page, ".facts", "batch-3:774");
  await shows(page, ".events tr", /granted.*batch-3:774/);
  await page.fill("#search", "search/index/shard-1");
  await lists(page, ["search/index/shard-10", "search/index/shard-11"]);
});

test("many locks have pages, and many events are sampled", async (t) => {
  const cluster = await startCluster(t);
  const page = await open(t, (await cluster.ui()).url);
  await shows(page, "#events", "No recent events");
  const load = cluster.background("bench", "acquire", "--resources", "160", "--ttl", "1h", "--duration", "10m");
  await shows(page, "#events-note", "sampled");
  await shows(page, ".gap", "Skipped");
  await shows(page, "#locks-note", "160 leases");
  await screenshot(page, "sampled");
  await kill(load);
  const first = await resources(page).allTextContents();
  await page.click("#next");
  await eventually("the second page", async () => (await resources(page).count()) === 60);
  assert.equal(new Set([...first, ...(await resources(page).allTextContents())]).size, 160);
  await page.click("#previous");
  await lists(page, first);
});

test("a lock with a queue is on one page only", async (t) => {
  const cluster = await startCluster(t);
  await acquireMany(cluster, 130);
  await acquire(cluster, "zebra", "worker");
  await enqueue(cluster, "zebra", ["waiter"]);
  const page = await open(t, (await cluster.ui()).url);
  await shows(page, "#locks-note", "131 leases, 1 with a queue");
  assert.equal(await resources(page).first().textContent(), "zebra");
  assert.equal((await nextPage(page)).length, 30);
});
