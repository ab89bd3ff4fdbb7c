// The search, the keyboard, the address and the history.

import assert from "node:assert/strict";
import { test } from "node:test";

import { lists, nextPage, open, resources, screenshot, shows } from "./pages.mjs";
import { acquire, acquireMany, enqueue, startCluster } from "./scenes.mjs";

test("Enter opens the exact name or the only match, and otherwise keeps the list", async (t) => {
  const cluster = await startCluster(t);
  const names = ["backup", "backup-eu", "encoders/slots/0", "encoders/slots/1", "nightly-report"];
  for (const name of names) await acquire(cluster, name, "worker");
  const page = await open(t, (await cluster.ui()).url);
  /** @type {(text: string) => Promise<void>} */
  const enter = async (text) => {
    await page.fill("#search", text);
    await page.keyboard.press("Enter");
  };
  await enter("back");
  await lists(page, ["backup", "backup-eu"]);
  assert.equal(await page.isVisible("#lock"), false);
  await enter("nightlx");
  await shows(page, "#locks", "No held lock begins with nightlx");
  assert.equal(await page.isVisible("#lock"), false);

  for (const [typed, opened] of Object.entries({ nightly: "nightly-report", "  backup ": "backup", enc: "encoders" })) {
    await enter(typed);
    await shows(page, "#lock-title", new RegExp(`^${opened}$`));
    await shows(page, "#lock", "worker");
  }
  await page.fill("#search", " nightly-report ");
  await lists(page, ["nightly-report"]);
  assert.equal(await page.inputValue("#search"), " nightly-report ");
});

test("the keyboard reaches everything, and refreshes keep the focus", async (t) => {
  const cluster = await startCluster(t);
  const tokens = [];
  for (const name of ["jobs/a", "jobs/b", "jobs/c", "other"]) tokens.push(await acquire(cluster, name, "worker"));
  const page = await open(t, (await cluster.ui()).url);
  const focused = page.locator(":focus-visible");
  await lists(page, ["jobs/a", "jobs/b", "jobs/c", "other"]);
  await page.keyboard.type("/jobs/");
  await lists(page, ["jobs/a", "jobs/b", "jobs/c"]);
  for (let count = 0; count < 3; count++) await page.keyboard.press("ArrowDown");
  assert.equal(await focused.textContent(), "jobs/c");

  await enqueue(cluster, "jobs/c", ["waiter"]);
  await lists(page, ["jobs/c", "jobs/a", "jobs/b"]);
  assert.equal(await focused.textContent(), "jobs/c");
  assert.equal(
    await page.locator("tr", { has: focused }).evaluate((row) => getComputedStyle(row).outlineStyle),
    "solid",
  );

  await page.keyboard.press("Enter");
  await shows(page, ".queue", "waiter");
  await screenshot(page, "keyboard");
  // Tab leaves the list at once.
  await page.keyboard.press("Tab");
  assert.equal(await focused.textContent(), "Close");
  await page.keyboard.press("Escape");
  await page.locator("#lock").waitFor({ state: "hidden" });
  assert.equal(await focused.textContent(), "jobs/c");

  await page.keyboard.press("j");
  await cluster.run("release", "jobs/a", "--holder", "worker", tokens[0] ?? "");
  await lists(page, ["jobs/c", "jobs/b"]);
  assert.equal(await focused.textContent(), "jobs/b");
  await page.keyboard.press("Tab");
  assert.equal(await page.locator("#events :focus-visible").count(), 1);
  await page.keyboard.press("p");
  await shows(page, "#freshness", "Paused");
});

test("in a narrow window, a lock that is opened with the keyboard comes into view", async (t) => {
  const cluster = await startCluster(t);
  await acquireMany(cluster, 30);
  await acquire(cluster, "job", "worker");
  await enqueue(cluster, "job", ["ann", "ben", "cem"]);
  const page = await open(t, (await cluster.ui()).url);
  await page.setViewportSize({ width: 380, height: 640 });
  await shows(page, ".events", "queued");
  const isInView = () => {
    const { top, bottom } = document.querySelector("#lock .facts")?.getBoundingClientRect() ?? new DOMRect();
    return top > 0 && bottom < innerHeight;
  };
  await page.keyboard.press("ArrowDown");
  await page.evaluate(() => document.querySelector("#locks")?.scrollIntoView());
  await page.keyboard.press("Enter");
  await shows(page, ".history", "holds");
  assert(await page.evaluate(isInView));

  // The lock is open already.
  await resources(page).first().focus();
  await page.evaluate(() => document.querySelector("#locks")?.scrollIntoView());
  assert(!(await page.evaluate(isInView)));
  await page.keyboard.press("Enter");
  assert(await page.evaluate(isInView));
  await page.keyboard.press("Escape");
  await shows(page, "#locks :focus-visible", /^job$/);
});

test("a reload, Back and a shared address keep the page of the list", async (t) => {
  const cluster = await startCluster(t);
  await acquireMany(cluster, 230);
  const page = await open(t, (await cluster.ui()).url);
  await shows(page, "#locks-note", "230 leases");
  const first = await resources(page).allTextContents();
  const second = await nextPage(page);
  const third = await nextPage(page);
  await page.reload();
  await lists(page, third);
  await shows(page, "#pages", "Page 3");

  const tab = await page.context().newPage();
  await tab.goto(page.url());
  await lists(tab, third);
  await tab.click("#previous");
  await lists(tab, second);

  await page.goBack();
  await lists(page, second);
  await resources(page).first().click();
  await shows(page, "#lock-title", second[0] ?? "");
  await shows(page, "#pages", "Page 2");
  await page.fill("#search", first[0] ?? "");
  await shows(page, "#locks .row-link", first[0] ?? "");
});

test("each search is one step in the history", async (t) => {
  const cluster = await startCluster(t);
  for (const name of ["jobs/a", "jobs/b", "judge", "other"]) await acquire(cluster, name, "worker");
  const page = await open(t, (await cluster.ui()).url);
  await lists(page, ["jobs/a", "jobs/b", "judge", "other"]);
  await page.keyboard.type("/j");
  await lists(page, ["jobs/a", "jobs/b", "judge"]);
  await page.keyboard.type("obs\n");
  await lists(page, ["jobs/a", "jobs/b"]);
  await page.fill("#search", "other");
  await lists(page, ["other"]);

  await page.goBack();
  await lists(page, ["jobs/a", "jobs/b"]);
  assert.equal(await page.inputValue("#search"), "jobs");
  await page.goBack();
  await lists(page, ["jobs/a", "jobs/b", "judge", "other"]);
  assert.equal(await page.inputValue("#search"), "");
});

test("the printed link keeps a shared view, in the same tab or in a new one", async (t) => {
  const cluster = await startCluster(t);
  for (const name of ["jobs/a", "other"]) await acquire(cluster, name, "worker");
  const { url } = await cluster.ui();
  const shared = `${new URL(url).origin}/#prefix=jobs%2F&lock=jobs%2Fa`;
  for (const isNewTab of [false, true]) {
    const page = await open(t, shared);
    await shows(page, "#banner", "needs its secret");
    const tab = isNewTab ? await page.context().newPage() : page;
    await tab.goto(url);
    await lists(tab, ["jobs/a"]);
    await shows(tab, ".facts", "worker");
    assert.equal(tab.url(), shared);
  }
});
