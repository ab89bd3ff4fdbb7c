import { nowMs } from "./clock.js";

/** Each pause is up to twice as long, at random. */
const PAUSE_MS = 1000;
const PAUSE_MS_MAX = 16_000;
const RESET_MS = 60_000;

/** Limits how often timeouts of new work replace a silent connection to one node. Handshakes slow a busy node further. */
export class ReconnectPause {
  #replacedAt = -Infinity;
  #until = -Infinity;
  #nextMs = PAUSE_MS;

  /** Returns whether the connection may be replaced now, and starts the next pause if so. */
  tryReplace(isNewWork: boolean): boolean {
    const now = nowMs();
    if (isNewWork && now < this.#until) return false;
    if (now - this.#replacedAt > RESET_MS) this.#nextMs = PAUSE_MS;
    this.#replacedAt = now;
    this.#until = now + this.#nextMs * (1 + Math.random());
    this.#nextMs = Math.min(2 * this.#nextMs, PAUSE_MS_MAX);
    return true;
  }
}
