import { abortable } from "./clock.js";

/** Limits how many tasks run at once. The others wait in order. */
export class CallLimit {
  readonly #waiting = new Set<() => void>();

  constructor(private free: number) {}

  /** Runs `task` when its turn comes, unless `signal` aborts first. */
  async run<T>(task: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    if (this.free > 0) this.free -= 1;
    else await this.acquire(signal);
    try {
      return await task();
    } finally {
      this.release();
    }
  }

  /** Waits for a permit, unless `signal` aborts first. */
  async acquire(signal?: AbortSignal): Promise<void> {
    let admit = () => {};
    try {
      if (this.free > 0) this.free -= 1;
      else await abortable(new Promise<void>((resolve) => this.#waiting.add((admit = resolve))), signal);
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
