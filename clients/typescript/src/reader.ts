// The reads of a hold that depends on other resources: a semaphore or a shared lock. They share its wait.

import { nowMs } from "./clock.js";
import { Issuer } from "./gen/fencepost/v1/issuer_pb.js";
import type * as v1 from "./gen/fencepost/v1/issuer_pb.js";
import type { Hold, Session } from "./hold.js";
import { pages } from "./listing.js";
import { PrefixWatch } from "./prefix-watch.js";
import { isRetryable } from "./status.js";
import type { CallParameters } from "./transport.js";

export interface Listing {
  grants: v1.Grant[];
  /** That of the first page. A watch from a later one could miss a change of the first. */
  header: v1.ResponseHeader | undefined;
}

export class Reader {
  /** The last outage that a read has found, until one succeeds. */
  outage?: Error;
  readonly #waitEnd: number;

  constructor(
    private readonly session: Session,
    private readonly hold: Hold,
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
    return this.#repeat((limits) => this.session.transport.call(Issuer.method.inspect, () => request, limits), signal);
  }

  /** Returns the grants of all pages. A node weighs a List by the size that it asks for. */
  async list(prefix: string, pageSize: number, signal: AbortSignal, afterToken = 0n): Promise<Listing> {
    const { transport } = this.session;
    const read = (pageToken: string) => {
      const request = () => ({ prefix, pageSize, pageToken, afterToken });
      return this.#repeat((limits) => transport.call(Issuer.method.list, request, limits), signal);
    };
    const listing: Listing = { grants: [], header: undefined };
    for await (const page of pages(read)) {
      listing.grants.push(...page.grants);
      listing.header ??= page.header;
    }
    return listing;
  }

  /** Marks the next read as a poll, which waits behind the calls of other holds. */
  startPoll(): void {
    this.hold.startPoll();
  }

  watch(prefix: string, read: Listing["header"], onEvents: (events: v1.WatchEvent[]) => void): PrefixWatch {
    return new PrefixWatch(this.session.transport, this.session.watches, prefix, read, onEvents);
  }

  /** Outlasts an outage until the wait ends. */
  async #repeat<T>(call: (limits: CallParameters<unknown>) => Promise<T>, signal: AbortSignal): Promise<T> {
    const { timeoutMs, latest, noteOutage: afterOutage } = this.hold;
    const onOutage = (error: Error) => (this.outage = error);
    for (;;) {
      try {
        const response = await call({ signal, timeoutMs, lane: this.hold.nextLane(), latest, onOutage, afterOutage });
        this.outage = undefined;
        return response;
      } catch (error) {
        if (!isRetryable(error) || signal.aborted || this.remainingWaitMs() === 0) throw error;
        this.session.transport.warn?.(error);
      }
    }
  }
}
