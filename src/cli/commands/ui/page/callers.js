// The panel with what each caller uses, and its limits.

/** @import { Caller, CallerUsage, Reading, Usage } from "./types.js" */

import { byId, h, update } from "./dom.js";
import { count, duration, number } from "./format.js";
import { markStale, meter, name, noData, table } from "./parts.js";

/** An access file may have thousands of callers. Those that use the most come first. */
const ROWS_MAX = 100;

/** From this share of a limit on, the alert FencepostCallerNearLimit fires. */
const NEAR_PERCENT = 80;

/**
 * @param {Reading<Usage>} reading
 * @param {Caller | null} caller
 */
export function showCallers(reading, caller) {
  const panel = byId("callers");
  panel.hidden = !caller?.name;
  const usage = reading.data;
  update(byId("callers-note"), markStale(panel, reading), usage && describe(usage));
  update(byId("callers-body"), usage ? callerTable(usage) : noData(reading));
}

/**
 * @param {Usage} usage
 * @returns {string}
 */
function describe({ callers, others }) {
  if (!others) return "only operators see the others";
  if (callers.length > ROWS_MAX) return `the first ${ROWS_MAX} of ${number(callers.length)}`;
  return count(callers.length, "caller");
}

/**
 * @param {Usage} usage
 * @returns {Element}
 */
function callerTable({ callers, others }) {
  const othersRow =
    others &&
    others.grants + others.waiters > 0 &&
    h(
      "tr",
      { "data-key": "/" },
      h("td", { class: "quiet", title: "Of removed callers, or from before access control" }, "no caller"),
      h("td", { class: "right" }, number(others.grants)),
      h("td", { class: "right" }, number(others.waiters)),
      h("td"),
    );
  return table(
    "callers",
    [
      ["Caller", ""],
      ["Held", "held right"],
      ["Waiting", "waiting right"],
      ["Of limit", "used right"],
    ],
    [...callers.slice(0, ROWS_MAX).flatMap(callerRows), othersRow],
  );
}

/**
 * @param {CallerUsage} caller
 * @returns {Element[]}
 */
function callerRows(caller) {
  const row = h(
    "tr",
    { "data-key": caller.name },
    h("td", {}, name(caller.name)),
    h("td", { class: "right" }, number(caller.grants)),
    h("td", { class: "right" }, number(caller.waiters)),
    h("td", { class: "right" }, used(caller)),
  );
  const limits = [
    caller.max_grants !== null && `${number(caller.max_grants)} held or waiting`,
    caller.max_waiters !== null && `${number(caller.max_waiters)} waiting`,
    caller.max_ttl_ms !== null && `TTL ${duration(caller.max_ttl_ms)}`,
  ].filter(Boolean);
  if (limits.length === 0) return [row];
  const remark = h("td", { colspan: 4 }, `At most ${limits.join(", ")}`);
  return [row, h("tr", { class: "remark", "data-key": `${caller.name} limits` }, remark)];
}

/**
 * The share of the limit that the caller is closest to. A limit of 0 has no share.
 * @param {CallerUsage} caller
 * @returns {Element}
 */
function used({ grants, waiters, max_grants, max_waiters }) {
  if (!max_grants && !max_waiters) return h("span", { class: "quiet" }, "–");
  /** @type {(has: number, max: number | null) => number} */
  const share = (has, max) => (max ? Math.floor((100 * has) / max) : 0);
  const percent = Math.max(share(grants + waiters, max_grants), share(waiters, max_waiters));
  const isNear = percent >= NEAR_PERCENT;
  const text = h("span", { class: isNear && "tag warn" }, `${number(percent)}%`);
  return h("span", { class: "share" }, text, meter(percent, isNear));
}
