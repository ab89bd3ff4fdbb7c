// The rights of the caller, and the secret of the page.

import assert from "node:assert/strict";
import { test } from "node:test";

import { lists, open, openLock, resources, screenshot, shows, showsCallers } from "./pages.mjs";
import { AS_APP, acquire, fillSemaphore, startCluster } from "./scenes.mjs";

test("a caller with one prefix sees that prefix", async (t) => {
  const cluster = await startCluster(t, "read = ['billing/']");
  await acquire(cluster, "billing/invoices", "worker-1");
  await acquire(cluster, "payroll/salaries", "worker-2");
  const page = await open(t, (await cluster.ui(...AS_APP)).url);
  await lists(page, ["billing/invoices"]);
  await shows(page, "#identity", "as app");
  await shows(page, "#events", "billing/invoices");
  await shows(page, ".summary", "Healthy");
  assert.doesNotMatch(await page.content(), /payroll/);
  await screenshot(page, "one-prefix");

  await page.fill("#search", "payroll/salaries");
  await page.keyboard.press("Enter");
  for (const panel of ["#locks", "#lock", "#events"]) await shows(page, panel, "You may not read this");
  assert.doesNotMatch(await page.content(), /worker-2/);
  await screenshot(page, "denied");
  await page.click("#scopes a");
  await lists(page, ["billing/invoices"]);
});

test("a name whose parts the caller may not read is never called free", async (t) => {
  const cluster = await startCluster(t, "read = ['encoders', 'catalog', 'idle']");
  await acquire(cluster, "encoders/slots/0", "hidden-worker");
  await acquire(cluster, "catalog/shared/7", "hidden-worker");
  const page = await open(t, (await cluster.ui(...AS_APP)).url);
  await shows(page, "#locks", "You may not read this");
  for (const name of ["encoders", "catalog"]) {
    await page.fill("#search", name);
    await page.keyboard.press("Enter");
    await shows(
      page,
      "#lock",
      `is in use as a semaphore or a shared lock. To see its holders, you need \`read = ["${name}/"]\``,
    );
    assert.doesNotMatch(await page.innerText("main"), /free|empty|Nothing is held|hidden-worker/);
  }
  await screenshot(page, "hidden-parts");
  await page.locator("#scopes a", { hasText: "idle" }).click();
  await shows(page, "#lock", "the lock is free");
});

test("a caller that may read only some parts learns which right it lacks", async (t) => {
  const cluster = await startCluster(t, "read = ['catalog/shared/', 'mixers/slots/0', 'encoders/slots/']");
  await acquire(cluster, "catalog/exclusive", "hidden-worker");
  await acquire(cluster, "catalog/shared/7", "uploader");
  await acquire(cluster, "mixers/slots/queue", "hidden-waiter");
  await fillSemaphore(cluster, "encoders", ["ann"], ["ben", "cem"]);
  const page = await open(t, (await cluster.ui(...AS_APP)).url);
  for (const [part, prefix] of Object.entries({ "catalog/shared/7": "catalog/", "mixers/slots/0": "mixers/slots/" })) {
    await openLock(page, part);
    await shows(page, "#lock", `To see who works and who waits, you need \`read = ["${prefix}"]\``);
    assert.doesNotMatch(await page.innerText("#lock"), /free|empty|working|hidden/);
    await screenshot(page, `one-part-${part.slice(0, 3)}`);
  }
  await openLock(page, "encoders");
  await showsCallers(page, ["working slots/0 ann", "waiting slots/queue ben", "queued slots/queue cem"]);
  await shows(page, "#lock", "You may not read the ordinary lock");
  await screenshot(page, "only-parts");
});

test("an unknown certificate, a wrong access token, or none at all, shows no locks", async (t) => {
  const cluster = await startCluster(t, "read = ['*']");
  await acquire(cluster, "private", "hidden-worker");
  await cluster.run("cert", "client", "stranger", "--out", "stranger");
  await cluster.run("token", "--file", "wrong.token");
  cluster.dropCertificate();
  const stranger = ["--cert", "stranger.pem", "--key", "stranger-key.pem"];
  for (const credentials of [stranger, ["--access-token-file", "wrong.token"], []]) {
    const page = await open(t, `${(await cluster.ui(...credentials)).url}&lock=private`);
    await shows(page, "#banner", "The cluster does not know you");
    for (const panel of ["#cluster", "#locks", "#lock", "#events"]) await shows(page, panel, "You may not read this");
    assert.doesNotMatch(await page.innerText("body"), /free|Nothing is held|Healthy|hidden-worker/);
    await screenshot(page, "stranger");
  }
});

test("an operator sees the usage of all callers, and another caller its own", async (t) => {
  const cluster = await startCluster(t, "hold = ['jobs/']\nmax_grants = 5\nmax_ttl = '10m'");
  for (const job of [1, 2, 3, 4]) await cluster.run("acquire", `jobs/${job}`, "--ttl", "10m", ...AS_APP);
  await acquire(cluster, "other", "worker");
  const page = await open(t, (await cluster.ui()).url);
  await shows(page, ".callers .tag.warn", "80%");
  await shows(page, ".callers", "At most 5 held or waiting, TTL 10m");
  assert.deepEqual(await page.locator(".callers .name").allTextContents(), ["app", "ops"]);
  await screenshot(page, "callers");
  await resources(page).first().click();
  await shows(page, ".history", "holds");
  await screenshot(page, "callers-and-lock");
  await page.setViewportSize({ width: 360, height: 740 });
  await screenshot(page, "callers-narrow");

  const own = await open(t, (await cluster.ui(...AS_APP)).url);
  await shows(own, "#callers", "only operators see the others");
  assert.deepEqual(await own.locator(".callers .name").allTextContents(), ["app"]);
});

test("the secret leaves the address bar, and nothing shows without it", async (t) => {
  const cluster = await startCluster(t);
  await acquire(cluster, "private", "worker");
  const { url } = await cluster.ui();
  const page = await open(t, new URL(url).origin);
  await shows(page, "#banner", "needs its secret");
  assert.doesNotMatch(await page.content(), /private/);
  await screenshot(page, "no-secret");

  await page.goto(url);
  await lists(page, ["private"]);
  assert.doesNotMatch(page.url(), /secret/);
  assert.deepEqual(await page.context().cookies(), []);
  const tab = await page.context().newPage();
  await tab.goto(page.url());
  await lists(tab, ["private"]);
});

test("a wrong secret shows nothing, and the right one repairs the page", async (t) => {
  const cluster = await startCluster(t);
  await acquire(cluster, "private", "hidden-worker");
  const { url } = await cluster.ui();
  const page = await open(t, `${new URL(url).origin}/#secret=wrong&lock=private`);
  await shows(page, "#banner", "needs its secret");
  assert.doesNotMatch(await page.content(), /the lock is free|Nothing is held|hidden-worker/);
  await page.goto(url);
  await shows(page, ".facts", "hidden-worker");
});

test("no entry of the history has the secret, even if the browser allows no storage", async (t) => {
  const cluster = await startCluster(t);
  await acquire(cluster, "private", "worker");
  const { url } = await cluster.ui();
  for (const hasStorage of [true, false]) {
    const page = await (await open(t, new URL(url).origin)).context().newPage();
    const refuse = () => {
      throw new DOMException("denied", "SecurityError");
    };
    if (!hasStorage)
      await page.addInitScript(`Object.defineProperty(window, "localStorage", { get: ${String(refuse)} })`);
    await page.goto(url);
    await resources(page).first().click();
    await shows(page, ".facts", "worker");
    const session = await page.context().newCDPSession(page);
    const { entries } = await session.send("Page.getNavigationHistory");
    assert.deepEqual(
      entries.slice(1).map((entry) => new URL(entry.url).hash),
      ["", "#lock=private"],
    );
  }
});
