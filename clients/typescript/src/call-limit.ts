import { abortable, within } from "./clock.js";

/** Limits how many tasks run at once. The others wait in order. */
export class CallLimit {
  readonly #waiting = new Set<() => void>();

  constructor(private free: number) {}

  /** Runs `task` when its turn comes, unless `signal` aborts first. Without time left, it runs out of turn. */
  async run<T>(task: () => Promise<T>, signal?: AbortSignal, remainingMs?: () => number): Promise<T> {
    if (this.free > 0) this.free -= 1;
    else if (!(await this.acquire(signal, remainingMs))) return task();
    try {
      return await task();
    } finally {
      this.release();
    }
  }

  /** Waits for a permit, unless `signal` aborts first. Returns false, and no permit, if no time is left. */
  async acquire(signal?: AbortSignal, remainingMs?: () => number): Promise<boolean> {
    if (this.free > 0) {
      this.free -= 1;
      return true;
    }
    let admit = () => {};
    try {
      const turn = abortable(new Promise<void>((resolve) => this.#waiting.add((admit = resolve))), signal);
      while (remainingMs && this.#waiting.has(admit)) {
        await within(remainingMs(), turn);
        if (remainingMs() > 0 || !this.#waiting.delete(admit)) continue;
        admit(); // Removes the listener from the signal.
        return false;
      }
      await turn;
      return true;
    } catch (error) {
      // The permit may have come just after the cancellation.
      if (!this.#waiting.delete(admit)) this.release();
      throw error;
    }
  }

  release(): void {
    const [next] = this.#waiting;
    if (next) {
      this.#waiting.delete(next);
      next();
    } else {
      this.free += 1;
    }
  }
}
