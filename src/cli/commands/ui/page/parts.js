// Elements that several panels use.

/** @import { Child } from "./dom.js" */
/** @import { View } from "./address.js" */
/** @import { Grant, Reading } from "./types.js" */

import { href } from "./address.js";
import { h } from "./dom.js";
import { duration, visible } from "./format.js";

/**
 * A name from the cluster. It wraps between its parts, each of which ends in a slash. The table of the members and the
 * headers cut it off instead, so the tooltip has all of it.
 * @param {string} text
 * @returns {Element}
 */
export function name(text) {
  const parts = visible(text).split(/(?<=\/)/);
  return h("bdi", { class: "name", title: visible(text) }, ...parts.map((part) => h("span", {}, part)));
}

/**
 * @param {string} resource
 * @param {View} view
 * @returns {Element}
 */
export function lockLink(resource, view) {
  const current = resource === view.lock && "true";
  return h(
    "a",
    { class: "row-link", href: href({ ...view, lock: resource }), tabindex: -1, "aria-current": current },
    name(resource),
  );
}

/**
 * @param {string} kind the class of the table
 * @param {[string, string][]} columns the title and the class of each column
 * @param {Child[]} rows
 * @returns {Element}
 */
export function table(kind, columns, rows) {
  const titles = columns.map(([title, style]) => h("th", { scope: "col", class: style }, title));
  return h("table", { class: kind }, h("thead", {}, h("tr", {}, ...titles)), h("tbody", {}, ...rows));
}

/**
 * The time until a lease expires, as the leader has measured it. The browser's clock has no part in it.
 * @param {Grant} grant
 * @returns {Element}
 */
export function timeLeft(grant) {
  // Holders renew when two thirds are left.
  const isLow = !grant.finished && grant.remaining_ms < grant.ttl_ms / 4;
  const unless = grant.revocation || grant.finished ? "" : ", unless renewed";
  return h(
    "span",
    { class: "time-left", title: `${duration(grant.remaining_ms)} of ${duration(grant.ttl_ms)}${unless}` },
    h("span", {}, grant.remaining_ms > 0 ? duration(grant.remaining_ms) : "ending"),
    meter((100 * grant.remaining_ms) / grant.ttl_ms, isLow),
  );
}

/**
 * @param {number} percent
 * @param {boolean} warns
 * @returns {Element}
 */
export function meter(percent, warns) {
  const bar = h("rect", { class: warns && "warn", width: `${Math.min(100, percent).toFixed(1)}%`, height: "100%" });
  return h("svg", { class: "meter", "aria-hidden": "true" }, bar);
}

/**
 * What a panel shows in place of its content.
 * @param {string} title
 * @param {Child[]} details
 * @returns {Element}
 */
export function placeholder(title, ...details) {
  return h("div", { class: "placeholder" }, h("strong", {}, title), h("p", {}, ...details));
}

const TITLES = {
  denied: "You may not read this",
  invalid: "This query is not valid",
  unavailable: "The cluster does not answer",
  failed: "The call failed",
  disconnected: "No connection",
  secret: "No access",
};

/**
 * Says why a reading has no data.
 * @param {Reading<unknown>} reading
 * @returns {Element}
 */
export function noData({ error }) {
  return error ? placeholder(TITLES[error.kind], visible(error.message)) : placeholder("Waiting for the cluster…");
}

/**
 * Marks a panel whose data is old, and returns the label for its heading.
 * @param {Element} panel
 * @param {Reading<unknown>} reading
 * @returns {Child}
 */
export function markStale(panel, reading) {
  const isStale = reading.stale && reading.data !== null;
  panel.classList.toggle("stale", isStale);
  return isStale && h("span", { class: "tag warn", title: reading.error?.message }, `${duration(reading.age_ms)} old`);
}
