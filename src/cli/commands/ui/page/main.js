// Connects the address, the sources of data and the panels.

/** @import { View } from "./address.js" */
/** @import { Caller, Cluster, Events, History, LockDetails, Locks, Usage } from "./types.js" */

import { href, keepRefusedView, readAddress } from "./address.js";
import { showBanner } from "./banner.js";
import { showCallers } from "./callers.js";
import { showCluster } from "./cluster.js";
import { byId, rowLinks } from "./dom.js";
import { showEvents } from "./events.js";
import { TIME_ZONE } from "./format.js";
import { handleKey, keepOneTabStop } from "./keyboard.js";
import { revealLock, showLock } from "./lock.js";
import { lockToOpen, showLocks, showScopes } from "./locks.js";
import { Source } from "./source.js";

/** How long the search waits for the next key. */
const TYPING_MS = 150;

/** How often a paused page updates the age of its data. */
const AGE_INTERVAL_MS = 1000;

const search = /** @type {HTMLInputElement} */ (byId("search"));

let view = readAddress();
let isPaused = false;
/** @type {number | undefined} */
let typingTimer;
/** Whether the newest entry of the history is a search that is still being typed. Further keys replace it. */
let isTyping = false;
/** Whether Enter waits for the results of the search. */
let opensMatch = false;
/** @type {Map<unknown, unknown[]>} */
const shown = new Map();

/** @type {Source<Cluster>} */
const cluster = new Source(2000, refresh);
/** @type {Source<Caller>} */
const caller = new Source(10_000, refresh);
/** @type {Source<Usage>} */
const usage = new Source(2000, refresh);
/** @type {Source<Locks>} */
const locks = new Source(1000, refresh);
/** @type {Source<Events>} */
const events = new Source(1000, refresh);
/** @type {Source<LockDetails>} */
const lock = new Source(1000, refresh);
/** @type {Source<History>} */
const grants = new Source(3000, refresh);

/**
 * Returns the search. A caller that may not read everything starts with its first prefix.
 * @returns {string}
 */
function prefix() {
  return view.prefix || (caller.reading.data?.readable?.find((scope) => scope.endsWith("/")) ?? "");
}

/**
 * @param {string} path
 * @param {Record<string, string>} query
 * @returns {string}
 */
function url(path, query) {
  return `api/${path}?${new URLSearchParams(query).toString()}`;
}

/**
 * Updates a part of the page, unless its inputs are the same as the last time.
 * @template {unknown[]} Inputs
 * @param {(...inputs: Inputs) => void} part
 * @param {Inputs} inputs
 */
function show(part, ...inputs) {
  if (shown.get(part)?.every((input, index) => input === inputs[index])) return;
  shown.set(part, inputs);
  part(...inputs);
}

/** Points the sources at what the view needs, and shows what they have. */
function refresh() {
  const isRunning = !isPaused && !document.hidden;
  // The prefix depends on the caller's permissions.
  const knowsCaller = Boolean(caller.reading.data ?? caller.reading.error);
  cluster.follow("api/cluster", isRunning);
  caller.follow("api/caller", isRunning);
  usage.follow(caller.reading.data?.name ? "api/usage" : null, isRunning);
  const list = view.order === "oldest" ? "oldest" : "locks";
  locks.follow(knowsCaller ? url(list, { prefix: prefix(), page: view.pages.at(-1) ?? "" }) : null, isRunning);
  // Recent events can be many. They must not delay the list.
  const hasList = Boolean(locks.reading.data ?? locks.reading.error);
  events.follow(hasList ? url("events", { prefix: prefix() }) : null, isRunning);
  lock.follow(view.lock ? url("lock", { resource: view.lock }) : null, isRunning);
  grants.follow(lock.reading.data?.lock ? url("history", { resource: view.lock }) : null, isRunning);

  show(keepRefusedView, view, cluster.reading.error?.kind === "secret");
  show(showBanner, cluster.reading, locks.reading, caller.reading.data, isPaused);
  show(showCluster, cluster.aged);
  show(showCallers, usage.aged, caller.reading.data);
  show(showScopes, caller.reading.data, view, prefix());
  show(showLocks, locks.aged, view);
  show(showLock, view, lock.aged, grants.aged);
  show(showEvents, events.aged, locks.reading.stale ? locks.aged : null, view, prefix());
  updateTabStops();
  if (opensMatch && locks.hasAnswer) openMatch();
}

function updateTabStops() {
  keepOneTabStop(byId("locks"));
  keepOneTabStop(byId("events"));
}

/** Shows what the address asks for. */
function navigate() {
  const before = view;
  view = readAddress(view);
  isTyping = opensMatch = false;
  if (href({ ...view, lock: "" }) !== href({ ...before, lock: "" })) byId("locks-body").scrollTop = 0;
  if (view.prefix !== before.prefix && view.prefix !== search.value.trim()) search.value = view.prefix;
  if (view.lock !== before.lock) {
    lock.clear();
    grants.clear();
  }
  const wasInLock = byId("lock").contains(document.activeElement);
  refresh();
  if (view.lock === before.lock) return;
  if (view.lock !== "") revealLock();
  else if (wasInLock) {
    const link = rowLinks(byId("locks")).find(({ hash }) => hash === href({ ...view, lock: before.lock }));
    (link ?? search).focus();
  }
}

/**
 * Changes the view, with a new entry in the history unless it `replaces` the present one.
 * @param {Partial<View>} changes
 */
function go(changes, replaces = false) {
  const target = href({ ...view, ...changes });
  if (target === href(view)) return;
  if (replaces) history.replaceState(null, "", target);
  else history.pushState(null, "", target);
  navigate();
}

function applySearch() {
  clearTimeout(typingTimer);
  const typed = search.value.trim();
  if (typed === view.prefix) return;
  go({ prefix: typed, pages: [] }, isTyping);
  isTyping = true;
}

function openMatch() {
  opensMatch = false;
  const name = lockToOpen(locks.reading, view.prefix);
  if (name === null) return;
  go({ lock: name });
  revealLock();
}

/** @param {MouseEvent} event */
function turnPage({ target }) {
  if (!(target instanceof HTMLButtonElement)) return;
  const next = locks.hasAnswer && locks.reading.data?.next;
  if (target.id === "previous") go({ pages: view.pages.slice(0, -1) });
  else if (next) go({ pages: [...view.pages, next] });
}

search.value = view.prefix;
search.addEventListener("input", () => {
  clearTimeout(typingTimer);
  opensMatch = false;
  typingTimer = setTimeout(applySearch, TYPING_MS);
});
search.addEventListener("blur", () => {
  applySearch();
  isTyping = false;
});
byId("search-form").addEventListener("submit", (event) => {
  event.preventDefault();
  applySearch();
  go({ pages: [] });
  isTyping = false;
  opensMatch = view.prefix !== "";
  refresh();
});
byId("close").addEventListener("click", () => go({ lock: "" }));
byId("oldest").addEventListener("click", () => go({ order: view.order === "oldest" ? "" : "oldest", pages: [] }));
// The link of the open lock does not change the address.
document.addEventListener("click", ({ target }) => {
  if (target instanceof Element && target.closest(".row-link[aria-current]")) revealLock();
});
byId("pages").addEventListener("click", turnPage);
byId("pause").addEventListener("click", () => {
  isPaused = !isPaused;
  refresh();
});
setInterval(() => {
  if (isPaused && !document.hidden) refresh();
}, AGE_INTERVAL_MS);
byId("zone").textContent = `Times are in ${TIME_ZONE}`;
window.addEventListener("hashchange", navigate);
document.addEventListener("visibilitychange", refresh);
document.addEventListener("keydown", handleKey);
document.addEventListener("focusin", updateTabStops);
refresh();
