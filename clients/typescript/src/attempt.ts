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
    const { asker } = this.context;
    this.connection = connection;
    asker.ref();
    if (this.permit && this.call.waitMs > 0) connection.acceptance.add(this.permit, this.started, asker);
  }

  onEnd(connection: Connection, error?: Error): void {
    const { permit, started } = this;
    const { asker } = this.context;
    asker.unref();
    if (!error) {
      permit?.complete(nowMs() - started, connection.isCongested);
    } else if (this.call.signal?.aborted) {
      // The node still has the request. Callers with short deadlines would otherwise have no limit.
      if (permit && this.call.waitMs === 0) connection.acceptance.add(permit, started, asker);
    } else if (isTimeout(error) && connection.progress.isCompleting(started)) {
      permit?.free();
    } else {
      permit?.fail(nowMs() - started, error);
      if (isTimeout(error)) this.#askWhetherSlow(connection);
    }
  }

  /**
   * Takes back the effects of a timeout if the node turns out to work. Calls through its followers would make a leader
   * slower. If the node even has CPU time to spare, commits are slow, and need a large window.
   */
  #askWhetherSlow(connection: Connection): void {
    const { asker, latency, window } = this.context;
    const timedOutAt = nowMs();
    asker.ask(connection, ({ header, inTouch }) => {
      if (!inTouch) return;
      this.node!.failedAt = -Infinity;
      if (header?.congested || nowMs() - timedOutAt >= PROMPT_MS) return;
      if (this.call.waitMs === 0) latency.note(timedOutAt - this.started);
      window.open();
    });
  }
}
