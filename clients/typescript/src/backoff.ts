const PAUSE_MS = 30;
const PAUSE_MS_MAX = 500;
/** Keeps a call that has outlasted a long outage able to notice a frozen node. */
const TIMEOUT_FACTOR_MAX = 16;

/** The pauses and timeouts of one call. They grow with each round, in which the call tries every node once. */
export class Backoff<Node> {
  /** The nodes that have failed in this round. */
  readonly tried = new Set<Node>();
  /** Counts from 1. */
  round = 1;
  timeoutFactor = 1;
  #pauseMs = PAUSE_MS;
  #timeouts = 0;
  /** Whether an earlier round had a timeout. */
  #hadTimeout = false;

  /**
   * An urgent call tries all nodes before it allows more time. Other calls allow more after each timeout, because
   * short attempts at one node after another only add to the work of a busy leader.
   */
  constructor(private readonly isUrgent: boolean) {}

  /** Records a failure at some of the `nodes`, and returns the pause before the next attempt. */
  next(failed: Node[], timedOut: boolean, nodes: Node[]): number {
    for (const node of failed) this.tried.add(node);
    if (timedOut) this.#timeouts += failed.length;
    if (timedOut && !this.isUrgent) this.#doubleTimeouts();
    const jitter = 1 - Math.random() / 4;
    if (nodes.some((node) => !this.tried.has(node))) return PAUSE_MS * jitter;

    // One timeout suggests a frozen node. Many or repeated ones suggest a slow network, even if other nodes are down.
    const isSlow = 2 * this.#timeouts >= nodes.length || (this.#timeouts > 0 && this.#hadTimeout);
    if (this.isUrgent && isSlow) this.#doubleTimeouts();
    this.#hadTimeout ||= this.#timeouts > 0;
    this.round += 1;
    this.tried.clear();
    this.#timeouts = 0;
    this.#pauseMs = Math.min(2 * this.#pauseMs, PAUSE_MS_MAX);
    return this.#pauseMs * jitter;
  }

  #doubleTimeouts(): void {
    this.timeoutFactor = Math.min(2 * this.timeoutFactor, TIMEOUT_FACTOR_MAX);
  }
}
