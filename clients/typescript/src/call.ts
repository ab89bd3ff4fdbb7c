import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { status } from "@grpc/grpc-js";

import { CallLimit, type Suspend } from "./call-limit.js";
import { abortable, after, nowMs, within } from "./clock.js";
import { KnownCluster } from "./discovery.js";
import { CallFailedError } from "./errors.js";
import type { EventQueue } from "./events.js";
import type { StatusResponse } from "./gen/fencepost/v1/cluster_pb.js";
import { Issuer, Tickets, type ResponseHeader } from "./gen/fencepost/v1/issuer_pb.js";
import { Members } from "./members.js";
import type { Node } from "./node.js";
import { isCompletion } from "./progress.js";
import { Retries, staysAtNode, type Attempt } from "./retries.js";
import { RetryBudget } from "./retry-budget.js";
import { Router } from "./router.js";
import type { Settings } from "./settings.js";
import { isOutage, isOverloaded, isRecall, isRetryable, StatusError } from "./status.js";
import type { CallParameters, Method, Transport } from "./transport.js";
import { warn } from "./warning.js";

export const ATTEMPT_MS = 1000;
const PROBE_MS = 500;
/** In a larger burst, all attempts could time out while they wait for each other, and so could their retries. */
const CONCURRENT_CALLS_MAX = 64;
/** How many waiting attempts start in one turn of the event loop. Thousands would block it for seconds. */
const STARTS_PER_TURN = 64;
const WARNING_INTERVAL_MS = 60_000;
/** Their callers also try again after a refusal, and another node may accept them. */
const REPEATED_METHODS = [Issuer.method.renew.name, Issuer.method.watch.name];

/** Chooses a node for each call, and retries at the others. */
export class Calls implements Transport {
  readonly cluster: KnownCluster;
  readonly timeoutMs: number;
  answeredAt = -Infinity;
  reachedAt = -Infinity;
  readonly #router: Router;
  #members?: Members;
  readonly #singleCalls: boolean;
  readonly #ordinaryCalls = new CallLimit(CONCURRENT_CALLS_MAX);
  readonly #waitingStarts = new CallLimit(STARTS_PER_TURN);
  readonly #budget = new RetryBudget();
  #verifying?: Promise<true>;
  #lastFailure?: StatusError;
  #warnedAt = -Infinity;
  /** The address of the node that answers the calls. */
  #answering?: string;
  #nodeChanges = 0;

  constructor(
    settings: Settings,
    onClusterReplaced: () => void,
    private readonly events?: EventQueue,
    hasLeases = () => false,
  ) {
    this.timeoutMs = settings.timeoutMs;
    this.#singleCalls = settings.singleCalls;
    this.#router = new Router(settings, (node, response) => this.#onStatus(node, response));
    this.cluster = new KnownCluster(this.#router, settings.clusterId, () => {
      this.#members?.reset();
      onClusterReplaced();
    });
    if (settings.followMembers) this.#members = new Members(this.#router, this.cluster, settings.endpoints, hasLeases);
  }

  get isUnavailable(): boolean {
    return isOutage(this.#lastFailure);
  }

  call<I extends DescMessage, O extends DescMessage>(
    method: Method<I, O>,
    request: () => MessageInitShape<I>,
    parameters: CallParameters<MessageShape<O>> = {},
  ): Promise<MessageShape<O>> {
    const queued = nowMs();
    // The time behind other calls does not count while the cluster answers them.
    const begun = () => Math.max(queued, this.answeredAt);
    const retry = (suspend?: Suspend) => this.#retry(method, request, parameters, begun(), suspend);
    // A waiter has 1.5 s to reach another node, and a renewal has the rest of its lease.
    if (parameters.waitMs || method.name === Issuer.method.renew.name || parameters.isBackground) return retry();
    const { signal, timeoutMs = this.timeoutMs } = parameters;
    // The calls ahead may have more time than this one.
    return this.#ordinaryCalls.run(retry, signal, () => begun() + timeoutMs - nowMs());
  }

  async #retry<I extends DescMessage, O extends DescMessage>(
    method: Method<I, O>,
    request: () => MessageInitShape<I>,
    parameters: CallParameters<MessageShape<O>>,
    begun: number,
    suspend: Suspend | undefined,
  ): Promise<MessageShape<O>> {
    const { signal, timeoutMs = this.timeoutMs, attemptMs = ATTEMPT_MS, waitMs = 0 } = parameters;
    const { isBackground, isRetry, isHint, onMessage } = parameters;
    const isRenewal = method.name === Issuer.method.renew.name;
    const call = { method: method.name, begun, timeoutMs, waitMs, isRenewal, isBackground, suspend };
    const retries = new Retries(this.#router, this.#budget, call);
    // The calls ahead have used up the time. An attempt without any would only need cleanup.
    if (suspend && retries.remainingMs() <= 0) throw retries.timeoutError(this.#lastFailure ?? silence());

    for (;;) {
      signal?.throwIfAborted();
      let attempt = retries.startAttempt(attemptMs);
      try {
        if (this.cluster.needsVerification(method.name)) {
          // Only the wait ends with the call. In a shorter survey, a slow cluster would seem replaced.
          const verified = abortable(this.#verify(ATTEMPT_MS * retries.timeoutFactor), signal);
          if (!(await within(retries.remainingMs(), verified, isBackground))) throw retries.lastError ?? silence();
        }
        if (waitMs > 0) {
          await this.#waitingStarts.acquire(signal);
          after(0, () => this.#waitingStarts.release());
        }
        signal?.throwIfAborted();
        const node = retries.chooseNode();
        if (this.cluster.mustSkip(node, method.name)) {
          attempt = retries.startAttempt(attemptMs, node);
          throw this.cluster.skip(node);
        }
        // If this throws, nothing was sent.
        const message = request();
        attempt = retries.startAttempt(attemptMs, node);
        const nodeChanges = this.#nodeChanges;
        const response = await node.attempt(method, message, {
          timeoutMs: Math.min(attempt.limitMs, retries.remainingMs()),
          probeMs: waitMs > 0 ? PROBE_MS * retries.timeoutFactor : undefined,
          signal,
          isBackground,
          isNewWork: retries.isNewWork,
          // A stream that is full or stuck must not delay a retry. A recall shows that it works.
          mayStream: !this.#singleCalls && !isRetry && !retries.lastError,
          onMessage: onMessage && ((message) => onMessage(this.#accept(node, message, nodeChanges))),
        });
        this.#accept(node, response, nodeChanges);
        if (isCompletion(method, response)) retries.onCompletion(attempt);
        return response;
      } catch (error) {
        if (isHint) throw error;
        await this.#afterFailure(retries, attempt, error, parameters);
      }
    }
  }

  /** Reports a failed attempt. Returns when the next one is due, or throws the error that ends the call. */
  async #afterFailure(retries: Retries, attempt: Attempt, caught: unknown, parameters: CallParameters): Promise<void> {
    const { signal, isBackground, onFailure, onAnyFailure, onUnknownEffect, onMessage } = parameters;
    const { method, begun } = retries.call;
    const { node } = attempt;
    const mayBeForeign = node && (node.foreignId !== undefined || this.#router.mayBeReused(node));
    const error = mayBeForeign ? asOtherCluster(this.cluster, node, caught) : caught;
    const isOldNode = method === Tickets.method.resume.name && !node?.foreignId && isUnimplemented(error);
    const hadNoEffect = error instanceof CallFailedError && (isOldNode || !error.canHaveHadEffect) && !signal?.aborted;
    if (node && !hadNoEffect) {
      retries.canHaveHadEffect = true;
      onUnknownEffect?.();
    }
    // The reason of a signal can be any error, even that of another call.
    signal?.throwIfAborted();
    onAnyFailure?.(error);
    if (!(error instanceof StatusError)) throw error;
    if (node && isOldNode) return retries.skipOldNode(node);
    const isExcused = retries.isExcused(attempt, error);
    if (node && !isExcused && !staysAtNode(error)) this.#recordFailure(node, method, error);
    if (retries.decide(attempt, error, isExcused, this.reachedAt) === "now") return;
    if (isExcused && isRecall(error)) return retries.pause(attempt, error, signal);

    this.#lastFailure = error;
    const mayHaveMoved = !isExcused && !isOverloaded(error);
    if (mayHaveMoved && !isBackground) this.#members?.onFailure();
    onFailure?.(new StatusError(this.#router.explain(error), error.code, error.info));
    if (retries.waitsInOutage()) this.warn(error, onMessage && "a change of holder");
    const elapsedMs = nowMs() - begun;
    await retries.pause(attempt, error, signal);
    if (mayHaveMoved && isBackground && elapsedMs > ATTEMPT_MS) this.#members?.afterBackgroundPause();
  }

  close(): void {
    this.#members?.reset();
    this.#members = undefined;
    this.cluster.close();
    this.#router.close();
  }

  /** After its final refusal, a node keeps the calls. The client only checks whether its credentials have changed. */
  #recordFailure(node: Node, method: string, error: StatusError): void {
    // A refusal has no header, and another cluster may have taken over a learned address.
    const mayBeForeign = node.isLearned && error.code === status.UNAUTHENTICATED;
    const isFinal = error.info && !isRetryable(error) && !REPEATED_METHODS.includes(method);
    if (isFinal && !mayBeForeign) this.#router.refresh();
    else if (isOverloaded(error)) this.#router.leave(node);
    else this.#router.avoid(node);
    if (mayBeForeign) this.#members?.onFailure();
  }

  /** Learns from a response. Throws a retryable error if it does not come from the known cluster. */
  #accept<Response>(node: Node, response: Response, nodeChangesAtStart: number): Response {
    const { header } = response as { header?: ResponseHeader };
    this.cluster.observe(node, header);
    // An attempt from before the last change, such as a watch, must not lead back to the former node.
    if (node.address !== this.#answering && nodeChangesAtStart === this.#nodeChanges) {
      if (this.#answering) this.events?.add("node_changed", { node: node.address });
      this.#answering = node.address;
      this.#nodeChanges += 1;
    }
    if (node.address === this.#answering) this.#router.prefer(node, header);
    this.reachedAt = this.answeredAt = nowMs();
    this.#lastFailure = undefined;
    this.#members?.onResponse(header);
    return response;
  }

  /** Learns from each Status, also from those of probes. */
  #onStatus(node: Node, response: StatusResponse): void {
    const clusterId = response.header?.clusterId;
    if (!clusterId) return;
    if (clusterId === this.cluster.id) {
      if (response.inTouch) this.reachedAt = nowMs();
      this.#members?.onStatus(node, response);
    } else if (node.isLearned) {
      this.#router.drop(node);
    }
  }

  /** Concurrent calls share one verification. */
  #verify(timeoutMs: number): Promise<true> {
    this.#verifying ??= this.cluster
      .verify(timeoutMs)
      .then(({ node, header }) => {
        this.#router.prefer(node, header);
        return true as const;
      })
      .finally(() => (this.#verifying = undefined));
    return this.#verifying;
  }

  /** Without a warning, a wrong address would look like a long queue. Each outage has only one. */
  warn(error: StatusError, awaited = "a lock"): void {
    if (this.#warnedAt > this.reachedAt || nowMs() - this.#warnedAt < WARNING_INTERVAL_MS) return;
    this.#warnedAt = nowMs();
    warn(`still waiting for ${awaited}, but the cluster is unavailable: ${this.#router.explain(error)}`);
  }
}

function isUnimplemented(error: unknown): boolean {
  return error instanceof StatusError && error.code === status.UNIMPLEMENTED && !error.info;
}

function silence(): StatusError {
  return new StatusError("no endpoint has answered", status.DEADLINE_EXCEEDED);
}

/** Makes the refusal of a foreign or outdated node retryable. It has no header, so it may be from any cluster. */
function asOtherCluster(cluster: KnownCluster, { label, foreignId }: Node, error: unknown): unknown {
  if (!(error instanceof StatusError)) return error;
  const { canHaveHadEffect } = error;
  if (isRetryable(error)) return error;
  const problem = foreignId ? cluster.withAdvice(`belongs to another cluster, ${foreignId}`) : "is no longer a member";
  return new StatusError(`${label} ${problem}`, status.UNAVAILABLE, undefined, canHaveHadEffect);
}
