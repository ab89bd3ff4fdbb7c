import { sleep } from "./clock.js";
import type { Connection } from "./connection.js";
import { Cluster, type StatusResponse } from "./gen/fencepost/v1/cluster_pb.js";
import { SLOW_TIMEOUT_MS_MAX } from "./progress.js";

const FAILURE_PAUSE_MS = 500;

/**
 * Calls Status in the background, to learn about requests that have no response.
 *
 * An open call keeps the process alive, and grpc-js cannot change that. So these calls last only while something else
 * of the client does so too, which calls `ref` at its start and `unref` at its end.
 */
export class Asker {
  readonly #asking = new Map<Connection, AbortController>();
  #refs = 0;

  ref(): void {
    this.#refs += 1;
  }

  unref(): void {
    this.#refs -= 1;
    if (this.#refs === 0 && this.#asking.size > 0) for (const stop of this.#asking.values()) stop.abort();
  }

  /** Does nothing while the connection has such a call. A failure means nothing: the other calls notice a dead node. */
  ask(connection: Connection, onAnswer?: (state: StatusResponse) => void): void {
    if (this.#refs === 0 || !connection.isOpen || this.#asking.has(connection)) return;
    const stop = new AbortController();
    const options = { timeoutMs: SLOW_TIMEOUT_MS_MAX, signal: stop.signal, isBackground: true, isNewWork: true };
    this.#asking.set(connection, stop);
    void connection
      .send(Cluster.method.status, {}, options)
      .then(onAnswer, () => (stop.signal.aborted ? undefined : sleep(FAILURE_PAUSE_MS, undefined, true)))
      .finally(() => this.#asking.delete(connection));
  }
}
