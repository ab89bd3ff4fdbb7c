// Elements that several panels use.

/** @import { Child } from "./dom.js" */
/** @import { View } from "./address.js" */
/** @import { Grant, Reading, Revocation } from "./types.js" */

import { href } from "./address.js";
import { h } from "./dom.js";
import { duration, visible } from "./format.js";

/**
 * A name from the cluster. A cell may cut it off, so the tooltip has all of it. Where it wraps, it does so between its
 * parts, each of which ends in a slash.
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
 * Says who has revoked a grant, and why. It is empty if neither is known.
 * @param {Revocation} revocation
 * @returns {string}
 */
export function attribution({ operator, reason }) {
  const parts = [operator && `Revoked by ${operator}.`, reason && `Reason: ${reason}`];
  return visible(parts.filter(Boolean).join(" "));
}

/**
 * The label before the name of a holder that must stop, or has finished.
 * @param {Grant | null} grant
 * @returns {Child[]}
 */
export function stageTag(grant) {
  if (grant?.revocation) {
    const title = `The revocation is pending. ${attribution(grant.revocation)}`;
    return [h("span", { class: "tag warn", title }, "revoking"), " "];
  }
  return grant?.finished ? [h("span", { class: "tag", title: "Only a minimum hold remains" }, "finished"), " "] : [];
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
