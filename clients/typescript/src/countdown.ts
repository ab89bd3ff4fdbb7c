import { after, CLOCK_CHECK_MS, onAbort } from "./clock.js";
import { InvalidArgumentError } from "./errors.js";
import type { Grant } from "./lease.js";

/** The time that a lease or a group has left, and the signals that wait for its end. */
export class Countdown {
  /** By notice. Calls with the same notice share a signal, so a job can ask at each of its steps. */
  readonly #pending = new Map<number, AbortController>();
  #cancelTimer?: () => void;
  #isListening = false;

  /** The grants have the same TTL. */
  constructor(private readonly grants: readonly Grant[]) {}

  remainingMs(): number {
    return Math.floor(Math.min(...this.grants.map((grant) => grant.usableMs())));
  }

  runningOut(noticeMs: unknown): AbortSignal {
    const ms = validNotice(noticeMs, this.grants[0]!);
    const controller = this.#pending.get(ms) ?? new AbortController();
    this.#pending.set(ms, controller);
    if (!this.#isListening) {
      this.#isListening = true;
      for (const grant of this.grants) onAbort(grant.signal, () => this.review());
    }
    this.review();
    return controller.signal;
  }

  /** Aborts the signals that are due, and sets the timer for the others. */
  review(): void {
    if (this.#pending.size === 0) return;
    const leftMs = this.remainingMs();
    const ended = this.grants.find((grant) => !grant.isLive());
    let nextMs = CLOCK_CHECK_MS;
    for (const [noticeMs, controller] of [...this.#pending]) {
      if (ended || leftMs < noticeMs) {
        this.#pending.delete(noticeMs);
        const message = `less than ${noticeMs} ms of the hold are left`;
        controller.abort(ended ? ended.signal.reason : new DOMException(message, "TimeoutError"));
      } else {
        nextMs = Math.min(nextMs, leftMs - noticeMs);
      }
    }
    // Listeners may have called this method again.
    this.#cancelTimer?.();
    if (this.#pending.size > 0) this.#cancelTimer = after(nextMs, () => this.review(), true);
  }
}

/** Refuses a notice that a healthy lease could reach. Returns whole milliseconds, rounded up. */
function validNotice(ms: unknown, { ttlMs, marginMs }: Grant): number {
  const renewalMs = Math.min(ttlMs / 12, 1000);
  const maxMs = Math.floor((2 * ttlMs) / 3 - marginMs - renewalMs);
  if (typeof ms === "number" && ms >= 0 && ms <= maxMs) return Math.ceil(ms);
  const given = typeof ms === "number" ? ms : `of type ${typeof ms}`;
  const rule = `must be a number from 0 to ${maxMs} ms with a TTL of ${ttlMs} ms`;
  throw new InvalidArgumentError("noticeMs", `${rule}, but is ${given}; a longer notice needs a longer TTL`);
}
