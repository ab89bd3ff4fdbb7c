import { setTimeout } from "node:timers/promises";

/** Node fires a longer timer at once. */
const TIMER_MS_MAX = 2 ** 31 - 1;

/**
 * A moment from which a lease counts.
 *
 * Node's monotonic clock stops while the machine is suspended, and the wall clock can step back. The larger of the two
 * elapsed times covers both. A forward step of the wall clock can end a lease early, which is safe.
 */
export class Instant {
  readonly #monotonic = performance.now();
  readonly #wall = Date.now();

  elapsedMs(): number {
    return Math.max(performance.now() - this.#monotonic, Date.now() - this.#wall);
  }
}

/** Sleeps, or throws the reason of `signal`. */
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  await setTimeout(Math.max(0, ms), undefined, { signal }).catch(() => signal?.throwIfAborted());
}

/** Awaits a promise that other callers share, or throws the reason of `signal`. */
export function abortable<T>(shared: Promise<T>, signal?: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal?.reason as Error);
    if (signal?.aborted) abort();
    signal?.addEventListener("abort", abort);
    shared.finally(() => signal?.removeEventListener("abort", abort)).then(resolve, reject);
  });
}

/** Awaits a promise for at most `ms`, and then throws `late`. The work behind the promise continues. */
export function within<T>(ms: number, late: Error, promise: Promise<T>): Promise<T> {
  const timer = new AbortController();
  const timeout = sleep(Math.min(ms, TIMER_MS_MAX), timer.signal).then(() => Promise.reject(late));
  return Promise.race([promise, timeout]).finally(() => timer.abort());
}
