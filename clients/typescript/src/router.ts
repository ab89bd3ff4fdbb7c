import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { status } from "@grpc/grpc-js";

import { Backoff } from "./backoff.js";
import { KnownCluster } from "./cluster.js";
import { Directory } from "./directory.js";
import type { Endpoint } from "./endpoint.js";
import { Issuer, type ResponseHeader } from "./gen/fencepost/v1/issuer_pb.js";
import { Semaphore } from "./semaphore.js";
import type { Settings } from "./settings.js";
import { isRetryable, StatusError } from "./status.js";
import { abortable, sleep, within } from "./time.js";

export const ATTEMPT_MS = 1000;
const PROBE_MS = 500;
/** In a larger burst, all attempts could time out while they wait for each other, and so could their retries. */
const CONCURRENT_CALLS_MAX = 64;
/** A waiting attempt that stayed open for so long was healthy, so its failure begins a new outage. */
const HEALTHY_MS = 10_000;
/** Longer than an election. */
const WARNING_DELAY_MS = 3000;
const WARNING_INTERVAL_MS = 60_000;

export interface CallLimits {
  signal?: AbortSignal;
  /** The time for all attempts; by default that of the client. */
  timeoutMs?: number;
  /** The time for the first attempt. */
  attemptMs?: number;
  /** The time that the call may also spend in a queue. */
  waitMs?: number;
  /** Learns of each attempt that has failed and may be retried. */
  onFailure?: (error: StatusError) => void;
}

/** Chooses a node for each call, and retries at the others. */
export class Router {
  readonly cluster: KnownCluster;
  readonly timeoutMs: number;
  readonly #directory: Directory;
  readonly #ordinaryCalls = new Semaphore(CONCURRENT_CALLS_MAX);
  #verifying?: Promise<void>;
  #warnedAt = -Infinity;

  constructor(settings: Settings, onClusterReplaced: () => void) {
    this.timeoutMs = settings.timeoutMs;
    this.#directory = new Directory(settings);
    this.cluster = new KnownCluster(this.#directory, settings.clusterId, onClusterReplaced);
  }

  /** Returns the first response of the known cluster. `request` runs just before each attempt is sent. */
  call<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: () => MessageInitShape<I>,
    limits: CallLimits = {},
  ): Promise<MessageShape<O>> {
    const begun = performance.now();
    // A waiter has 1.5 s to reach another node, and a renewal has the rest of its lease.
    const isUrgent = Boolean(limits.waitMs) || method.name === Issuer.method.renew.name;
    const retry = () => this.#retry(method, request, { ...limits, begun, isUrgent });
    return isUrgent ? retry() : this.#ordinaryCalls.run(retry, limits.signal);
  }

  async #retry<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: () => MessageInitShape<I>,
    limits: CallLimits & { begun: number; isUrgent: boolean },
  ): Promise<MessageShape<O>> {
    const {
      begun,
      isUrgent,
      signal,
      timeoutMs = this.timeoutMs,
      attemptMs = ATTEMPT_MS,
      waitMs = 0,
      onFailure,
    } = limits;
    let failingSince = begun;
    // The cluster allows for slow clocks, so its waits are slightly longer.
    const waitEnd = begun + waitMs + waitMs / 256;
    const remainingMs = () => waitEnd + timeoutMs - performance.now();
    let backoff = new Backoff<Endpoint>(isUrgent);
    let lastError: StatusError | undefined;

    for (;;) {
      signal?.throwIfAborted();
      const started = performance.now();
      const factor = backoff.timeoutFactor;
      const limitMs = attemptMs * factor + Math.max(0, waitEnd - started);
      let endpoint: Endpoint | undefined;
      try {
        if (!this.cluster.verified) {
          // Only the wait ends with the call. In a shorter survey, a slow cluster would seem replaced.
          const late = lastError ?? new StatusError("no endpoint has answered", status.DEADLINE_EXCEEDED);
          await within(remainingMs(), late, abortable(this.#verify(ATTEMPT_MS * factor), signal));
        }
        endpoint = this.#directory.choose(backoff.tried);
        const response = await endpoint.attempt(method, request(), {
          timeoutMs: Math.min(limitMs, remainingMs()),
          probeMs: waitMs > 0 ? PROBE_MS * factor : undefined,
          signal,
        });
        const { header } = response as { header?: ResponseHeader };
        this.cluster.observe(endpoint, header);
        this.#directory.prefer(endpoint, header);
        return response;
      } catch (error) {
        if (endpoint && error instanceof StatusError) this.#directory.avoid(endpoint);
        if (!isRetryable(error)) throw error;
        lastError = error;
        onFailure?.(new StatusError(this.#directory.explain(error), error.code, error.info));
        const now = performance.now();
        if (endpoint && waitMs > 0 && now - started > HEALTHY_MS) {
          backoff = new Backoff(isUrgent);
          failingSince = now;
        }
        if (now < waitEnd && now - failingSince > Math.min(timeoutMs, WARNING_DELAY_MS)) this.warn(error);

        // A node that runs out of time reports this just before the deadline, possibly as UNAVAILABLE.
        const timedOut = error.code === status.DEADLINE_EXCEEDED || now - started > limitMs / 2;
        const { endpoints } = this.#directory;
        const backoffMs = backoff.next(endpoint ? [endpoint] : endpoints, timedOut, endpoints);
        const pauseMs = Math.max(backoffMs, Number(error.info?.retry_after_ms) || 0);
        const isLast = pauseMs >= remainingMs();
        await sleep(Math.min(pauseMs, remainingMs()), signal);
        if (isLast || remainingMs() <= 0) {
          const failure = `${method.name} did not succeed within ${Math.round(waitMs + timeoutMs)} ms`;
          throw new StatusError(`${failure}: ${this.#directory.explain(error)}`, error.code, error.info);
        }
      }
    }
  }

  close(): void {
    this.cluster.close();
    this.#directory.close();
  }

  /** Concurrent calls share one verification. */
  #verify(timeoutMs: number): Promise<void> {
    this.#verifying ??= this.cluster
      .verify(timeoutMs)
      .then(({ endpoint, header }) => this.#directory.prefer(endpoint, header))
      .finally(() => (this.#verifying = undefined));
    return this.#verifying;
  }

  /** Without a warning, a wrong address would look like a long queue. */
  warn(error: StatusError): void {
    if (performance.now() - this.#warnedAt < WARNING_INTERVAL_MS) return;
    this.#warnedAt = performance.now();
    process.emitWarning(
      `still waiting for a lock, but the cluster is unavailable: ${this.#directory.explain(error)}`,
      "FencepostWarning",
    );
  }
}
