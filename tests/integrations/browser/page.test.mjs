// The page of `fencepost ui` in Chromium, with real nodes. `.ci/run browser` runs these tests.

/** @import { TestContext } from "node:test" */
/** @import { Locator, Page } from "playwright-core" */

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { launch } from "./chromium.mjs";
import { Cluster, NODES, PATIENCE_MS, eventually, kill } from "./processes.mjs";

const browser = await launch();
after(() => browser.close());

/** A busy machine must not cause elections. */
const PATIENT_NODES = ["--heartbeat", "200ms", "--election-min", "2s", "--election-max", "3s"];

/**
 * @param {TestContext} t
 * @param {string} [permissions] turns on access control, with these for the caller `app`
 * @returns {Promise<Cluster>}
 */
async function startCluster(t, permissions) {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  if (permissions) await cluster.secure(permissions);
  await cluster.start(...PATIENT_NODES);
  return cluster;
}

/**
 * Opens a page. The test fails if it throws, shows a dialog, violates its policy, or sends a request elsewhere.
 * @param {TestContext} t
 * @param {string} url
 * @returns {Promise<Page>}
 */
async function open(t, url) {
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
async function shows(page, selector, text) {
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
async function screenshot(page, name) {
  const directory = process.env.FENCEPOST_SCREENSHOTS;
  if (!directory) return;
  for (const colorScheme of /** @type {const} */ (["dark", "light"])) {
    await page.emulateMedia({ colorScheme });
    await page.screenshot({ path: join(directory, `${name}-${colorScheme}.png`), fullPage: true });
  }
}

/**
 * @param {Cluster} cluster
 * @param {string} resource
 * @param {string} holder
 * @returns {Promise<string>} the token
 */
async function acquire(cluster, resource, holder, ttl = "10m") {
  const grant = await cluster.json("acquire", resource, "--holder", holder, "--take-over", "--ttl", ttl);
  return /** @type {{ token: string }} */ (grant).token;
}

/**
 * Adds waiters to an empty queue, in this order.
 * @param {Cluster} cluster
 * @param {string} resource
 * @param {string[]} holders
 */
async function enqueue(cluster, resource, holders) {
  for (const [ahead, holder] of holders.entries()) {
    cluster.background("acquire", resource, "--holder", holder, "--take-over", "--ttl", "5m", "--wait", "30m");
    await eventually(`${holder} waits`, async () => {
      return /** @type {{ queue: number }} */ (await cluster.json("inspect", resource)).queue > ahead;
    });
  }
}

/**
 * @param {Page} page
 * @returns {Locator}
 */
function resources(page) {
  return page.locator("#locks td .row-link");
}

/**
 * @param {Page} page
 * @param {string[]} names
 */
async function lists(page, names) {
  const isListed = async () => (await resources(page).allTextContents()).join("\n") === names.join("\n");
  await eventually(`the list is ${names.join(", ")}`, isListed);
}

/**
 * Waits until the page has shown two more readings of the list.
 * @param {Page} page
 */
async function refreshes(page) {
  for (let count = 0; count < 3; count++) await page.waitForResponse(/api\/locks/);
}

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

test("a semaphore and a shared lock show who works and who waits", async (t) => {
  const cluster = await startCluster(t);
  await acquire(cluster, "encoders/slots/0", "encoder");
  await acquire(cluster, "encoders/slots/queue", "next");
  const token = await acquire(cluster, "catalog/shared/7", "uploader");
  await acquire(cluster, "catalog/exclusive", "collector");
  const page = await open(t, (await cluster.ui()).url);
  await shows(page, "#locks tr", /catalog\/exclusive\s*waiting collector/);
  assert.equal(await page.locator("#locks td .tag").count(), 1);

  /** @type {(name: string) => Promise<void>} */
  const openLock = async (name) => {
    await page.goto(page.url().replace(/#.*|$/, `#lock=${name}`));
    await shows(page, "#lock-title", name);
  };
  await openLock("encoders");
  await shows(page, "#lock section", /Semaphore.*1 holder, 1 waiter.*0encoder/);
  assert.doesNotMatch(await page.innerText("#lock"), /free/);
  await openLock("catalog");
  await shows(page, "#lock .shared", /workingshared\/7uploader.*waitingexclusivecollector/);
  assert.doesNotMatch(await page.innerText("#lock"), /free/);
  await screenshot(page, "shared");
  await openLock("catalog/exclusive");
  await shows(page, "#lock .facts", "Waitingcollector");

  // This list lacks the shared side.
  await page.fill("#search", "catalog/e");
  await lists(page, ["catalog/exclusive"]);
  await shows(page, "#locks tr", "waiting collector");
  await cluster.run("revoke", "--now", "catalog/shared/7", token);
  await shows(page, "#lock .facts", "Holdercollector");
  await page.locator("#locks td .tag").waitFor({ state: "detached" });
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
  await resources(page).first().click();
  await shows(page, ".facts", `Revoked by ops. Reason: ${reason}`);
  await shows(page, ".history .kind", "revoking");
  await screenshot(page, "revoking");

  await cluster.run("revoke", "--now", "invoices", token);
  await shows(page, ".history .kind", "revoked");
  await shows(page, ".history .remark", `Revoked by ops. Reason: ${reason}`);
});

test("a busy cluster shows the longest queues first, and who held a lock", async (t) => {
  const cluster = await startCluster(t);
  const report = "reports/nightly";
  for (let shard = 0; shard < 12; shard++) {
    await acquire(cluster, `search/index/shard-${`${shard}`.padStart(2, "0")}`, `indexer-${shard % 4}:4410`, "2m");
  }
  await acquire(cluster, "billing/invoices/close-month", "billing-2:918", "1h");
  await acquire(cluster, "leader/scheduler", "scheduler-0:77", "90s");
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
  await shows(page, "#locks-note", "16 held, 3 with a queue");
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
  await shows(page, "#locks-note", "160 held");
  await screenshot(page, "sampled");
  await kill(load);
  const first = await resources(page).allTextContents();
  await page.click("#next");
  await eventually("the second page", async () => (await resources(page).count()) === 60);
  assert.equal(new Set([...first, ...(await resources(page).allTextContents())]).size, 160);
  await page.click("#previous");
  await lists(page, first);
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

test("a caller with one prefix sees that prefix", async (t) => {
  const cluster = await startCluster(t, "read = ['billing/']");
  await acquire(cluster, "billing/invoices", "worker-1");
  await acquire(cluster, "payroll/salaries", "worker-2");
  const page = await open(t, (await cluster.ui("--cert", "app.pem", "--key", "app-key.pem")).url);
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

test("an operator sees the usage of all callers, and another caller its own", async (t) => {
  const cluster = await startCluster(t, "hold = ['jobs/']\nmax_grants = 5\nmax_ttl = '10m'");
  const app = ["--cert", "app.pem", "--key", "app-key.pem"];
  for (const job of [1, 2, 3, 4]) await cluster.run("acquire", `jobs/${job}`, "--ttl", "10m", ...app);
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

  const own = await open(t, (await cluster.ui(...app)).url);
  await shows(own, "#callers", "only operators see the others");
  assert.deepEqual(await own.locator(".callers .name").allTextContents(), ["app"]);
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
