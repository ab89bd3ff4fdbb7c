// The panel with live events.

/** @import { View } from "./address.js" */
/** @import { Events, LockEvent, Reading } from "./types.js" */

import { byId, h, update } from "./dom.js";
import { dateAndTime, time } from "./format.js";
import { lockLink, markStale, name, noData, placeholder, table } from "./parts.js";

/** The names of events that would not fit their column. */
const SHORT_KINDS = new Map([
  ["place_superseded", "superseded"],
  ["revocation_pending", "revoking"],
]);

/**
 * @param {Reading<Events>} reading
 * @param {Reading<unknown> | null} staleList the list of locks if it is stale: it notices a failure before a watch does
 * @param {View} view
 * @param {string} prefix the prefix of the events
 */
export function showEvents(reading, staleList, view, prefix) {
  const feed = reading.data;
  update(
    byId("events-note"),
    markStale(byId("events"), staleList ? { ...staleList, data: feed } : reading),
    feed?.is_sampled && h("span", { class: "tag" }, `sampled: over ${feed.rate_max} per second`),
    prefix === "" ? "of all locks" : h("span", {}, "of ", name(prefix), "…"),
  );
  update(byId("events-body"), feed ? eventTable(feed, view) : noData(reading));
}

/**
 * @param {Events} feed
 * @param {View} view
 * @returns {Element}
 */
function eventTable({ events, ends_with_gap }, view) {
  if (events.length === 0)
    return placeholder("No recent events", "Grants, their ends and changes of queues appear here.");
  return table(
    "events",
    [
      ["Time", "time"],
      ["Event", "event"],
      ["Resource", ""],
      ["Holder", "optional"],
    ],
    [ends_with_gap && gapRow("newest"), ...events.flatMap((event) => eventRows(event, view))],
  );
}

/**
 * @param {LockEvent} event
 * @param {View} view
 * @returns {Element[]}
 */
function eventRows(event, view) {
  const kind = SHORT_KINDS.get(event.kind) ?? event.kind.replaceAll("_", " ");
  const row = h(
    "tr",
    { "data-key": event.id },
    h("td", { class: "quiet", title: dateAndTime(event.at_unix_ms) }, time(event.at_unix_ms)),
    h("td", { class: `kind ${event.kind}`, title: event.token && `Token ${event.token}` }, kind),
    h("td", {}, lockLink(event.resource, view)),
    h("td", { class: "quiet optional" }, name(event.holder)),
  );
  return event.follows_gap ? [row, gapRow(event.id)] : [row];
}

/**
 * @param {string} key
 * @returns {Element}
 */
function gapRow(key) {
  const text = h("td", { colspan: 3 }, "Skipped to spare the cluster. Narrow the search to see all.");
  return h("tr", { class: "gap", "data-key": `${key} gap` }, text, h("td", { class: "optional" }));
}
