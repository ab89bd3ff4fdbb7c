// The reads of a hold that depends on other resources: a semaphore or a shared lock. They share its wait.

import { nowMs } from "./clock.js";
import { Issuer } from "./gen/fencepost/v1/issuer_pb.js";
import type * as v1 from "./gen/fencepost/v1/issuer_pb.js";
import type { Session } from "./hold.js";
import { PrefixWatch } from "./prefix-watch.js";
import { isRetryable } from "./status.js";

/** Enough for all slots of either kind. A node weighs a List by the size that it asks for. */
const PAGE_SIZE = 256;

export interface Listing {
  grants: v1.Grant[];
  /** That of the first page. A watch from a later one could miss a change of the first. */
  header: v1.ResponseHeader | undefined;
}

export class Reader {
  readonly #waitEnd: number;

  constructor(
    private readonly session: Session,
    private readonly timeoutMs: number,
    waitMs: number,
  ) {
    this.#waitEnd = nowMs() + waitMs;
  }

  remainingWaitMs(): number {
    return Math.max(0, this.#waitEnd - nowMs());
  }

  inspect(
    request: { resource: string; holder?: string; afterToken?: bigint },
    signal: AbortSignal,
  ): Promise<v1.InspectResponse> {
    const limits = { signal, timeoutMs: this.timeoutMs };
    return this.#repeat(() => this.session.transport.call(Issuer.method.inspect, () => request, limits), signal);
  }

  /** Returns the grants of all pages. */
  async list(prefix: string, signal: AbortSignal, afterToken = 0n): Promise<Listing> {
    const { transport } = this.session;
    const limits = { signal, timeoutMs: this.timeoutMs };
    const request = { prefix, pageSize: PAGE_SIZE, pageToken: "", afterToken };
    const listing: Listing = { grants: [], header: undefined };
    do {
      const page = await this.#repeat(() => transport.call(Issuer.method.list, () => request, limits), signal);
      listing.grants.push(...page.grants);
      listing.header ??= page.header;
      request.pageToken = page.nextPageToken;
    } while (request.pageToken);
    return listing;
  }

  watch(prefix: string, read: Listing["header"], onEvents: (events: v1.WatchEvent[]) => void): PrefixWatch {
    return new PrefixWatch(this.session.transport, this.session.watches, prefix, read, onEvents);
  }

  /**
   * Outlasts an outage until the wait ends. It repeats whole calls, because one long call would keep other calls of the
   * client from their turn.
   */
  async #repeat<T>(call: () => Promise<T>, signal: AbortSignal): Promise<T> {
    for (;;) {
      try {
        return await call();
      } catch (error) {
        if (!isRetryable(error) || signal.aborted || this.remainingWaitMs() === 0) throw error;
        this.session.transport.warn?.(error);
      }
    }
  }
}
