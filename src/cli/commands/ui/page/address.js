// The fragment of the page's address. It brings the secret, and holds the search, the order, the page and the open lock.

/**
 * @typedef {object} View
 * @property {string} prefix
 * @property {string} order
 * @property {string[]} pages the tokens of the pages after the first, up to the one that is shown
 * @property {string} lock
 */

// A browser keeps its storage apart for each port, unlike cookies.
const SECRET_KEY = "fencepost-secret";
const REFUSED_VIEW_KEY = "fencepost-refused-view";

/** The secret of the link, if the browser allows no storage. A reload then needs the link again. */
let unstoredSecret = "";

/** @returns {string} */
export function secret() {
  return unstoredSecret || (withStorage((storage) => storage.getItem(SECRET_KEY)) ?? "");
}

/**
 * Returns what the address asks for. A secret moves from the address bar to the storage, where other tabs find it.
 * The printed link has no view. It keeps that of this tab, or else that of a tab that has lacked the secret.
 * @param {View} [current]
 * @returns {View}
 */
export function readAddress(current) {
  const fields = new URLSearchParams(location.hash.slice(1));
  const given = fields.get("secret");
  if (given === null) return parse(location.hash);
  const encoded = encodeURIComponent(given);
  withStorage((storage) => storage.setItem(SECRET_KEY, encoded));
  unstoredSecret = withStorage((storage) => storage.getItem(SECRET_KEY)) === encoded ? "" : encoded;
  const refused = withStorage((storage) => storage.getItem(REFUSED_VIEW_KEY));
  withStorage((storage) => storage.removeItem(REFUSED_VIEW_KEY));
  const view = fields.size > 1 ? parse(location.hash) : (current ?? parse(refused ?? ""));
  history.replaceState(null, "", href(view));
  return view;
}

/**
 * Keeps a view that cannot be shown without the secret, because the printed link may open in a new tab.
 * @param {View} view
 * @param {boolean} isRefused
 */
export function keepRefusedView(view, isRefused) {
  if (isRefused) withStorage((storage) => storage.setItem(REFUSED_VIEW_KEY, href(view)));
}

/**
 * @param {View} view
 * @returns {string}
 */
export function href({ prefix, order, pages, lock }) {
  const fields = [["prefix", prefix], ["order", order], ...pages.map((token) => ["page", token]), ["lock", lock]];
  return `#${new URLSearchParams(fields.filter(([, value]) => value !== "")).toString()}`;
}

/**
 * @param {string} fragment
 * @returns {View}
 */
function parse(fragment) {
  const fields = new URLSearchParams(fragment.slice(1));
  const order = fields.get("order") ?? "";
  // The list of the oldest locks has one page.
  const pages = order === "oldest" ? [] : fields.getAll("page");
  return { prefix: fields.get("prefix") ?? "", order, pages, lock: fields.get("lock") ?? "" };
}

/**
 * @template T
 * @param {(storage: Storage) => T} use
 * @returns {T | null} null if the browser allows no storage
 */
function withStorage(use) {
  try {
    return use(localStorage);
  } catch {
    return null;
  }
}
