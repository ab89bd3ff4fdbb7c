import { abortable } from "./time.js";

/** Limits how many tasks run at once. The others wait in order. */
export class Semaphore {
  readonly #waiting = new Set<() => void>();

  constructor(private free: number) {}

  /** Runs `task` when its turn comes, unless `signal` aborts first. */
  async run<T>(task: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    let admit = () => {};
    try {
      if (this.free > 0) this.free -= 1;
      else await abortable(new Promise<void>((resolve) => this.#waiting.add((admit = resolve))), signal);
      return await task();
    } finally {
      // A task that was cancelled in the queue has no permit to pass on.
      if (!this.#waiting.delete(admit)) this.#release();
    }
  }

  #release(): void {
    const [next] = this.#waiting;
    if (next) {
      this.#waiting.delete(next);
      next();
    } else {
      this.free += 1;
    }
  }
}
