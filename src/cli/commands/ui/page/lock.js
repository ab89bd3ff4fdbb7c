// The panel with one lock: its holder, its semaphore or shared lock, its queue and its recent holders.

/** @import { View } from "./address.js" */
/** @import { Child } from "./dom.js" */
/** @import { CallerRow, CallerTable, Grant, GrantRecord, History, LockDetails } from "./types.js" */
/** @import { QueuedLock, Reading, Revocation } from "./types.js" */

import { href } from "./address.js";
import { byId, h, update } from "./dom.js";
import { count, dateAndTime, duration, number, time, visible } from "./format.js";
import { markStale, name, noData, placeholder, table, timeLeft } from "./parts.js";

/** The number of classes `holder-N` in style.css. */
const COLORS = 6;

const DAY_MS = 86_400_000;

const STATE_CLASSES = { working: "tag accent", finished: "tag", waiting: "tag warn", queued: "tag warn" };

/**
 * @param {View} view
 * @param {Reading<LockDetails>} reading
 * @param {Reading<History>} history
 */
export function showLock(view, reading, history) {
  const panel = byId("lock");
  panel.hidden = view.lock === "";
  const details = reading.data;
  update(byId("lock-title"), name(view.lock));
  update(byId("lock-note"), markStale(panel, reading));
  const parts = details ? describe(details, history, view) : [noData(reading)];
  update(byId("lock-body"), ...parts);
}

/** Brings the panel into view. If it is above the list, it takes the focus, which would otherwise be out of sight. */
export function revealLock() {
  const panel = byId("lock");
  const isAbove = panel.offsetTop < byId("locks").offsetTop;
  if (isAbove) byId("lock-title").focus({ preventScroll: true });
  panel.scrollIntoView({ block: isAbove ? "start" : "nearest" });
}

/**
 * @param {LockDetails} details
 * @param {Reading<History>} history
 * @param {View} view
 * @returns {Child[]}
 */
function describe({ lock, tables, notes }, history, view) {
  const parts = [
    ...tables.map((callers) => callerTable(callers, view)),
    ...notes.map((note) => h("p", { class: "unreadable" }, visible(note))),
  ];
  if (!lock) return [tables.length === 0 && placeholder("The parts that you may read are not in use"), ...parts];
  if (parts.length === 0) return [holder(lock), queue(lock), holders(history, lock)];
  // Beside parts that are in use or unreadable, "free" and "empty" would mislead. A waiter appears only once.
  const whole = tables.find((callers) => callers.name === lock.whole);
  const isInTable = lock.waiters.every(({ holder }) => whole?.callers.some((caller) => caller.holder === holder));
  return [
    lock.grant && holder(lock),
    ...parts,
    !isInTable && queue(lock),
    Boolean(history.data?.grants.length) && holders(history, lock),
  ];
}

/**
 * @param {QueuedLock} lock
 * @returns {Element}
 */
function holder({ grant, is_waiting, queue }) {
  const none = queue > 0 ? "None: the lock is being handed over." : "None: the lock is free.";
  if (!grant) return h("dl", { class: "facts" }, ...fact("Holder", none));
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
  if (revocation) return fact("State", describePending(revocation));
  return finished ? fact("State", "The work has finished. Only a minimum hold remains.") : [];
}

/**
 * @param {Revocation} revocation
 * @returns {string}
 */
function describePending(revocation) {
  return `The revocation is pending until the holder releases the lock, or its lease ends. ${attribution(revocation)}`;
}

/**
 * Says who has revoked a grant, and why. It is empty if neither is known.
 * @param {Revocation} revocation
 * @returns {string}
 */
function attribution({ operator, reason }) {
  const parts = [operator && `Revoked by ${operator}.`, reason && `Reason: ${reason}`];
  return visible(parts.filter(Boolean).join(" "));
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
 * @param {CallerTable} whole
 * @param {View} view
 * @returns {Element}
 */
function callerTable(whole, view) {
  const [title, partTitle] = whole.kind === "semaphore" ? ["Semaphore", "Part"] : ["Shared lock", "Side"];
  /** @type {[string, string][]} */
  const columns = [
    ["State", "state"],
    [partTitle, "part"],
    ["Caller", ""],
    ["Age", "span right"],
  ];
  const isCut = whole.callers.length < whole.holders + whole.waiters;
  const note = h(
    "span",
    {},
    whole.name !== view.lock && h("span", {}, link(whole.name, view, name(whole.name)), ": "),
    `${count(whole.holders, "holder")}, ${count(whole.waiters, "waiter")}`,
    isCut && `; the first ${whole.callers.length}`,
  );
  const rows = whole.callers.flatMap((caller) => callerRows(caller, view));
  return part(title, note, table("parts", columns, rows));
}

/**
 * @param {CallerRow} caller
 * @param {View} view
 * @returns {Element[]}
 */
function callerRows({ state, part, holder, age_ms, resource, revocation }, view) {
  const isOpen = resource === view.lock;
  const row = h(
    "tr",
    { "data-key": `${part} ${holder}` },
    h("td", {}, h("span", { class: STATE_CLASSES[state] }, state)),
    h("td", { class: "quiet" }, resource === null || isOpen ? part : link(resource, view, part)),
    h("td", {}, name(holder)),
    h("td", { class: "right" }, duration(age_ms)),
  );
  // The facts at the top have the revocation of the open resource.
  if (!revocation || isOpen) return [row];
  const reason = h("td", { colspan: 4 }, describePending(revocation));
  return [row, h("tr", { class: "remark", "data-key": `${part} ${holder} reason` }, reason)];
}

/**
 * @param {string} resource
 * @param {View} view
 * @param {Child} text
 * @returns {Element}
 */
function link(resource, view, text) {
  return h("a", { href: href({ ...view, lock: resource }) }, text);
}

/**
 * @param {QueuedLock} lock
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
 * @param {QueuedLock} lock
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
  const rows = history.grants.flatMap((grant) => grantRows(grant, history, color(grant), lock));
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
 * @param {QueuedLock} lock
 * @returns {Element[]}
 */
function grantRows(grant, history, color, lock) {
  const from = `${dateAndTime(grant.from_unix_ms)}, token ${grant.token}`;
  const how = grant.end?.how ?? liveState(grant, lock);
  const row = h(
    "tr",
    { "data-key": grant.token },
    h(
      "td",
      { class: "quiet from", title: from },
      grant.began_earlier ? "earlier" : moment(grant.from_unix_ms, history),
    ),
    h("td", {}, h("div", { class: "swatched" }, h("span", { class: `swatch ${color}` }), name(grant.holder))),
    h("td", { class: "right" }, heldFor(grant, history)),
    h("td", { class: `right kind ${how}`, title: grant.end && dateAndTime(grant.end.at_unix_ms) }, how),
  );
  const remark = grant.end && attribution(grant.end);
  if (!remark) return [row];
  const reason = h("td", { colspan: 3 }, remark);
  return [row, h("tr", { class: "remark", "data-key": `${grant.token} reason` }, h("td"), reason)];
}

/**
 * Returns the state of a grant that has no end in the history. The lock is read at another moment than its history, so
 * it may have another grant.
 * @param {GrantRecord} record
 * @param {QueuedLock} lock
 * @returns {string}
 */
function liveState({ token }, { grant, is_waiting }) {
  if (grant?.token !== token) return "–";
  if (grant.revocation) return "revoking";
  if (grant.finished) return "finished";
  return is_waiting ? "waits" : "holds";
}
