// The recent events of a cluster in memory, and its watches.

import type { WatchEventKind, WatchRequest } from "../gen/fencepost/v1/issuer_pb.js";

/** A watch follows its read at once, so it needs only the events of the calls in between. */
const EVENTS_MAX = 4096;

export interface GrantEvent {
  kind: WatchEventKind;
  resource: string;
  holder: string;
  token: { value: bigint };
}

export type Watcher = (events: GrantEvent[]) => void;

export class MemoryHistory {
  /** The number of all events so far. It stands for the index of a log. */
  index = 0n;
  readonly #recent: GrantEvent[] = [];
  readonly #watchers = new Set<Watcher>();

  /** Sends the events in one message, so that no watcher sees a free resource during a hand-over. */
  publish(events: GrantEvent[]): void {
    this.index += BigInt(events.length);
    if (this.#recent.push(...events) > EVENTS_MAX) this.#recent.splice(0, EVENTS_MAX / 2);
    for (const watcher of this.#watchers) watcher(events);
  }

  /** Reports the events after the cursor. Returns the function that ends this, or nothing if some are forgotten. */
  watch({ what, after }: WatchRequest, notify: Watcher): (() => void) | undefined {
    const start = this.#recent.length - Number(this.index - (after?.index ?? this.index));
    if (start < 0) return undefined;
    const matches = ({ resource }: GrantEvent) =>
      what.case === "prefix" ? resource.startsWith(what.value) : resource === what.value;
    const watcher: Watcher = (events) => {
      if (events.some(matches)) notify(events.filter(matches));
    };
    notify(this.#recent.slice(start).filter(matches));
    this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }
}
