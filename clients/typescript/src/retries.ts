// Whether, where and when one call makes its next attempt.

import { Attempt, type CallContext } from "./attempt.js";
import { Backoff } from "./backoff.js";
import { nowMs, sleep } from "./clock.js";
import type { CallFailedError } from "./errors.js";
import { Issuer } from "./gen/fencepost/v1/issuer_pb.js";
import type { Node } from "./node.js";
import { SLOW_TIMEOUT_MS_MAX, URGENT_TIMEOUT_MS_MAX } from "./progress.js";
import {
  isLimited,
  isNodeAtLimit,
  isOverloaded,
  isRecall,
  isRetryable,
  isTimeout,
  OldCredentialsError,
  StatusError,
  StreamEndedError,
} from "./status.js";
import type { Lane } from "./transport.js";
import type { Permit } from "./window.js";

/** Cleanup must notice soon that a node accepts calls again. */
const BACKGROUND_PAUSE_MS_MAX = 1000;
/** A waiting attempt that stayed open for so long was healthy, so its failure begins a new outage. */
const HEALTHY_MS = 10_000;
/** Longer than an election. */
const WARNING_DELAY_MS = 3000;
/** A node recalls no call that is younger than 1 s. Repeating a much younger one at once could be an endless loop. */
const RECALL_AGE_MS_MIN = 500;
/** Longer than the cluster keeps the position of a waiter without a call. */
const POSITION_MS = 5000;
/** After a limit, an attempt with less time could time out. That would hide the cause, and count against the node. */
const LAST_ATTEMPT_MS_MIN = 200;

interface RetriedCall {
  method: string;
  /** By `nowMs`. */
  begun: number;
  timeoutMs: number;
  waitMs: number;
  signal: AbortSignal | undefined;
  isRenewal: boolean;
  isBackground: boolean | undefined;
  /** That of the first attempt. */
  lane: Lane | "bypass";
}

export class Retries {
  lastError?: StatusError;
  /** Whether any attempt can have had an effect. */
  canHaveHadEffect = false;
  #waitEnd: number;
  #lane: Lane | "bypass";
  /** Until then, a waiter may have a position in the queue. */
  #positionUntil = -Infinity;
  #backoff: Backoff<Node>;
  #failingSince: number;
  #retryAt?: Node;
  #timeouts = 0;

  constructor(
    private readonly context: CallContext,
    readonly call: RetriedCall,
  ) {
    // The cluster allows for slow clocks, so its waits are slightly longer.
    this.#waitEnd = call.begun + call.waitMs + call.waitMs / 256;
    this.#lane = call.lane;
    this.#backoff = this.#newBackoff();
    this.#failingSince = call.begun;
    // Such a call continues a request that is in the queue.
    if (call.waitMs > 0 && call.lane === "immediate") {
      this.canHaveHadEffect = true;
      this.#positionUntil = call.begun + POSITION_MS;
    }
  }

  /** False for urgent calls: renewals, cleanup, and the retries of a waiter or a watch that a node may have accepted. */
  get isNewWork(): boolean {
    return !this.call.isRenewal && !this.call.isBackground && !this.#mayHavePosition;
  }

  /** That of the next attempt. The promise "Fair" outranks the window, so a waiter with a position does not wait. */
  get lane(): Lane | "bypass" {
    return this.#mayHavePosition ? "immediate" : this.#lane;
  }

  get #mayHavePosition(): boolean {
    return this.call.waitMs > 0 && this.canHaveHadEffect && nowMs() < this.#positionUntil;
  }

  get timeoutFactor(): number {
    return this.#backoff.timeoutFactor;
  }

  remainingMs(): number {
    return this.#waitEnd + this.call.timeoutMs - nowMs();
  }

  postpone(ms: number): void {
    this.#waitEnd += ms;
    this.#failingSince += ms;
  }

  /** Without a node, the attempt only waits for the cluster to be found. */
  startAttempt(attemptMs: number, node?: Node, permit?: Permit): Attempt {
    const attempt = new Attempt(this.context, this.call, node, permit);
    const ownMs = attemptMs * this.timeoutFactor;
    // A waiter has its probes, and a regular renewal must try several nodes within its lease.
    if (!node || !permit || this.call.waitMs > 0) {
      attempt.limitMs = attempt.timeoutMs = ownMs + Math.max(0, this.#waitEnd - attempt.started);
      return attempt;
    }
    const slowMs = this.context.latency.timeoutMs;
    attempt.timeoutMs = Math.max(ownMs, this.isNewWork ? slowMs : Math.min(slowMs, URGENT_TIMEOUT_MS_MAX));
    // A claim needs time for another attempt.
    const longestMs = this.#lane === "immediate" ? 2 * ownMs : Math.min(this.remainingMs() / 2, SLOW_TIMEOUT_MS_MAX);
    // Only with a short deadline does a node report NO_LEADER before the timeout.
    attempt.limitMs = Math.max(attempt.timeoutMs, this.context.window.isInOutage ? 0 : longestMs);
    return attempt;
  }

  chooseNode(): Node {
    return this.#retryAt ?? this.context.router.choose(this.#backoff.tried, this.#backoff.round);
  }

  /** Sends a retry to the node that other calls have found. */
  followOthers(): void {
    if (this.lastError) this.#retryAt = this.context.router.choose(new Set());
  }

  /** Whether the node is only slow, has recalled a waiter or reports a limit, so that the failure does not count against it. */
  isExcused({ node, connection, started }: Attempt, error: StatusError): boolean {
    if (!node || !connection) return false;
    // The leader decides on the limits of an Acquire, so no other node would accept it. Those of watches are per node.
    if (isLimited(error))
      return this.call.method === Issuer.method.acquire.name && !this.context.router.mayBeForeign(node);
    if (isTimeout(error)) return connection.progress.isCompleting(started);
    // A leader that is cut off fills up too, and an urgent call cannot wait until it notices.
    if (isOverloaded(error))
      return node === this.context.router.leader && (this.isNewWork || connection.progress.isCompleting());
    return this.call.waitMs > 0 && isRecall(error);
  }

  /** Returns when to retry, or throws the error that ends the call. */
  decide(attempt: Attempt, error: unknown, isExcused: boolean): "now" | "after a pause" {
    if (!isRetryable(error)) throw error;
    const { node, started } = attempt;
    const isRecalled = isExcused && isRecall(error);
    if (!isRecalled) this.lastError = error;
    if (this.#lane === "new" && !isRecalled) this.#lane = "begun";
    if (node && this.call.waitMs > 0) {
      if (!isNodeAtLimit(error)) this.#positionUntil = nowMs() + POSITION_MS;
      const wasHealthy = nowMs() - started > HEALTHY_MS;
      if (wasHealthy) this.#backoff = this.#newBackoff();
      if (wasHealthy || isRecalled) this.#failingSince = nowMs();
    }
    const isDue = staysAtNode(error) || (isRecalled && nowMs() - started >= RECALL_AGE_MS_MIN);
    this.#retryAt = this.#nextNode(node, error, isExcused);
    return node && isDue && this.remainingMs() > 0 ? "now" : "after a pause";
  }

  /** Whether the wait continues, although its attempts have failed for some time. */
  waitsInOutage(): boolean {
    const now = nowMs();
    return now < this.#waitEnd && now - this.#failingSince > Math.min(this.call.timeoutMs, WARNING_DELAY_MS);
  }

  /** Waits until the next attempt is due. Throws if the time of the call ends first. */
  async pause(attempt: Attempt, error: StatusError): Promise<void> {
    const { node, connection, started, timeoutMs } = attempt;
    const { begun, signal, isBackground } = this.call;
    // Cleanup lets only one of its calls continue after a failure.
    if (this.#lane === "cleanup") this.#lane = "immediate";
    // A node that runs out of time reports this just before the deadline, possibly as UNAVAILABLE.
    const timedOut = isTimeout(error) || nowMs() - started > timeoutMs / 2;
    // A NAT forgets all connections, and a timeout at each of five nodes can outlast a lease.
    if (isTimeout(error) && !connection?.progress.isCompleting(started) && ++this.#timeouts === 2)
      for (const each of this.context.router.nodes) each.retireIfSilentSince(begun);
    // For a call that stays at its node, each attempt is a round.
    const nodes = node && node === this.#retryAt ? [node] : this.context.router.nodesOf(this.#backoff.round);
    const backoffMs = this.#backoff.next(node ? [node] : nodes, timedOut, nodes);
    const jitter = this.isNewWork && isOverloaded(error) ? 1 + Math.random() / 2 : 1;
    const askedMs = (Number(error.info?.retry_after_ms) || 0) * jitter;
    const pauseMs = Math.max(backoffMs, isBackground ? Math.min(askedMs, BACKGROUND_PAUSE_MS_MAX) : askedMs);
    const isLast = pauseMs + (this.isNewWork && isLimited(error) ? LAST_ATTEMPT_MS_MIN : 0) >= this.remainingMs();
    const pausedAt = nowMs();
    await sleep(isLast ? this.remainingMs() : pauseMs, signal, isBackground);
    if (isLast || this.remainingMs() <= 0) throw this.timeoutError(error);
    if (this.#retryAt && this.#retryAt.failedAt > pausedAt) this.#retryAt = undefined;
  }

  timeoutError(cause: StatusError): CallFailedError {
    const { method, waitMs, timeoutMs } = this.call;
    const failure = `${method} did not succeed within ${Math.round(waitMs + timeoutMs)} ms`;
    return new StatusError(`${failure}: ${this.context.router.explain(cause)}`, cause.code, cause.info);
  }

  #newBackoff(): Backoff<Node> {
    return new Backoff(this.call.isRenewal || this.call.waitMs > 0);
  }

  /** Returns nothing if the router chooses the node for the next attempt. */
  #nextNode(node: Node | undefined, error: StatusError, isExcused: boolean): Node | undefined {
    if (staysAtNode(error)) return node;
    if (isExcused) return this.isNewWork || !isTimeout(error) ? node : undefined;
    // Another follower would only forward the call.
    const { leader } = this.context.router;
    return this.isNewWork && isOverloaded(error) && leader && !this.#backoff.tried.has(leader) ? leader : undefined;
  }
}

/** Proxies also cut the streams of healthy nodes. A dead node refuses the single call that follows. */
export function staysAtNode(error: StatusError): boolean {
  return error instanceof StreamEndedError || error instanceof OldCredentialsError;
}
