// Opens the page of `fencepost ui` in Chromium, and waits for what it shows. `.ci/run browser` runs the tests.

/** @import { TestContext } from "node:test" */
/** @import { Locator, Page } from "playwright-core" */

import assert from "node:assert/strict";
import { join } from "node:path";
import { after } from "node:test";

import { launch } from "./chromium.mjs";
import { PATIENCE_MS, eventually } from "./processes.mjs";

const browser = await launch();
after(() => browser.close());

/**
 * Opens a page. The test fails if it throws, shows a dialog, violates its policy, or sends a request elsewhere.
 * @param {TestContext} t
 * @param {string} url
 * @returns {Promise<Page>}
 */
export async function open(t, url) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, timezoneId: "UTC" });
  context.setDefaultTimeout(PATIENCE_MS);
  /** @type {string[]} */
  const faults = [];
  context.on("weberror", (error) => faults.push(String(error.error())));
  context.on("dialog", (dialog) => faults.push(`dialog: ${dialog.message()}`));
  context.on("console", (message) => {
    // Tests stop the server, and omit the secret.
    const isExpected = /Failed to load resource.*(ERR_CONNECTION|ERR_EMPTY_RESPONSE|401|400)/.test(message.text());
    if (!isExpected) faults.push(message.text());
  });
  context.on("request", (request) => {
    if (new URL(request.url()).origin !== new URL(url).origin) faults.push(`request to ${request.url()}`);
  });
  t.after(async () => {
    await context.close();
    assert.deepEqual(faults, []);
  });
  const page = await context.newPage();
  await page.goto(url);
  return page;
}

/**
 * Waits until an element shows a text.
 * @param {Page} page
 * @param {string} selector
 * @param {string | RegExp} text
 */
export async function shows(page, selector, text) {
  try {
    await page.locator(selector, { hasText: text }).first().waitFor();
  } catch (cause) {
    throw new Error(`no ${selector} with ${text} in:\n${await page.innerText("body")}`, { cause });
  }
}

/**
 * Saves the page in light and dark, if FENCEPOST_SCREENSHOTS names a directory.
 * @param {Page} page
 * @param {string} name
 */
export async function screenshot(page, name) {
  const directory = process.env.FENCEPOST_SCREENSHOTS;
  if (!directory) return;
  for (const colorScheme of /** @type {const} */ (["dark", "light"])) {
    await page.emulateMedia({ colorScheme });
    await page.screenshot({ path: join(directory, `${name}-${colorScheme}.png`), fullPage: true });
  }
}

/**
 * @param {Page} page
 * @returns {Locator}
 */
export function resources(page) {
  return page.locator("#locks td .row-link");
}

/**
 * @param {Page} page
 * @param {string[]} names
 */
export async function lists(page, names) {
  const isListed = async () => (await resources(page).allTextContents()).join("\n") === names.join("\n");
  await eventually(`the list is ${names.join(", ")}`, isListed);
}

/**
 * Waits until the page has shown two more readings of the list.
 * @param {Page} page
 */
export async function refreshes(page) {
  for (let count = 0; count < 3; count++) await page.waitForResponse(/api\/locks/);
}

/**
 * Opens a lock through the address.
 * @param {Page} page
 * @param {string} name
 */
export async function openLock(page, name) {
  await page.goto(page.url().replace(/#.*|$/, `#lock=${encodeURIComponent(name)}`));
  await shows(page, "#lock-title", name);
}

/**
 * Turns to the next page of the list, and returns its resources.
 * @param {Page} page
 * @returns {Promise<string[]>}
 */
export async function nextPage(page) {
  const before = await resources(page).first().textContent();
  await page.click("#next");
  await eventually("the next page", async () => (await resources(page).first().textContent()) !== before);
  return resources(page).allTextContents();
}

/**
 * Waits until the table of a semaphore or a shared lock has these rows.
 * @param {Page} page
 * @param {string[]} rows the state, the part, and the holder without its suffix
 */
export async function showsCallers(page, rows) {
  const cells = page.locator(".parts tbody tr:not(.remark) > :nth-child(-n + 3)");
  const read = async () => (await cells.allTextContents()).map((text) => text.replace(/^ops\/|:.*/g, "")).join(" ");
  await eventually(`the callers are ${rows.join(", ")}`, async () => (await read()) === rows.join(" "));
}
