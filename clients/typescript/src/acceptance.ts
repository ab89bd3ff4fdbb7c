import { after, nowMs } from "./clock.js";
import type { StatusResponse } from "./gen/fencepost/v1/cluster_pb.js";
import type { Permit } from "./window.js";

/** How often a connection may ask about its waiters. Most responses come sooner. */
const ACCEPT_INTERVAL_MS = 10;
/** The same for a node that is congested, or cannot accept them. */
const SLOW_ACCEPT_INTERVAL_MS = 200;
/** How long a request keeps its permit at a node with a backlog. */
const BACKLOG_ACCEPT_MS = 500;
/** The same at any node. */
const ACCEPT_MS_MAX = 2000;

interface UnacceptedRequest {
  permit: Permit;
  /** By `nowMs`. */
  started: number;
  /** Calls Status on its connection. */
  ask: () => void;
}

/**
 * The requests on one connection that may get no response for long: waiters, and those whose callers have left. Each
 * keeps its permit until the node has accepted it, which means that it has begun to process it.
 */
export class Acceptance {
  /** A check is due unless it is empty. */
  #unaccepted: UnacceptedRequest[] = [];
  /** The earliest time to ask about them. */
  #askAt = -Infinity;

  add(request: UnacceptedRequest): void {
    if (this.#unaccepted.push(request) === 1) this.#checkLater();
  }

  /** Frees the permits of the requests that were sent before a Status, if the node has accepted them. */
  noteStatus(askedAt: number, { header, inTouch, backlog }: StatusResponse): void {
    const now = nowMs();
    const isCongested = Boolean(header?.congested);
    this.#askAt = inTouch && !isCongested ? now : now + SLOW_ACCEPT_INTERVAL_MS;
    if (!inTouch) return;
    for (const { permit, started } of this.#unaccepted) {
      if (started >= askedAt || (backlog > 0n && now - started < BACKLOG_ACCEPT_MS)) continue;
      // A waiter that returns again and again is no progress.
      if (permit.lane === "immediate") permit.free();
      else permit.complete(now - started, isCongested);
    }
  }

  #checkLater(): void {
    after(ACCEPT_INTERVAL_MS, () => this.#check(), true);
  }

  /** Asks the node while other calls need the permits. Otherwise the probes of the waiters suffice. */
  #check(): void {
    const now = nowMs();
    for (const { permit, started } of this.#unaccepted) if (now - started >= ACCEPT_MS_MAX) permit.free();
    this.#unaccepted = this.#unaccepted.filter(({ permit }) => !permit.hasLeft);
    const [oldest] = this.#unaccepted;
    if (!oldest) return;
    const isDue = now >= Math.max(this.#askAt, oldest.started + ACCEPT_INTERVAL_MS);
    if (isDue && oldest.permit.window.hasQueue) oldest.ask();
    this.#checkLater();
  }
}
