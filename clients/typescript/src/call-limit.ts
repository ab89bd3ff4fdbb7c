import { abortable, within } from "./clock.js";

/** Lets another task run until `pause` has ended. Returns when this one may continue, or has no time left. */
export type Suspend = (pause: Promise<void>, remainingMs: () => number) => Promise<void>;

/** Limits how many tasks run at once. The others wait in order. */
export class CallLimit {
  readonly #waiting = new Set<() => void>();
  /** The tasks that continue after a pause. They go first, because they have had their turn. */
  readonly #resuming = new Set<() => void>();

  constructor(private free: number) {}

  /** Runs `task` when its turn comes, unless `signal` aborts first. Without time left, it runs out of turn. */
  async run<T>(task: (suspend: Suspend) => Promise<T>, signal?: AbortSignal, remainingMs?: () => number): Promise<T> {
    let hasPermit = true;
    if (this.free > 0) this.free -= 1;
    else hasPermit = await this.acquire(signal, remainingMs);
    try {
      return await task(async (pause, restMs) => {
        if (hasPermit) this.release();
        hasPermit = false;
        await pause;
        hasPermit = await this.acquire(signal, restMs, this.#resuming);
      });
    } finally {
      if (hasPermit) this.release();
    }
  }

  /** Waits for a permit, unless `signal` aborts first. Returns false, and no permit, if no time is left. */
  async acquire(signal?: AbortSignal, remainingMs?: () => number, queue = this.#waiting): Promise<boolean> {
    if (this.free > 0) {
      this.free -= 1;
      return true;
    }
    let admit = () => {};
    try {
      const turn = abortable(new Promise<void>((resolve) => queue.add((admit = resolve))), signal);
      while (remainingMs && queue.has(admit)) {
        await within(remainingMs(), turn);
        if (remainingMs() > 0 || !queue.delete(admit)) continue;
        admit(); // Removes the listener from the signal.
        return false;
      }
      await turn;
      return true;
    } catch (error) {
      // The permit may have come just after the cancellation.
      if (!queue.delete(admit)) this.release();
      throw error;
    }
  }

  release(): void {
    const queue = this.#resuming.size > 0 ? this.#resuming : this.#waiting;
    const [next] = queue;
    if (next) {
      queue.delete(next);
      next();
    } else {
      this.free += 1;
    }
  }
}
