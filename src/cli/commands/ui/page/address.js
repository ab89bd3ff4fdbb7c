// The fragment of the page's address. It brings the secret, and holds the search, the order and the open lock.

/** @typedef {{ prefix: string, lock: string, order: string }} View */

// A browser keeps this storage apart for each port, unlike cookies.
const STORAGE_KEY = "fencepost-secret";

let secretOfLink = "";

/** @returns {string} */
export function secret() {
  try {
    return localStorage.getItem(STORAGE_KEY) ?? secretOfLink;
  } catch {
    return secretOfLink;
  }
}

/**
 * Returns what the address asks for. A secret moves from the address bar to the storage, where other tabs find it.
 * @returns {View}
 */
export function readAddress() {
  const fields = new URLSearchParams(location.hash.slice(1));
  const view = { prefix: fields.get("prefix") ?? "", lock: fields.get("lock") ?? "", order: fields.get("order") ?? "" };
  const given = fields.get("secret");
  if (given !== null) {
    secretOfLink = encodeURIComponent(given);
    try {
      localStorage.setItem(STORAGE_KEY, secretOfLink);
      history.replaceState(null, "", href(view));
    } catch {
      // The browser allows no storage. A reload then needs the link again.
    }
  }
  return view;
}

/**
 * @param {View} view
 * @returns {string}
 */
export function href(view) {
  const fields = new URLSearchParams(Object.entries(view).filter(([, value]) => value !== ""));
  return `#${fields.toString()}`;
}
