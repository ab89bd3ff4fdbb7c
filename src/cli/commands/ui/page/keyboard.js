// The keyboard shortcuts.

import { byId, rowLinks } from "./dom.js";

/** @type {Record<string, number | undefined>} */
const STEPS = { ArrowDown: 1, j: 1, ArrowUp: -1, k: -1 };

/** @param {KeyboardEvent} event */
export function handleKey(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || event.isComposing) return;
  if (act(event.key)) event.preventDefault();
}

/**
 * @param {string} key
 * @returns {boolean} whether the key had an effect
 */
function act(key) {
  const search = byId("search");
  const isTyping = document.activeElement === search;
  const step = STEPS[key];
  if (isTyping) return key === "ArrowDown" && move(1);
  if (step) return move(step);
  if (key === "/" && search instanceof HTMLInputElement) {
    search.focus();
    search.select();
  } else if (key.toLowerCase() === "p") byId("pause").click();
  else if (key === "Escape" && !byId("lock").hidden) byId("close").click();
  else return false;
  return true;
}

/**
 * Moves the focus to the next or previous row. In the panels of one lock and of the callers, the arrow keys scroll instead.
 * @param {number} step
 * @returns {boolean}
 */
function move(step) {
  const focused = document.activeElement;
  if (byId("lock").contains(focused) || byId("callers").contains(focused)) return false;
  const inEvents = byId("events").contains(focused);
  const links = rowLinks(byId(inEvents ? "events" : "locks"));
  const target = links.findIndex((link) => link === focused) + step;
  if (target < 0 && !inEvents) byId("search").focus();
  else links[target]?.focus();
  return true;
}

/**
 * Lets Tab stop at one row of a panel, not at each. It is the row that has the focus, or else the first.
 * @param {Element} panel
 */
export function keepOneTabStop(panel) {
  const links = rowLinks(panel);
  const stop = links.find((link) => link === document.activeElement) ?? links[0];
  for (const link of links) link.tabIndex = link === stop ? 0 : -1;
}
