// Tells the window what the result of one attempt says about the cluster.

import type { Asker } from "./asker.js";
import { nowMs } from "./clock.js";
import type { AttemptObserver, Connection } from "./connection.js";
import type { Node } from "./node.js";
import type { Latency } from "./progress.js";
import type { Router } from "./router.js";
import { isTimeout } from "./status.js";
import type { CongestionWindow, Permit } from "./window.js";

/** A node that answers a Status so soon has CPU time to spare. */
const PROMPT_MS = 500;

/** What the calls of one client share. */
export interface CallContext {
  router: Router;
  window: CongestionWindow;
  latency: Latency;
  asker: Asker;
}

/** Once its request is sent, an attempt takes care of its permit. */
export class Attempt implements AttemptObserver {
  /** By `nowMs`. */
  readonly started = nowMs();
  /** How long the node may be silent. */
  timeoutMs = 0;
  /** How long the attempt may last while the node completes other calls. */
  limitMs = 0;
  /** Set when the request is sent. */
  connection?: Connection;

  /** Without a node, the attempt only waits for the cluster to be found. */
  constructor(
    private readonly context: CallContext,
    private readonly call: { waitMs: number; signal: AbortSignal | undefined },
    readonly node?: Node,
    private readonly permit?: Permit,
  ) {}

  onSent(connection: Connection): void {
    if (!this.connection) this.context.asker.ref();
    this.connection = connection;
    if (this.call.waitMs > 0) this.#awaitAcceptance(connection);
  }

  onEnd(connection: Connection, error?: Error): void {
    const { permit, started } = this;
    this.context.asker.unref();
    if (!error) {
      permit?.complete(nowMs() - started, connection.isCongested);
    } else if (this.call.signal?.aborted) {
      // The node still has the request. Callers with short deadlines would otherwise have no limit.
      if (this.call.waitMs === 0) this.#awaitAcceptance(connection);
    } else if (isTimeout(error) && connection.progress.isCompleting(started)) {
      permit?.free();
    } else {
      permit?.fail(nowMs() - started, error);
      if (isTimeout(error)) this.#askWhetherSlow(connection);
    }
  }

  #awaitAcceptance(connection: Connection): void {
    const { permit, started } = this;
    if (permit) connection.acceptance.add({ permit, started, ask: () => this.context.asker.ask(connection) });
  }

  /**
   * Finds out why a node was silent. A congested leader gets its calls back, because calls through its followers would
   * make it slower. A node with CPU time to spare may be stuck, or have slow commits, which need a large window.
   */
  #askWhetherSlow(connection: Connection): void {
    const { asker, latency, window } = this.context;
    const timedOutAt = nowMs();
    asker.ask(connection, ({ header, inTouch }) => {
      if (!inTouch) return;
      if (this.call.waitMs === 0) latency.note(timedOutAt - this.started);
      if (header?.congested || nowMs() - timedOutAt >= PROMPT_MS) {
        this.node!.failedAt = -Infinity;
      } else {
        window.open();
      }
    });
  }
}
