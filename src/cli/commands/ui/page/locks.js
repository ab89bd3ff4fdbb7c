// The panel with the list of locks.

/** @import { View } from "./address.js" */
/** @import { Caller, Lock, Locks, Reading } from "./types.js" */

import { href } from "./address.js";
import { byId, h, update } from "./dom.js";
import { dateAndTime, duration, number } from "./format.js";
import { lockLink, markStale, name, noData, placeholder, stageTag, table, timeLeft } from "./parts.js";

/**
 * @param {Reading<Locks>} reading
 * @param {View} view
 * @param {number} page from 1
 */
export function showLocks(reading, view, page) {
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
 * Offers what a caller with limited permissions may read.
 * @param {Caller | null} caller
 * @param {View} view
 * @param {string} prefix the prefix of the list
 */
export function showScopes(caller, view, prefix) {
  const links = (caller?.readable ?? []).map((scope) => {
    const isPrefix = scope.endsWith("/");
    const target = isPrefix ? { ...view, prefix: scope } : { ...view, lock: scope };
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
  const held = `${number(counts.held)}${counts.held_is_partial ? "+" : ""} held`;
  return counts.contended > 0 ? `${held}, ${number(counts.contended)} with a queue` : held;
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
      ["Waiting", "waiting right"],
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
  const waits =
    is_waiting && h("span", { class: "tag warn", title: "Waits for the other side of its shared lock" }, "waiting");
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
