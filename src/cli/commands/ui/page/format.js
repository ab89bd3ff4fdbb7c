// Numbers, times and names as text.

const TIME = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const DATE_AND_TIME = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" });
const NUMBER = new Intl.NumberFormat("en-US");

export const TIME_ZONE = TIME.resolvedOptions().timeZone;

/**
 * @param {number} value
 * @returns {string}
 */
export function number(value) {
  return NUMBER.format(value);
}

/**
 * Returns "1 node" or "3 nodes".
 * @param {number} value
 * @param {string} noun
 * @returns {string}
 */
export function count(value, noun) {
  return `${number(value)} ${noun}${value === 1 ? "" : "s"}`;
}

/**
 * Returns the two largest units of a duration, rounded down.
 * @param {number} ms
 * @returns {string}
 */
export function duration(ms) {
  if (ms < 1000) return `${Math.max(0, Math.floor(ms))}ms`;
  const seconds = Math.floor(ms / 1000);
  /** @type {[number, string][]} */
  const units = [
    [Math.floor(seconds / 86400), "d"],
    [Math.floor(seconds / 3600) % 24, "h"],
    [Math.floor(seconds / 60) % 60, "m"],
    [seconds % 60, "s"],
  ];
  const first = units.findIndex(([value]) => value > 0);
  const shown = units.slice(first, first + 2).filter(([value]) => value > 0);
  return shown.map(([value, unit]) => `${value}${unit}`).join(" ");
}

/**
 * @param {number} unixMs
 * @returns {string}
 */
export function time(unixMs) {
  return isDate(unixMs) ? TIME.format(unixMs) : "–";
}

/**
 * @param {number} unixMs
 * @returns {string}
 */
export function dateAndTime(unixMs) {
  return isDate(unixMs) ? DATE_AND_TIME.format(unixMs) : "–";
}

/**
 * @param {number} unixMs
 * @returns {boolean}
 */
function isDate(unixMs) {
  return unixMs > 0 && !Number.isNaN(new Date(unixMs).valueOf());
}

/**
 * Escapes control characters and direction marks, with which one name could pose as another.
 * @param {string} text
 * @returns {string}
 */
export function visible(text) {
  return text.replace(/[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu, (mark) => `\\u{${mark.charCodeAt(0).toString(16)}}`);
}
