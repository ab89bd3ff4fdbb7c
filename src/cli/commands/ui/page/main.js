// Connects the address, the sources of data and the panels.

/** @import { Caller, Cluster, Events, History, LockDetails, Locks, Usage } from "./types.js" */

import { href, readAddress } from "./address.js";
import { showBanner } from "./banner.js";
import { showCallers } from "./callers.js";
import { showCluster } from "./cluster.js";
import { byId, rowLinks } from "./dom.js";
import { showEvents } from "./events.js";
import { TIME_ZONE } from "./format.js";
import { handleKey, keepOneTabStop } from "./keyboard.js";
import { showLock } from "./lock.js";
import { showLocks, showScopes } from "./locks.js";
import { Source } from "./source.js";

/** How long the search waits for the next key. */
const TYPING_MS = 150;

const search = /** @type {HTMLInputElement} */ (byId("search"));

let view = readAddress();
/** The tokens of the pages after the first, up to the one that is shown. @type {string[]} */
let pageTokens = [];
let isPaused = false;
/** @type {number | undefined} */
let typingTimer;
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
  locks.follow(knowsCaller ? url(list, { prefix: prefix(), page: pageTokens.at(-1) ?? "" }) : null, isRunning);
  // Recent events can be many. They must not delay the list.
  const hasList = Boolean(locks.reading.data ?? locks.reading.error);
  events.follow(hasList ? url("events", { prefix: prefix() }) : null, isRunning);
  lock.follow(view.lock ? url("lock", { resource: view.lock }) : null, isRunning);
  grants.follow(view.lock ? url("history", { resource: view.lock }) : null, isRunning);

  show(showBanner, cluster.reading, locks.reading, caller.reading.data, isPaused);
  show(showCluster, cluster.reading);
  show(showCallers, usage.reading, caller.reading.data);
  show(showScopes, caller.reading.data, view, prefix());
  show(showLocks, locks.reading, view, pageTokens.length + 1);
  show(showLock, view.lock, lock.reading, grants.reading);
  show(showEvents, events.reading, locks.reading.stale ? locks.reading : null, view, prefix());
  updateTabStops();
}

function updateTabStops() {
  keepOneTabStop(byId("locks"));
  keepOneTabStop(byId("events"));
}

/** Shows what the address asks for. */
function navigate() {
  const before = view;
  view = readAddress();
  if (view.prefix !== before.prefix || view.order !== before.order) {
    pageTokens = [];
    byId("locks-body").scrollTop = 0;
    if (search.value !== view.prefix) search.value = view.prefix;
  }
  if (view.lock !== before.lock) {
    lock.clear();
    grants.clear();
  }
  const wasInLock = byId("lock").contains(document.activeElement);
  refresh();
  if (view.lock === before.lock) return;
  if (view.lock !== "") byId("lock").scrollIntoView({ block: "nearest" });
  else if (wasInLock) {
    const link = rowLinks(byId("locks")).find(({ hash }) => hash === href({ ...view, lock: before.lock }));
    (link ?? search).focus();
  }
}

/** @param {string} name the lock to show */
function searchAndOpen(name) {
  clearTimeout(typingTimer);
  const target = href({ ...view, prefix: search.value, lock: name });
  if (name === view.lock) history.replaceState(null, "", target);
  else history.pushState(null, "", target);
  navigate();
}

/** @param {MouseEvent} event */
function turnPage({ target }) {
  if (!(target instanceof HTMLButtonElement)) return;
  const next = locks.reading.data?.next;
  if (target.id === "previous") pageTokens.pop();
  else if (next && next !== pageTokens.at(-1)) pageTokens.push(next);
  byId("locks-body").scrollTop = 0;
  refresh();
}

search.value = view.prefix;
search.addEventListener("input", () => {
  clearTimeout(typingTimer);
  typingTimer = setTimeout(() => searchAndOpen(view.lock), TYPING_MS);
});
byId("search-form").addEventListener("submit", (event) => {
  event.preventDefault();
  const name = search.value.trim();
  searchAndOpen(name === "" || name.endsWith("/") ? view.lock : name);
});
byId("close").addEventListener("click", () => searchAndOpen(""));
byId("oldest").addEventListener("click", () => {
  location.hash = href({ ...view, order: view.order === "oldest" ? "" : "oldest" });
});
byId("pages").addEventListener("click", turnPage);
byId("pause").addEventListener("click", () => {
  isPaused = !isPaused;
  refresh();
});
byId("zone").textContent = `Times are in ${TIME_ZONE}`;
window.addEventListener("hashchange", navigate);
document.addEventListener("visibilitychange", refresh);
document.addEventListener("keydown", handleKey);
document.addEventListener("focusin", updateTabStops);
refresh();
