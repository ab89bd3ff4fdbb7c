// The panel with the health of the cluster and its members.

/** @import { Cluster, Member, Reading } from "./types.js" */

import { byId, h, update } from "./dom.js";
import { count, duration, number, visible } from "./format.js";
import { markStale, name, noData, table } from "./parts.js";

/** @typedef {{ level: "good" | "warn" | "bad", title: string, detail: string }} Verdict */

/**
 * @param {Cluster} cluster
 * @returns {Verdict}
 */
export function verdict(cluster) {
  const spare = cluster.failures_survived;
  if (spare === null) return { level: "bad", title: "No quorum", detail: "Nothing can be granted or renewed." };
  if (cluster.refuses_grants) return { level: "bad", title: "No new grants", detail: "Holders can still renew." };
  if (cluster.has_faults) return { level: "bad", title: "Fault", detail: "A node needs an operator now." };
  const detail = spare > 0 ? `Survives ${count(spare, "more failure")}.` : "The next failure stops the cluster.";
  const isWhole = cluster.members.every(({ voter, condition }) => !voter || isUp(condition));
  return isWhole ? { level: "good", title: "Healthy", detail } : { level: "warn", title: "Degraded", detail };
}

/**
 * A node that only this machine cannot reach still serves the cluster.
 * @param {string} condition
 * @returns {boolean}
 */
function isUp(condition) {
  return condition === "ready" || condition === "unconfirmed";
}

/** @param {Reading<Cluster>} reading */
export function showCluster(reading) {
  const panel = byId("cluster");
  const age = markStale(panel, reading);
  const cluster = reading.data;
  if (!cluster) {
    update(panel, noData(reading));
    return;
  }
  const last = verdict(cluster);
  const { level, title, detail } = reading.stale
    ? { level: "unknown", title: "Unknown", detail: `Last state: ${last.title.toLowerCase()}.` }
    : last;
  const summary = h(
    "div",
    { class: "summary" },
    h("h2", { class: `verdict ${level}` }, h("span", { class: `dot ${level}` }), title, age),
    h("p", {}, detail),
    h("dl", {}, figure("Leases", cluster.leases), figure("Queued", cluster.waiters), figure("Term", cluster.term)),
  );
  const members = table(
    "members",
    [
      ["Node", "node"],
      ["Role", "role"],
      ["Lag", "lag right"],
      ["Version", "version"],
      ["Up", "uptime right optional"],
      ["Address", "address optional"],
    ],
    cluster.members.flatMap(memberRows),
  );
  update(panel, summary, h("div", {}, members));
}

/**
 * @param {string} title
 * @param {number} value
 * @returns {Element}
 */
function figure(title, value) {
  return h("div", {}, h("dt", {}, title), h("dd", {}, number(value)));
}

/**
 * @param {Member} member
 * @returns {Element[]}
 */
function memberRows(member) {
  const level = { ready: "good", unconfirmed: "unknown", unreachable: "bad" }[member.condition] ?? "warn";
  const role = member.role ?? (member.condition === "unconfirmed" ? "unknown" : "unreachable");
  const row = h(
    "tr",
    { "data-key": member.id },
    h("td", {}, h("span", { class: `dot ${level}` }), member.id),
    h("td", {}, role === "leader" ? h("span", { class: "tag accent" }, role) : role),
    h(
      "td",
      { class: "right", title: "Log entries that the node lacks" },
      member.lag === null ? "–" : number(member.lag),
    ),
    h("td", {}, member.version === null ? "–" : name(member.version)),
    h("td", { class: "right optional" }, member.uptime_ms === null ? "–" : duration(member.uptime_ms)),
    h("td", { class: "address optional" }, name(member.address)),
  );
  if (member.problem === null) return [row];
  const problem = h("td", { colspan: 6 }, `Node ${member.id} ${visible(member.problem)}.`);
  return [row, h("tr", { class: "remark", "data-key": `${member.id} problem` }, problem)];
}
