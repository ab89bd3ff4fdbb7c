// A watch that shortens a wait. It can fail or fall silent at any time, so its caller also polls.

import { abortable, nowMs, within } from "./clock.js";
import { Issuer, type ResponseHeader, type WatchEvent, type WatchResponse } from "./gen/fencepost/v1/issuer_pb.js";
import type { Transport } from "./transport.js";
import { DAY_MS } from "./validate.js";

/** The shortest pause between two reads. */
export const POLL_MS = 100;
/** The pause while the watch works. */
export const WATCHED_POLL_MS = 1000;
/** For each client. It leaves most of a node's 1,000 watches to callers that cannot poll instead. */
const WATCHES_MAX = 100;

export class PrefixWatch {
  readonly #stop = new AbortController();
  /** Whether the watch has answered, and is still open. */
  #works = false;
  #wake = () => {};

  /** Watches `prefix` from the response that had the header `read`. `onEvents` gets all events of one message. */
  constructor(
    transport: Transport,
    /** The open watches of the client. */
    open: Set<PrefixWatch>,
    prefix: string,
    read: ResponseHeader | undefined,
    onEvents: (events: WatchEvent[]) => void,
  ) {
    if (open.size >= WATCHES_MAX) return;
    open.add(this);
    const request = () => ({
      what: { case: "prefix" as const, value: prefix },
      after: { clusterId: read?.clusterId, index: read?.appliedIndex },
      pendingRevocations: true,
    });
    const onMessage = ({ events }: WatchResponse) => {
      this.#works = true;
      onEvents(events);
      this.#wake();
    };
    const parameters = { signal: this.#stop.signal, waitMs: DAY_MS, lane: "bypass" as const, isHint: true, onMessage };
    // It is never opened again: at a node's limit, each new watch would evict another.
    const onEnd = () => {
      open.delete(this);
      this.#works = false;
      this.#wake();
    };
    transport.call(Issuer.method.watch, request, parameters).then(onEnd, onEnd);
  }

  /** Pauses for `totalMs`, which it computes again after each message and at the end of the watch. */
  async pause(totalMs: (watchWorks: boolean) => number, signal: AbortSignal): Promise<void> {
    const started = nowMs();
    for (;;) {
      const restMs = started + totalMs(this.#works) - nowMs();
      if (restMs <= 0) return;
      await within(restMs, abortable(new Promise<void>((resolve) => (this.#wake = resolve)), signal));
      this.#wake(); // Removes the listener from the signal.
    }
  }

  close(): void {
    this.#stop.abort();
  }
}
