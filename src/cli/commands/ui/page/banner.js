// What concerns the whole page: the title, the top bar, and the warning that data is old.

/** @import { Caller, Cluster, Reading } from "./types.js" */

import { verdict } from "./cluster.js";
import { byId, h, update } from "./dom.js";
import { visible } from "./format.js";
import { name } from "./parts.js";

/**
 * @param {Reading<Cluster>} cluster
 * @param {Reading<unknown>} locks
 * @param {Caller | null} caller
 * @param {boolean} isPaused
 */
export function showBanner(cluster, locks, caller, isPaused) {
  const isRefused = cluster.error?.kind === "secret";
  document.body.classList.toggle("refused", isRefused);
  const warning = describeWarning(cluster, locks);
  update(byId("banner"), warning && h("p", { class: "banner" }, h("strong", {}, warning[0]), " ", warning[1]));

  const known = cluster.data;
  update(
    byId("identity"),
    known && h("span", { title: `Cluster ${known.id}` }, name(known.issuer)),
    known && h("span", { class: "optional", title: known.id }, "cluster ", name(known.id.slice(0, 8))),
    caller?.name && h("span", {}, "as ", name(caller.name)),
  );
  const [level, text] = isPaused ? ["warn", "Paused"] : warning ? ["bad", "Not live"] : ["good", "Live"];
  const hasStarted = Boolean(known ?? locks.data ?? warning);
  update(byId("freshness"), h("span", { class: `dot ${hasStarted ? level : ""}` }), hasStarted ? text : "Connecting");
  update(byId("pause"), isPaused ? "Resume" : "Pause");

  const state = known && !cluster.stale ? verdict(known) : null;
  const alarm = isPaused ? "Paused" : state && state.level !== "good" ? state.title : warning && "Not live";
  document.title = [alarm, known && visible(known.issuer), "fencepost"].filter(Boolean).join(" · ");
}

/**
 * The text does not change with time, because a screen reader announces each change.
 * @param {Reading<Cluster>} cluster
 * @param {Reading<unknown>} locks
 * @returns {[string, string] | null}
 */
function describeWarning(cluster, locks) {
  const consequence = locks.data || cluster.data ? "What you see may have changed." : "";
  switch (cluster.error?.kind) {
    case "secret":
      return [
        "This page needs its secret.",
        "Open the link that fencepost ui has printed. Each start prints a new one.",
      ];
    case "disconnected":
      return ["fencepost ui does not answer.", `It has stopped, or the tunnel to it is closed. ${consequence}`];
    case "denied":
      return ["The cluster does not know you.", "Start fencepost ui with --cert and --key, or --access-token-file."];
    case "failed":
      return ["The cluster cannot be read.", "Check the options of fencepost ui, and start it again."];
    default:
  }
  if (!cluster.stale && cluster.data?.failures_survived === null) {
    return ["The cluster has no quorum.", `Locks cannot be read until a majority of the nodes is back. ${consequence}`];
  }
  // The check of the members alone may take a few seconds.
  return cluster.error || locks.stale ? ["The cluster does not answer.", `Still trying. ${consequence}`] : null;
}
