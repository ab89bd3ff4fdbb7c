import { sleep } from "./clock.js";
import type { Connection } from "./connection.js";
import { Cluster } from "./gen/fencepost/v1/cluster_pb.js";
import { SLOW_TIMEOUT_MS_MAX } from "./progress.js";

const FAILURE_PAUSE_MS = 500;

/**
 * Measures queueing delays with a Status in the background.
 *
 * An open call keeps the process alive, and grpc-js cannot change that. So these calls last only while something else
 * of the client does so too, which calls `ref` at its start and `unref` at its end.
 */
export class DelaySampler {
  readonly #measuring = new Map<Connection, AbortController>();
  #refs = 0;

  ref(): void {
    this.#refs += 1;
  }

  unref(): void {
    this.#refs -= 1;
    if (this.#refs === 0 && this.#measuring.size > 0) for (const stop of this.#measuring.values()) stop.abort();
  }

  /** Does nothing while the connection has such a call. A failure means nothing: the other calls notice a dead node. */
  measure(connection: Connection): void {
    if (this.#refs === 0 || !connection.isOpen || this.#measuring.has(connection)) return;
    const stop = new AbortController();
    const options = { timeoutMs: SLOW_TIMEOUT_MS_MAX, signal: stop.signal, isBackground: true, isNewWork: true };
    this.#measuring.set(connection, stop);
    void connection
      .send(Cluster.method.status, {}, options)
      .catch(() => sleep(FAILURE_PAUSE_MS, undefined, true))
      .finally(() => this.#measuring.delete(connection));
  }
}
