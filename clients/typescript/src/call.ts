import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { status } from "@grpc/grpc-js";

import { Asker } from "./asker.js";
import type { Attempt, CallContext } from "./attempt.js";
import { abortable, nowMs, within } from "./clock.js";
import { KnownCluster } from "./discovery.js";
import { CallFailedError } from "./errors.js";
import type { EventQueue } from "./events.js";
import type { StatusResponse } from "./gen/fencepost/v1/cluster_pb.js";
import { Issuer, type ResponseHeader } from "./gen/fencepost/v1/issuer_pb.js";
import { Members } from "./members.js";
import type { Node } from "./node.js";
import { Pacer } from "./pacer.js";
import { isCompletion, Latency } from "./progress.js";
import { Retries, staysAtNode } from "./retries.js";
import { Router } from "./router.js";
import type { Settings } from "./settings.js";
import { isLimited, isOutage, isOverloaded, isRecall, isRetryable, isTimeout, StatusError } from "./status.js";
import type { CallParameters, Lane, Method, Transport } from "./transport.js";
import { warn } from "./warning.js";
import { CongestionWindow, type Permit } from "./window.js";

export const ATTEMPT_MS = 1000;
const PROBE_MS = 500;
/** How long a candidate for leader stays in the window's queue while no attempt completes. */
const CANDIDATE_QUEUE_MS = 1000;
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
  readonly #window = new CongestionWindow();
  readonly #firstCalls = new Pacer();
  readonly #admittedCalls = new Pacer();
  readonly #reconnectingWaiters = new Pacer();
  readonly #context: CallContext;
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
    this.#context = { router: this.#router, window: this.#window, latency: new Latency(), asker: new Asker() };
    this.cluster = new KnownCluster(this.#router, settings.clusterId, () => {
      this.#members?.reset();
      onClusterReplaced();
    });
    if (settings.followMembers) this.#members = new Members(this.#router, this.cluster, settings.endpoints, hasLeases);
  }

  get isUnavailable(): boolean {
    return isOutage(this.#lastFailure);
  }

  get hasQueue(): boolean {
    return this.#window.hasQueue;
  }

  openWindow(): void {
    this.#window.open();
  }

  async call<I extends DescMessage, O extends DescMessage>(
    method: Method<I, O>,
    request: () => MessageInitShape<I>,
    parameters: CallParameters<MessageShape<O>> = {},
  ): Promise<MessageShape<O>> {
    const { signal, timeoutMs = this.timeoutMs, attemptMs = ATTEMPT_MS, waitMs = 0, lane = "new" } = parameters;
    const { isBackground, isHint, latest } = parameters;
    if (!this.cluster.id) await this.#awaitStart(parameters);
    const isRenewal = method.name === Issuer.method.renew.name;
    const call = { method: method.name, begun: nowMs(), timeoutMs, waitMs, signal, isRenewal, isBackground, lane };
    const retries = new Retries(this.#context, call);
    const { asker, latency } = this.#context;
    let outage: StatusError | undefined;
    if (!isBackground) asker.ref();
    try {
      while (!isPast(latest)) {
        signal?.throwIfAborted();
        let attempt: Attempt | undefined;
        let permit: Permit | undefined;
        const { batch } = this.#window;
        try {
          const { lane } = retries;
          if (lane !== "bypass") {
            permit = this.#window.tryEnter(lane) ?? (await this.#awaitPermit(retries, lane, parameters));
            if (!permit) break;
          }
          // This follows the window, because the failures of a whole batch would block the event loop.
          if (this.cluster.needsVerification(method.name)) {
            attempt = retries.startAttempt(attemptMs);
            await this.#awaitVerification(retries, signal);
          }
          if (waitMs > 0 && lane === "immediate") await this.#reconnectingWaiters.wait();
          signal?.throwIfAborted();
          if (isPast(latest)) {
            permit?.free();
            break;
          }
          const node = retries.chooseNode();
          if (this.cluster.mustSkip(node, method.name)) {
            attempt = retries.startAttempt(attemptMs, node);
            throw this.cluster.skip(node);
          }
          if (outage) parameters.afterOutage?.(outage);
          // If this throws, nothing was sent.
          const message = request();
          const nodeChanges = this.#nodeChanges;
          attempt = retries.startAttempt(attemptMs, node, permit);
          const response = await this.#send(node, method, message, attempt, retries, parameters);
          this.#accept(node, response, nodeChanges);
          if (waitMs === 0 && isCompletion(method, response)) latency.note(nowMs() - attempt.started);
          return response;
        } catch (error) {
          attempt ??= retries.startAttempt(attemptMs);
          if (signal?.aborted && !attempt.connection) permit?.free();
          else if (!attempt.connection) permit?.fail(nowMs() - attempt.started, error);
          if (isHint) throw error;
          // The first calls of a batch get their permits at once, and time out while the others are started.
          if (permit && retries.isNewWork) postpone(retries, parameters, batch.blockedMs(attempt.started));
          outage = this.#outageIn(retries, attempt, error);
          if (outage) parameters.onOutage?.(outage);
          await this.#afterFailure(retries, attempt, error, parameters);
        }
      }
      throw this.#unsentError(retries, latest?.() ?? Infinity);
    } finally {
      if (!isBackground) asker.unref();
    }
  }

  /** Starting a large batch can block the event loop for longer than the timeout, before any node could be asked. */
  async #awaitStart({ onPostponed }: Pick<CallParameters, "onPostponed">): Promise<void> {
    const calledAt = nowMs();
    await this.#firstCalls.wait();
    onPostponed?.(nowMs() - calledAt);
  }

  /** Returns the error of a call whose time has ended before its next attempt could begin. */
  #unsentError(retries: Retries, latest: number): CallFailedError {
    const failure = this.#window.failure ?? retries.lastError ?? this.#lastFailure;
    const hadProgress = this.answeredAt > retries.call.begun || retries.call.begun >= latest;
    return !failure && hadProgress && nowMs() >= latest ? tooLate() : retries.timeoutError(failure ?? silence());
  }

  /** Only the wait ends with the call. In a shorter survey, a slow cluster would seem replaced. */
  async #awaitVerification(retries: Retries, signal: AbortSignal | undefined): Promise<void> {
    const verified = abortable(this.#verify(ATTEMPT_MS * retries.timeoutFactor), signal);
    if (!(await within(retries.remainingMs(), verified, retries.call.isBackground)))
      throw retries.lastError ?? silence();
  }

  /** Waits in the window's queue. Returns nothing if the time of the call ends first. */
  async #awaitPermit(retries: Retries, lane: Lane, parameters: CallParameters): Promise<Permit | undefined> {
    const { signal, isBackground, isCandidate, onFailure, latest } = parameters;
    const { answeredAt } = this;
    const onPostponed = (ms: number) => postpone(retries, parameters, ms);
    for (;;) {
      const timeoutMs = Math.min(retries.remainingMs(), isCandidate ? CANDIDATE_QUEUE_MS : Infinity);
      const permit = await this.#window.enter(lane, timeoutMs, { signal, isBackground, onPostponed, latest });
      // A distant client can admit 1,024 calls at once, which would time out before the event loop has sent them.
      if (permit && lane !== "cleanup") await this.#admittedCalls.wait();
      if (retries.remainingMs() <= 0 || isPast(latest)) {
        // An attempt without any time would only need cleanup.
        permit?.free();
        return undefined;
      }
      if (this.answeredAt !== answeredAt) retries.followOthers();
      if (permit) return permit;
      if (isCandidate) onFailure?.(this.#explain(this.#window.failure ?? silence()));
    }
  }

  #send<I extends DescMessage, O extends DescMessage>(
    node: Node,
    method: Method<I, O>,
    message: MessageInitShape<I>,
    attempt: Attempt,
    retries: Retries,
    { signal, waitMs = 0, isBackground, isRetry, isClaim, onMessage }: CallParameters<MessageShape<O>>,
  ): Promise<MessageShape<O>> {
    const nodeChanges = this.#nodeChanges;
    const remainingMs = retries.remainingMs();
    const isRenewal = method.localName === Issuer.method.renew.localName && !isClaim;
    return node.attempt(method, message, {
      timeoutMs: Math.min(attempt.timeoutMs, remainingMs),
      limitMs: Math.min(attempt.limitMs, remainingMs),
      probeMs: waitMs > 0 ? PROBE_MS * retries.timeoutFactor : undefined,
      observer: attempt,
      signal,
      isBackground,
      isNewWork: retries.isNewWork,
      // A stream that is full or stuck must not delay a retry. A recall shows that it works.
      mayStream: !this.#singleCalls && !isRenewal && !isRetry && !retries.lastError,
      onMessage: onMessage && ((message) => onMessage(this.#accept(node, message, nodeChanges))),
    });
  }

  /** Returns the error of an attempt if it shows that the cluster has not answered. */
  #outageIn(retries: Retries, attempt: Attempt, error: unknown): StatusError | undefined {
    if (!(error instanceof StatusError) || !isOutage(error) || retries.isExcused(attempt, error)) return undefined;
    // A request that has joined the queue late outlasts its attempt, although the node answers each probe.
    const passesProbes = nowMs() - this.reachedAt < 1.5 * PROBE_MS * retries.timeoutFactor;
    return retries.call.waitMs > 0 && isTimeout(error) && passesProbes ? undefined : error;
  }

  /** Reports a failed attempt. Returns when the next one is due, or throws the error that ends the call. */
  async #afterFailure(retries: Retries, attempt: Attempt, caught: unknown, parameters: CallParameters): Promise<void> {
    const { signal, isBackground, onFailure, onAnyFailure, onUnknownEffect, onMessage } = parameters;
    const { method, begun } = retries.call;
    const { node } = attempt;
    const error = node && this.#router.mayBeForeign(node) ? asOtherCluster(this.cluster, node, caught) : caught;
    const hadNoEffect = error instanceof CallFailedError && !error.canHaveHadEffect && !signal?.aborted;
    if (node && !hadNoEffect) {
      retries.canHaveHadEffect = true;
      onUnknownEffect?.();
    }
    // The reason of a signal can be any error, even that of another call.
    signal?.throwIfAborted();
    onAnyFailure?.(error);
    if (!(error instanceof StatusError)) throw error;
    const isExcused = retries.isExcused(attempt, error);
    if (node && !isExcused && !staysAtNode(error)) this.#recordFailure(node, method, error);
    if (retries.decide(attempt, error, isExcused) === "now") return;
    if (isExcused && isRecall(error)) return retries.pause(attempt, error);

    this.#lastFailure = error;
    const mayHaveMoved = !isExcused && !isOverloaded(error);
    if (mayHaveMoved && !isBackground) this.#members?.onFailure();
    onFailure?.(this.#explain(error));
    if (retries.waitsInOutage()) this.warn(error, onMessage && "a change of holder");
    const elapsedMs = nowMs() - begun;
    await retries.pause(attempt, error);
    if (mayHaveMoved && isBackground && elapsedMs > ATTEMPT_MS) this.#members?.afterBackgroundPause();
  }

  close(): void {
    this.#members?.reset();
    this.#members = undefined;
    this.cluster.close();
    this.#router.close();
  }

  #explain(error: StatusError): StatusError {
    return new StatusError(this.#router.explain(error), error.code, error.info);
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
    const problem = isLimited(error) ? "refuses the request for now" : "is unavailable";
    warn(`still waiting for ${awaited}, but the cluster ${problem}: ${this.#router.explain(error)}`);
  }
}

function postpone(retries: Retries, { onPostponed }: Pick<CallParameters, "onPostponed">, ms: number): void {
  retries.postpone(ms);
  onPostponed?.(ms);
}

function isPast(latest: CallParameters["latest"]): boolean {
  return latest !== undefined && nowMs() >= latest();
}

function tooLate(): StatusError {
  const message =
    "the request has waited behind other calls of this client for longer than its minimum hold, " +
    "so it could repeat a job that has finished elsewhere; start fewer holds at once";
  return new StatusError(message, status.UNAVAILABLE);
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
