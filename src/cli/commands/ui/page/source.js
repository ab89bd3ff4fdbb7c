// Polls the JSON API of `fencepost ui`.

/** @import { Problem, Reading } from "./types.js" */

import { secret } from "./address.js";

/** The server answers within two seconds, even if the cluster does not. The rest is for a slow tunnel. */
const TIMEOUT_MS = 10_000;

/** @type {Problem} */
const DISCONNECTED = { kind: "disconnected", message: "fencepost ui does not answer." };

/**
 * The latest reading of one path. It has at most one request in progress.
 * @template T
 */
export class Source {
  /** @type {Reading<T>} */
  reading = { data: null, age_ms: 0, stale: false, error: null };
  /** @type {string | null} */
  #url = null;
  #isRunning = false;
  /** Whether `reading` is still that of an earlier URL. */
  #isForeign = false;
  /** Whether polling has stopped since `reading` arrived. */
  #hasStopped = false;
  #receivedAt = 0;
  /** @type {AbortController | null} */
  #request = null;
  /** @type {number | undefined} */
  #timer;
  #intervalMs;
  #onChange;

  /**
   * @param {number} intervalMs
   * @param {() => void} onChange
   */
  constructor(intervalMs, onChange) {
    this.#intervalMs = intervalMs;
    this.#onChange = onChange;
  }

  /**
   * Chooses what to read, and whether to repeat it. A new URL is read once in any case.
   * @param {string | null} url
   * @param {boolean} isRunning
   */
  follow(url, isRunning) {
    const isNew = url !== this.#url;
    if (!isNew && isRunning === this.#isRunning) return;
    this.#url = url;
    this.#isRunning = isRunning;
    this.#isForeign ||= isNew;
    this.#hasStopped ||= !isRunning;
    this.#request?.abort();
    clearTimeout(this.#timer);
    if (url === null) this.clear();
    else if (this.#isForeign || isRunning) void this.#poll(url);
  }

  /**
   * The reading as the panels show it. While nothing renews it, it is stale and grows older.
   * @returns {Reading<T>}
   */
  get aged() {
    return this.#hasStopped ? { ...this.reading, age_ms: this.#age(), stale: true } : this.reading;
  }

  /**
   * Whether `reading` has data or an error, and is that of the present URL.
   * @returns {boolean}
   */
  get hasAnswer() {
    return !this.#isForeign && Boolean(this.reading.data ?? this.reading.error);
  }

  /** Forgets the reading. Otherwise it stays until the next one arrives, so that a search does not flicker. */
  clear() {
    this.reading = { data: null, age_ms: 0, stale: false, error: null };
  }

  /** @returns {number} */
  #age() {
    return this.reading.age_ms + performance.now() - this.#receivedAt;
  }

  /** @param {string} url */
  async #poll(url) {
    const request = (this.#request = new AbortController());
    const reading = await this.#read(url, request.signal);
    if (request.signal.aborted) return;
    this.reading = reading;
    this.#isForeign = false;
    this.#hasStopped = !this.#isRunning;
    this.#receivedAt = performance.now();
    const isLoading = !reading.data && !reading.error;
    if (this.#isRunning || (isLoading && !document.hidden)) {
      const pause = reading.data && !reading.stale ? this.#intervalMs : 1000;
      this.#timer = setTimeout(() => void this.#poll(url), pause);
    }
    this.#onChange();
  }

  /**
   * @param {string} url
   * @param {AbortSignal} cancel
   * @returns {Promise<Reading<T>>}
   */
  async #read(url, cancel) {
    try {
      const response = await fetch(url, {
        headers: { authorization: `Bearer ${secret()}` },
        signal: AbortSignal.any([cancel, AbortSignal.timeout(TIMEOUT_MS)]),
      });
      if (response.ok) {
        /** @type {unknown} */
        const reading = await response.json();
        return /** @type {Reading<T>} */ (reading);
      }
      const kind = response.status === 401 ? "secret" : "invalid";
      return { data: null, age_ms: 0, stale: false, error: { kind, message: (await response.text()).trim() } };
    } catch {
      return {
        data: this.#isForeign ? null : this.reading.data,
        age_ms: this.#age(),
        stale: true,
        error: DISCONNECTED,
      };
    }
  }
}
