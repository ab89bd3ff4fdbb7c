// The panel with the list of locks.

/** @import { View } from "./address.js" */
/** @import { Child } from "./dom.js" */
/** @import { Caller, Grant, Lock, Locks, Reading } from "./types.js" */

import { href } from "./address.js";
import { byId, h, update } from "./dom.js";
import { count, dateAndTime, duration, number } from "./format.js";
import { lockLink, markStale, name, noData, placeholder, table, timeLeft } from "./parts.js";

/**
 * @param {Reading<Locks>} reading
 * @param {View} view
 */
export function showLocks(reading, view) {
  const page = view.pages.length + 1;
  const list = reading.data;
  update(byId("locks-note"), markStale(byId("locks"), reading), list && describeCounts(list));
  update(byId("locks-body"), list ? lockTable(list, view, page) : noData(reading));
  const isByAge = view.order === "oldest";
  byId("oldest").setAttribute("aria-pressed", String(isByAge));
  const hasPages = page > 1 || Boolean(list?.next);
  update(
    byId("pages"),
    isByAge && list && describeOldest(list),
    hasPages && h("span", { class: "note" }, `Page ${page}`),
    hasPages && h("button", { id: "previous", type: "button", "aria-disabled": page === 1 && "true" }, "Previous"),
    hasPages && h("button", { id: "next", type: "button", "aria-disabled": !list?.next && "true" }, "Next"),
  );
}

/**
 * Returns what Enter opens after a search: the exact name, or the only match. The parts of a semaphore or a shared lock
 * count as one match.
 * @param {Reading<Locks>} reading the first page of the results
 * @param {string} typed
 * @returns {string | null}
 */
export function lockToOpen({ data: list, error }, typed) {
  // The right to read a name does not include the list of all names that begin with it.
  if (!list) return error?.kind === "denied" && !typed.endsWith("/") ? typed : null;
  if (list.locks.some(({ resource, whole }) => typed === resource || typed === whole)) return typed;
  const [first, ...others] = list.locks;
  if (!first || list.counts.held > list.locks.length) return null;
  if (others.length === 0) return first.resource;
  return others.every(({ whole }) => whole === first.whole) ? first.whole : null;
}

/**
 * Offers what a caller with limited permissions may read.
 * @param {Caller | null} caller
 * @param {View} view
 * @param {string} prefix the prefix of the list
 */
export function showScopes(caller, view, prefix) {
  const links = (caller?.readable ?? []).map((scope) => {
    const isPrefix = scope.endsWith("/");
    const target = isPrefix ? { ...view, prefix: scope, pages: [] } : { ...view, lock: scope };
    const isCurrent = isPrefix ? prefix.startsWith(scope) : scope === view.lock;
    return h("a", { class: "tag", href: href(target), "aria-current": isCurrent && "true" }, name(scope));
  });
  const title = links.length > 0 ? "You may read" : "Your permissions include no locks.";
  update(byId("scopes"), caller?.readable && h("span", { class: "note" }, title), ...links);
}

/**
 * @param {Locks} list
 * @returns {string}
 */
function describeCounts({ counts }) {
  const leases = counts.held_is_partial ? `${number(counts.held)}+ leases` : count(counts.held, "lease");
  return counts.contended > 0 ? `${leases}, ${number(counts.contended)} with a queue` : leases;
}

/**
 * Says which locks the list of the oldest leaves out.
 * @param {Locks} list
 * @returns {Element | null}
 */
function describeOldest({ locks, counts }) {
  if (counts.held <= locks.length) return null;
  const rest = counts.held_is_partial
    ? `the first ${number(counts.held)} names. Narrow the search, or run "fencepost list --older-than".`
    : `${number(counts.held)} locks`;
  return h("span", { class: "note" }, `The ${locks.length} oldest of ${rest}`);
}

/**
 * @param {Locks} list
 * @param {View} view
 * @param {number} page
 * @returns {Element}
 */
function lockTable(list, view, page) {
  if (list.locks.length === 0) {
    if (page > 1) return placeholder("No more locks");
    const example = "fencepost acquire my-lock";
    if (list.prefix === "") return placeholder("Nothing is held", "Try ", h("code", {}, example));
    const history = h("a", { class: "row-link", href: href({ ...view, lock: list.prefix }) }, "Show its history");
    const isName = !list.prefix.endsWith("/");
    return placeholder("Nothing is held", "No held lock begins with ", name(list.prefix), ". ", isName && history);
  }
  return table(
    "locks",
    [
      ["Resource", ""],
      ["Holder", "holder"],
      ["Queued", "waiting right"],
      ["Held for", "held right optional"],
      ["Time left", "left right"],
    ],
    list.locks.map((lock) => lockRow(lock, view)),
  );
}

/**
 * @param {Lock} lock
 * @param {View} view
 * @returns {Element}
 */
function lockRow({ resource, grant, is_waiting, queue }, view) {
  const since = grant && `Since ${dateAndTime(grant.granted_at_unix_ms)}`;
  const waits = is_waiting && h("span", { class: "tag warn", title: "Does not work yet" }, "waiting");
  const holder = grant ? name(grant.holder) : "being handed over";
  return h(
    "tr",
    { "data-key": resource },
    h("td", {}, lockLink(resource, view)),
    h("td", { class: "quiet" }, ...stageTag(grant), waits, waits && " ", holder),
    h("td", { class: "right" }, queue > 0 && h("span", { class: "tag warn" }, number(queue))),
    h("td", { class: "right quiet optional", title: since }, grant ? duration(grant.held_ms) : "–"),
    h("td", { class: "right" }, grant && timeLeft(grant)),
  );
}

/**
 * The label before the name of a holder that must stop, or has finished.
 * @param {Grant | null} grant
 * @returns {Child[]}
 */
function stageTag(grant) {
  if (grant?.revocation) return [h("span", { class: "tag warn", title: "The revocation is pending" }, "revoking"), " "];
  return grant?.finished ? [h("span", { class: "tag", title: "Only a minimum hold remains" }, "finished"), " "] : [];
}
