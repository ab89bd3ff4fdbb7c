// Semaphores and shared locks.

import assert from "node:assert/strict";
import { test } from "node:test";

import { lists, open, openLock, resources, screenshot, shows, showsCallers } from "./pages.mjs";
import { acquire, fillSemaphore, startCluster } from "./scenes.mjs";

test("a shared lock shows who works and who waits", async (t) => {
  const cluster = await startCluster(t);
  const token = await acquire(cluster, "catalog/shared/7", "uploader");
  await acquire(cluster, "catalog/exclusive", "collector");
  const page = await open(t, (await cluster.ui()).url);
  await shows(page, "#locks tr", /catalog\/exclusive\s*waiting collector/);
  assert.equal(await page.locator("#locks td .tag").count(), 1);

  await openLock(page, "catalog");
  await shows(page, "#lock .parts", /workingshared\/7uploader.*waitingexclusivecollector/);
  assert.doesNotMatch(await page.innerText("#lock"), /free/);
  await screenshot(page, "shared");
  await openLock(page, "catalog/exclusive");
  await shows(page, "#lock .facts", "Waitingcollector");

  // This list lacks the shared side.
  await page.fill("#search", "catalog/e");
  await lists(page, ["catalog/exclusive"]);
  await shows(page, "#locks tr", "waiting collector");
  await cluster.run("revoke", "--now", "catalog/shared/7", token);
  await shows(page, "#lock .facts", "Holdercollector");
  await page.locator("#locks td .tag").waitFor({ state: "detached" });
});

test("a semaphore shows its holders, and its waiters in their order", async (t) => {
  const cluster = await startCluster(t);
  await fillSemaphore(cluster, "encoders", ["ann", "ben"], ["zoe", "cem", "eva"]);
  const page = await open(t, (await cluster.ui()).url);
  await lists(page, ["encoders/slots/queue", "encoders/slots/0", "encoders/slots/1"]);
  await shows(page, "#locks tr", /slots\/queue\s*waiting zoe/);
  assert.equal(await page.locator("#locks td .tag", { hasText: "waiting" }).count(), 1);
  assert.doesNotMatch(await page.innerText("#locks-note"), /held/);

  const working = ["working slots/0 ann", "working slots/1 ben"];
  const all = [...working, "waiting slots/queue zoe", "queued slots/queue cem", "queued slots/queue eva"];
  await resources(page).last().click();
  await showsCallers(page, all);
  assert.doesNotMatch(await page.innerText("#lock"), /empty/);
  await resources(page).first().click();
  await shows(page, ".facts", /^Waitingzoe/);
  await shows(page, ".history .kind", "waits");
  assert.equal(await page.locator("#lock .name", { hasText: "cem" }).count(), 1);
  await screenshot(page, "semaphore-part");

  await page.locator("#lock h3").getByRole("link", { name: "encoders" }).click();
  await shows(page, "#lock-title", /^encoders$/);
  await shows(page, "#lock h3", "2 holders, 3 waiters");
  await showsCallers(page, all);
  assert.doesNotMatch(await page.innerText("#lock"), /free/);
  await screenshot(page, "semaphore");

  // A waiter takes its slot before it leaves the queue.
  await acquire(cluster, "encoders/slots/2", "zoe");
  await showsCallers(page, [...working, "working slots/2 zoe", ...all.slice(3)]);
});

test("a semaphore shows a pending revocation with its reason, and a finished job", async (t) => {
  const cluster = await startCluster(t);
  await cluster.run("hold", "encoders", "--slots", "2", "--holder", "ann", "--at-least", "20h", "--", "true");
  const token = await acquire(cluster, "encoders/slots/1", "ben", "1h");
  cluster.background("revoke", "encoders/slots/1", token, "--reason", "<b>it hangs</b>");
  const page = await open(t, `${(await cluster.ui()).url}&lock=encoders`);
  await shows(page, "#lock", /revocation is pending.*Reason: <b>it hangs<\/b>/);
  await showsCallers(page, ["finished slots/0 ann", "working slots/1 ben"]);
  await screenshot(page, "semaphore-revoking");

  await page.getByRole("link", { name: "slots/1", exact: true }).click();
  await shows(page, ".history .kind", "revoking");
  assert.equal((await page.innerText("#lock")).match(/it hangs/g)?.length, 1);
});
