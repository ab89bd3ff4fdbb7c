// Long and unusual names, in wide and narrow windows.

import assert from "node:assert/strict";
import { test } from "node:test";

import { lists, open, resources, screenshot, shows } from "./pages.mjs";
import { acquire, enqueue, startCluster } from "./scenes.mjs";

test("names stay text, and long ones fit a narrow window", async (t) => {
  const cluster = await startCluster(t);
  const [script, image, long] = ["<script>alert(1)</script>", '"><img src=x onerror=alert(2)>', "w".repeat(160)];
  const reserved = "a&lock=b #c+d%20\u202Eexe";
  await cluster.run("revoke", "--now", script, await acquire(cluster, script, image), "--reason", script);
  await acquire(cluster, script, image);
  await enqueue(cluster, script, [script]);
  await acquire(cluster, reserved, "worker-1");
  await acquire(cluster, long, "h".repeat(80));
  const page = await open(t, (await cluster.ui()).url);
  await lists(page, [script, "a&lock=b #c+d%20\\u{202e}exe", long]);

  await resources(page).nth(1).click();
  await shows(page, ".facts", "worker-1");
  await resources(page).first().click();
  await shows(page, ".facts", image);
  for (const part of ["#lock-title", ".queue", ".history .remark", ".events"]) await shows(page, part, script);
  assert.equal(await page.locator("main :is(script, img)").count(), 0);
  await screenshot(page, "names");

  await page.setViewportSize({ width: 360, height: 740 });
  await resources(page).last().click();
  await shows(page, ".history", "holds");
  const overflows = () =>
    [...document.querySelectorAll("html, .panel, .scroll")].some((box) => box.scrollWidth > box.clientWidth);
  assert.equal(await page.evaluate(overflows), false);
  const isCut = await page.locator(".history td:has(.name)").evaluate((cell) => cell.scrollWidth > cell.clientWidth);
  assert.equal(isCut, false);
  await screenshot(page, "narrow");

  await page.fill("#search", `${long}w`);
  await shows(page, "#locks", "longer than 160 characters");
});

test("no word is cut off, and names wrap at their slashes", async (t) => {
  const cluster = await startCluster(t);
  const resource = "billing/invoices/europe-west/close-month/shard-07";
  for (const holder of ["scheduler-0:7712", "scheduler-0:7712"]) await acquire(cluster, resource, holder);
  await acquire(cluster, "reports/nightly", "batch-2:5120");
  await enqueue(cluster, resource, ["scheduler-1:8140"]);
  const page = await open(t, (await cluster.ui()).url);
  await resources(page).first().click();
  for (const part of [".history", ".events"]) await shows(page, part, "superseded");

  const faults = () => {
    const range = document.createRange();
    /** @type {(element: Element) => boolean} */
    const wraps = (element) => {
      range.selectNodeContents(element);
      return range.getClientRects().length > 1;
    };
    const cut = [...document.querySelectorAll("th, .kind")].filter((cell) => cell.scrollWidth > cell.clientWidth);
    const broken = [...document.querySelectorAll("main .name > span")].filter(wraps);
    return [...cut, ...broken].filter((element) => element.clientWidth > 0).map((element) => element.textContent);
  };
  assert.equal(await resources(page).first().locator(".name > span").count(), 5);
  for (const width of [1280, 700, 360]) {
    await page.setViewportSize({ width, height: 800 });
    await screenshot(page, `width-${width}`);
    assert.deepEqual(await page.evaluate(faults), [], `at ${width} pixels`);
  }
});

test("a long holder gets the room that short resources leave, and is never cut off", async (t) => {
  const cluster = await startCluster(t);
  await acquire(cluster, "jobs/backup", "postgres@ip-10-0-0-12:4711:0123456789");
  const page = await open(t, (await cluster.ui()).url);
  await lists(page, ["jobs/backup"]);
  const holder = page.locator(".locks td:nth-child(2)").first();
  const isCut = () => holder.evaluate((cell) => cell.scrollWidth > cell.clientWidth);
  assert.equal(await isCut(), false);
  const { height } = (await holder.locator(".name > span").boundingBox()) ?? assert.fail();
  assert(height < 24, `${height} pixels are more than one line`);
  await screenshot(page, "long-holder");

  const long = "w".repeat(160);
  await acquire(cluster, long, "worker");
  await lists(page, ["jobs/backup", long]);
  assert.equal(await isCut(), false);
  await screenshot(page, "long-holder-and-resource");
});

test("names wrap beside a tag, and among the callers of a shared lock or a semaphore", async (t) => {
  const cluster = await startCluster(t);
  const holder = "postgres@ip-10-0-0-12.eu-west-1:4711";
  const resource = "billing/invoices/europe-west/close-month/shard-07";
  await cluster.run("hold", resource, "--holder", holder, "--at-least", "20h", "--", "true");
  for (const part of ["shared/255", "exclusive", "slots/63", "slots/queue"]) {
    await acquire(cluster, `catalog/${part}`, `${holder}:${part.at(-1)}123456789`);
  }
  await enqueue(cluster, "catalog/exclusive", ["<i>夜間バッチ</i>-überprüfung@ホスト:4711:0123456789"]);
  const page = await open(t, `${(await cluster.ui()).url}&lock=catalog`);
  await shows(page, "#locks .tag", "finished");
  await shows(page, "#lock", "<i>夜間バッチ</i>");
  await shows(page, ".events", "queued");

  const cutCells = () =>
    [...document.querySelectorAll(":is(#locks, #lock, #events) td")]
      .filter((cell) => cell.scrollWidth > cell.clientWidth)
      .map((cell) => cell.textContent);
  for (const width of [1280, 700, 380]) {
    await page.setViewportSize({ width, height: 800 });
    await screenshot(page, `wrapped-${width}`);
    assert.deepEqual(await page.evaluate(cutCells), [], `at ${width} pixels`);
  }
  const cell = await page.locator("#lock td:has(.name)").first().boundingBox();
  assert(cell && cell.width > 300, "a caller has the width of the panel");
});
