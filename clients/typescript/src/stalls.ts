import { Instant } from "./clock.js";

/** Timers of a healthy process can be so late. */
const STALL_MS_MIN = 250;

/** Adds up by how much one timer has been late, which is the time in which this process could not run. */
export class StallMeter {
  #earlierMs = 0;
  #timer?: { since: Instant; ms: number };

  /** Includes the present lateness, because other code may run before the timer after a stall. */
  totalMs(): number {
    const lateMs = this.#timer ? this.#timer.since.elapsedMs() - this.#timer.ms : 0;
    return this.#earlierMs + (lateMs >= STALL_MS_MIN ? lateMs : 0);
  }

  /** Notes that the timer is now due in `ms`, or has stopped. */
  expect(ms: number | undefined): void {
    this.#earlierMs = this.totalMs();
    this.#timer = ms === undefined ? undefined : { since: new Instant(), ms };
  }

  /** Returns a function that measures the stalls from now on. */
  start(): () => number {
    const beforeMs = this.totalMs();
    return () => this.totalMs() - beforeMs;
  }
}
