// The panel with one lock: its holder, its semaphore or shared lock, its queue and its recent holders.

/** @import { Child } from "./dom.js" */
/** @import { Grant, GrantRecord, History, LockDetails, Reading, Semaphore, SharedLock } from "./types.js" */

import { byId, h, update } from "./dom.js";
import { count, dateAndTime, duration, number, time, visible } from "./format.js";
import { attribution, markStale, name, noData, stageTag, table, timeLeft } from "./parts.js";

/** The number of classes `holder-N` in style.css. */
const COLORS = 6;

const DAY_MS = 86_400_000;

/**
 * @param {string} resource empty if no lock is open
 * @param {Reading<LockDetails>} reading
 * @param {Reading<History>} history
 */
export function showLock(resource, reading, history) {
  const panel = byId("lock");
  panel.hidden = resource === "";
  const lock = reading.data;
  update(byId("lock-title"), name(resource));
  update(byId("lock-note"), markStale(panel, reading));
  const parts = lock ? describe(lock, history) : [noData(reading)];
  update(byId("lock-body"), ...parts);
}

/**
 * @param {LockDetails} lock
 * @param {Reading<History>} history
 * @returns {Child[]}
 */
function describe(lock, history) {
  const parts = [lock.shared_lock && sharedLock(lock.shared_lock), lock.semaphore && semaphore(lock.semaphore)];
  // The ordinary lock with the name of a busy semaphore or shared lock would only look free.
  if (!lock.grant && lock.queue === 0 && parts.some(Boolean)) {
    return [...parts, Boolean(history.data?.grants.length) && holders(history, lock)];
  }
  return [holder(lock), ...parts, queue(lock), holders(history, lock)];
}

/**
 * @param {LockDetails} lock
 * @returns {Element}
 */
function holder({ grant, is_waiting }) {
  if (!grant) return h("dl", { class: "facts" }, ...fact("Holder", "None: the lock is free."));
  const held = ` (${duration(grant.held_ms)})`;
  return h(
    "dl",
    { class: "facts" },
    ...fact(is_waiting ? "Waiting" : "Holder", name(grant.holder)),
    ...stage(grant),
    ...fact("Token", h("code", {}, grant.token)),
    ...fact("Since", dateAndTime(grant.granted_at_unix_ms), h("span", { class: "quiet" }, held)),
    ...fact(
      "Time left",
      timeLeft(grant),
      h("span", { class: "quiet" }, ` TTL ${duration(grant.ttl_ms)}, ${count(grant.renewals, "renewal")}`),
    ),
  );
}

/**
 * @param {Grant} grant
 * @returns {Element[]}
 */
function stage({ revocation, finished }) {
  if (revocation) {
    const pending = "The revocation is pending until the holder releases the lock, or its lease ends. ";
    return fact("State", pending, attribution(revocation));
  }
  return finished ? fact("State", "The work has finished. Only a minimum hold remains.") : [];
}

/**
 * @param {string} title
 * @param {Child[]} value
 * @returns {Element[]}
 */
function fact(title, ...value) {
  return [h("dt", {}, title), h("dd", {}, ...value)];
}

/**
 * @param {string} title
 * @param {Child} note
 * @param {Child[]} content
 * @returns {Element}
 */
function part(title, note, ...content) {
  return h("section", { "data-key": title }, h("h3", {}, title, h("span", { class: "note" }, note)), ...content);
}

/**
 * @param {SharedLock} lock
 * @returns {Element}
 */
function sharedLock(lock) {
  const rows = lock.callers.map((caller) =>
    h(
      "tr",
      { "data-key": `${caller.side} ${caller.holder}` },
      h("td", {}, h("span", { class: caller.state === "working" ? "tag accent" : "tag warn" }, caller.state)),
      h("td", { class: "quiet" }, caller.side),
      h("td", {}, ...stageTag(caller.grant), name(caller.holder)),
      h("td", { class: "right" }, duration(caller.age_ms)),
    ),
  );
  /** @type {[string, string][]} */
  const columns = [
    ["State", "from"],
    ["Side", "ended"],
    ["Caller", ""],
    ["Age", "span right"],
  ];
  const note =
    rows.length < lock.count ? `the first ${rows.length} of ${number(lock.count)}` : count(lock.count, "caller");
  return part("Shared lock", note, table("shared", columns, rows));
}

/**
 * @param {Semaphore} semaphore
 * @returns {Element}
 */
function semaphore({ slots, waiting }) {
  const rows = slots.map(({ resource, grant }) =>
    h(
      "tr",
      { "data-key": resource },
      h("td", { class: "quiet" }, resource.slice(resource.lastIndexOf("/") + 1)),
      h("td", {}, ...stageTag(grant), name(grant.holder)),
      h("td", { class: "right" }, duration(grant.held_ms)),
    ),
  );
  /** @type {[string, string][]} */
  const columns = [
    ["Slot", "from"],
    ["Holder", ""],
    ["Held for", "span right"],
  ];
  return part(
    "Semaphore",
    `${count(slots.length, "holder")}, ${count(waiting, "waiter")}`,
    table("slots", columns, rows),
  );
}

/**
 * @param {LockDetails} lock
 * @returns {Element}
 */
function queue(lock) {
  const length = lock.queue;
  if (length === 0) return part("Queue", "empty");
  const rows = lock.waiters.map((waiter) =>
    h(
      "tr",
      { "data-key": waiter.holder },
      h("td", { class: "quiet" }, number(waiter.position)),
      h("td", {}, name(waiter.holder)),
      h("td", { class: "right" }, duration(waiter.waited_ms)),
      h("td", { class: "right quiet" }, duration(waiter.remaining_ms)),
    ),
  );
  /** @type {[string, string][]} */
  const columns = [
    ["#", "position"],
    ["Waiter", ""],
    ["Waited", "span right"],
    ["Gives up in", "ended right"],
  ];
  const note = rows.length < length ? `the first ${rows.length} of ${number(length)}` : count(length, "waiter");
  return part("Queue", note, table("queue", columns, rows));
}

/**
 * @param {Reading<History>} reading
 * @param {LockDetails} lock
 * @returns {Element}
 */
function holders(reading, lock) {
  const history = reading.data;
  if (!history) return part("Holders", null, noData(reading));
  const since = history.complete_since_unix_ms;
  const reach = since === null ? "since the cluster formed" : `since ${moment(since, history)}`;
  const note = history.more ? `the last ${history.grants.length} grants` : reach;
  if (history.grants.length === 0) return part("Holders", lock.grant ? null : `none ${reach}`);
  const names = [...new Set(history.grants.map((grant) => grant.holder).reverse())];
  /** @type {(grant: GrantRecord) => string} */
  const color = (grant) => `holder-${names.indexOf(grant.holder) % COLORS}`;
  /** @type {[string, string][]} */
  const columns = [
    ["From", "from"],
    ["Holder", ""],
    ["Held for", "span right"],
    ["End", "ended right"],
  ];
  const rows = history.grants.flatMap((grant) => grantRows(grant, history, color(grant), lock.is_waiting));
  const age = reading.stale ? `, ${duration(reading.age_ms)} old` : "";
  return part("Holders", note + age, timeline(history, color), table("history", columns, rows));
}

/**
 * Returns a time of day, or the date too if the time of day is ambiguous.
 * @param {number} unixMs
 * @param {History} history
 * @returns {string}
 */
function moment(unixMs, history) {
  return history.now_unix_ms - unixMs < DAY_MS ? time(unixMs) : dateAndTime(unixMs);
}

/**
 * @param {History} history
 * @param {(grant: GrantRecord) => string} color
 * @returns {Element}
 */
function timeline(history, color) {
  // The clocks of successive leaders may differ, so the times need not be in order.
  const times = history.grants.flatMap((grant) => [grant.from_unix_ms, endOf(grant, history)]);
  const start = Math.min(...times);
  const span = Math.max(history.now_unix_ms, ...times, start + 1) - start;
  /** @type {(ms: number) => string} */
  const percent = (ms) => `${((100 * ms) / span).toFixed(2)}%`;
  const bars = history.grants.toReversed().map((grant) => {
    const length = Math.max(endOf(grant, history) - grant.from_unix_ms, span / 200);
    const x = percent(Math.min(grant.from_unix_ms - start, span - length));
    const title = h("title", {}, `${visible(grant.holder)}, ${heldFor(grant, history)}, token ${grant.token}`);
    return h("rect", { class: color(grant), x, width: percent(length), height: "100%", rx: 3 }, title);
  });
  return h(
    "div",
    { class: "timeline" },
    h("svg", { role: "img", "aria-label": "Timeline of the grants in the table below" }, ...bars),
    h("span", {}, moment(start, history)),
    h("span", {}, moment(start + span, history)),
  );
}

/**
 * @param {GrantRecord} grant
 * @param {History} history
 * @returns {number}
 */
function endOf(grant, history) {
  return grant.end?.at_unix_ms ?? history.now_unix_ms;
}

/**
 * @param {GrantRecord} grant
 * @param {History} history
 * @returns {string}
 */
function heldFor(grant, history) {
  return `${grant.began_earlier ? "> " : ""}${duration(endOf(grant, history) - grant.from_unix_ms)}`;
}

/**
 * @param {GrantRecord} grant
 * @param {History} history
 * @param {string} color
 * @param {boolean} isWaiting whether the holder of the live grant waits
 * @returns {Element[]}
 */
function grantRows(grant, history, color, isWaiting) {
  const from = `${dateAndTime(grant.from_unix_ms)}, token ${grant.token}`;
  const live = isWaiting ? "waits" : "holds";
  const how = grant.end?.how ?? (grant.pending_revocation ? "revoking" : live);
  const row = h(
    "tr",
    { "data-key": grant.token },
    h(
      "td",
      { class: "quiet from", title: from },
      grant.began_earlier ? "earlier" : moment(grant.from_unix_ms, history),
    ),
    h("td", {}, h("span", { class: `swatch ${color}` }), name(grant.holder)),
    h("td", { class: "right" }, heldFor(grant, history)),
    h("td", { class: `right kind ${how}`, title: grant.end && dateAndTime(grant.end.at_unix_ms) }, how),
  );
  const revocation = grant.end ?? grant.pending_revocation;
  const remark = revocation && attribution(revocation);
  if (!remark) return [row];
  const reason = h("td", { colspan: 3 }, remark);
  return [row, h("tr", { class: "remark", "data-key": `${grant.token} reason` }, h("td"), reason)];
}
