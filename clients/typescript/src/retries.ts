// Whether, where and when one call makes its next attempt.

import { status } from "@grpc/grpc-js";

import { Backoff } from "./backoff.js";
import { nowMs, sleep } from "./clock.js";
import { CallFailedError } from "./errors.js";
import type { Node } from "./node.js";
import type { Router } from "./router.js";
import { isRetryable, OldCredentialsError, StatusError, StreamEndedError } from "./status.js";

/** Cleanup must notice soon that a node accepts calls again. */
const BACKGROUND_PAUSE_MS_MAX = 1000;
/** A waiting attempt that stayed open for so long was healthy, so its failure begins a new outage. */
const HEALTHY_MS = 10_000;
/** Longer than an election. */
const WARNING_DELAY_MS = 3000;

interface RetriedCall {
  method: string;
  /** By `nowMs`. */
  begun: number;
  timeoutMs: number;
  waitMs: number;
  isUrgent: boolean;
  isBackground: boolean | undefined;
}

export interface Attempt {
  /** By `nowMs`. */
  started: number;
  limitMs: number;
  /** Set when the request is sent. */
  node?: Node;
}

export class Retries {
  lastError?: StatusError;
  readonly #waitEnd: number;
  #backoff: Backoff<Node>;
  #failingSince: number;
  #retryAt?: Node;
  #timeouts = 0;
  /** The nodes that have failed, from the first one that lacks the method. */
  #triedForMethod?: Set<Node>;

  constructor(
    private readonly router: Router,
    readonly call: RetriedCall,
  ) {
    // The cluster allows for slow clocks, so its waits are slightly longer.
    this.#waitEnd = call.begun + call.waitMs + call.waitMs / 256;
    this.#backoff = new Backoff(call.isUrgent);
    this.#failingSince = call.begun;
  }

  get timeoutFactor(): number {
    return this.#backoff.timeoutFactor;
  }

  remainingMs(): number {
    return this.#waitEnd + this.call.timeoutMs - nowMs();
  }

  startAttempt(attemptMs: number): Attempt {
    const started = nowMs();
    return { started, limitMs: attemptMs * this.timeoutFactor + Math.max(0, this.#waitEnd - started) };
  }

  chooseNode(): Node {
    return this.#retryAt ?? this.router.choose(this.#triedForMethod ?? this.#backoff.tried, this.#backoff.round);
  }

  /** Skips a node that lacks the method. Throws if no other is left. */
  skipOldNode(node: Node): void {
    (this.#triedForMethod ??= new Set()).add(node);
    this.#throwIfAllAreOld();
  }

  /** Returns when to retry, or throws the error that ends the call. `reachedAt` is that of the transport. */
  decide({ node, started }: Attempt, error: unknown, reachedAt: number): "now" | "after a pause" {
    if (!isRetryable(error)) throw error;
    this.lastError = error;
    if (node && this.call.waitMs > 0) {
      const wasHealthy = nowMs() - started > HEALTHY_MS;
      if (wasHealthy) this.#backoff = new Backoff(this.call.isUrgent);
      // A healthy node recalls its waiters with this error. If there is an outage, the next attempts will show it.
      const mayBeRecall = error.info?.reason === "UNKNOWN_OUTCOME" && reachedAt > started;
      if (wasHealthy || mayBeRecall) this.#failingSince = nowMs();
    }
    this.#retryAt = staysAtNode(error) ? node : undefined;
    if (this.#retryAt && this.remainingMs() > 0) return "now";
    if (node) this.#triedForMethod?.add(node);
    this.#throwIfAllAreOld();
    return "after a pause";
  }

  /** Whether the wait continues, although its attempts have failed for some time. */
  waitsInOutage(): boolean {
    const now = nowMs();
    return now < this.#waitEnd && now - this.#failingSince > Math.min(this.call.timeoutMs, WARNING_DELAY_MS);
  }

  /** Waits until the next attempt is due. Throws if the time of the call ends first. */
  async pause({ node, started, limitMs }: Attempt, error: StatusError, signal: AbortSignal | undefined): Promise<void> {
    const { begun, isBackground } = this.call;
    // A node that runs out of time reports this just before the deadline, possibly as UNAVAILABLE.
    const timedOut = error.code === status.DEADLINE_EXCEEDED || nowMs() - started > limitMs / 2;
    // A NAT forgets all connections, and a timeout at each of five nodes can outlast a lease.
    if (error.code === status.DEADLINE_EXCEEDED && ++this.#timeouts === 2)
      for (const each of this.router.nodes) each.retireIfSilentSince(begun);
    const nodes = this.router.nodesOf(this.#backoff.round);
    const backoffMs = this.#backoff.next(node ? [node] : nodes, timedOut, nodes);
    const askedMs = Number(error.info?.retry_after_ms) || 0;
    const pauseMs = Math.max(backoffMs, isBackground ? Math.min(askedMs, BACKGROUND_PAUSE_MS_MAX) : askedMs);
    const isLast = pauseMs >= this.remainingMs();
    await sleep(Math.min(pauseMs, this.remainingMs()), signal, isBackground);
    if (isLast || this.remainingMs() <= 0) throw this.timeoutError(error);
  }

  timeoutError(cause: StatusError): CallFailedError {
    if (this.#triedForMethod) return upgradeError();
    const { method, waitMs, timeoutMs } = this.call;
    const failure = `${method} did not succeed within ${Math.round(waitMs + timeoutMs)} ms`;
    return new StatusError(`${failure}: ${this.router.explain(cause)}`, cause.code, cause.info);
  }

  #throwIfAllAreOld(): void {
    const tried = this.#triedForMethod;
    if (tried && this.router.nodesOf(this.#backoff.round).every((node) => tried.has(node))) throw upgradeError();
  }
}

/** Proxies also cut the streams of healthy nodes. A dead node refuses the single call that follows. */
export function staysAtNode(error: StatusError): boolean {
  return error instanceof StreamEndedError || error instanceof OldCredentialsError;
}

function upgradeError(): CallFailedError {
  const message = "the cluster cannot resume tickets: upgrade all nodes to 0.1.5 or newer";
  return new CallFailedError(message, status.UNIMPLEMENTED);
}
