import { nowMs, sleep } from "./clock.js";

export const RETRIES_MAX = 100;
/** No call completes in an outage, so time adds retries too. */
const RETRIES_PER_MS = 5 / 1000;
/** Each pause is up to twice as long, at random. */
const PAUSE_MS = 250;

/** The retries that the new work of one client may make. Without a limit, they would keep a busy cluster overloaded. */
export class RetryBudget {
  #retries = RETRIES_MAX;
  #refilledAt = nowMs();

  onCompletion(): void {
    this.#retries = Math.min(this.#retries + 1, RETRIES_MAX);
  }

  tryTake(): boolean {
    const now = nowMs();
    this.#retries = Math.min(this.#retries + (now - this.#refilledAt) * RETRIES_PER_MS, RETRIES_MAX);
    this.#refilledAt = now;
    if (this.#retries < 1) return false;
    this.#retries -= 1;
    return true;
  }

  /** Pauses until it can take a retry. Returns false if `untilMs` comes first, by `nowMs`. */
  async take(untilMs: number, signal: AbortSignal | undefined): Promise<boolean> {
    while (nowMs() < untilMs) {
      await sleep(Math.min(PAUSE_MS * (1 + Math.random()), untilMs - nowMs()), signal);
      if (this.tryTake()) return true;
    }
    return false;
  }
}
