import { create, type DescMessage, type MessageInitShape, type MessageShape } from "@bufbuild/protobuf";
import { status } from "@grpc/grpc-js";

import { Backoff } from "../backoff.js";
import { abortable, nowMs, onAbort, sleep } from "../clock.js";
import { Guard, type AdmitRequest } from "../gen/fencepost/v1/guard_pb.js";
import { Issuer, Tickets } from "../gen/fencepost/v1/issuer_pb.js";
import type * as v1 from "../gen/fencepost/v1/issuer_pb.js";
import type { Grant } from "../lease.js";
import { endedAs } from "../loss.js";
import { StatusError } from "../status.js";
import type { CallParameters, Method, Transport } from "../transport.js";
import type { MemoryIssuer } from "./memory-issuer.js";

/** After so many calls, one lets the event loop run. A loop of holds would otherwise starve all timers. */
const CALLS_PER_TURN = 256;

const unavailable = () =>
  new StatusError("the test has made the cluster unavailable", status.UNAVAILABLE, undefined, false);

/** Reports a failed attempt, and waits for the next. Throws its error if the call has reached its `end`, by `nowMs`. */
async function pause(error: StatusError, ms: number, end: number, parameters: CallParameters): Promise<void> {
  parameters.onAnyFailure?.(error);
  parameters.onFailure?.(error);
  await sleep(Math.min(ms, end - nowMs()), parameters.signal, parameters.isBackground);
  if (nowMs() >= end) throw error;
}

/** Passes the calls of one client to a `MemoryIssuer`. */
export class MemoryTransport implements Transport {
  readonly cluster: Transport["cluster"];
  readonly answeredAt = Infinity;
  #calls = 0;

  constructor(
    private readonly issuer: MemoryIssuer,
    readonly timeoutMs: number,
  ) {
    this.cluster = { id: "", issuer: issuer.name, appliedIndex: 0n, observeToken() {} };
  }

  get isUnavailable(): boolean {
    return this.issuer.outage.signal.aborted;
  }

  get reachedAt(): number {
    return this.isUnavailable ? -Infinity : Infinity;
  }

  async call<I extends DescMessage, O extends DescMessage>(
    method: Method<I, O>,
    request: () => MessageInitShape<I>,
    parameters: CallParameters<MessageShape<O>> = {},
  ): Promise<MessageShape<O>> {
    const { signal, waitMs = 0, timeoutMs = this.timeoutMs, onMessage, onUnknownEffect } = parameters;
    const end = nowMs() + waitMs + timeoutMs;
    if (++this.#calls % CALLS_PER_TURN === 0) await sleep(0, signal);
    signal?.throwIfAborted();
    if (this.isUnavailable) await this.#outlastOutage(parameters, end);
    const message: unknown = create<I>(method.input, request());
    const acquire = method.name === Issuer.method.acquire.name ? (message as v1.AcquireRequest) : undefined;
    for (let limit; acquire && (limit = this.issuer.limitOf(acquire.resource));) {
      await pause(limit, Number(limit.info?.retry_after_ms), end, parameters);
      if (this.isUnavailable) await this.#outlastOutage(parameters, end);
      acquire.waitMs = BigInt(Math.max(0, Math.ceil(end - timeoutMs - nowMs())));
    }
    const toResponse = (fields: object) => create<O>(method.output, fields as MessageInitShape<O>);
    if (onMessage) {
      const stop = this.issuer.watch(message as v1.WatchRequest, (events) => onMessage(toResponse({ events })));
      if (!stop) throw new StatusError("a MemoryCluster keeps only a short history", status.OUT_OF_RANGE);
      let stopListening = () => {};
      const outage = new Promise<never>((_, reject) => {
        stopListening = onAbort(this.issuer.outage.signal, () => reject(unavailable()));
      });
      return abortable(outage, signal).finally(stop).finally(stopListening);
    }
    const response = this.#apply(method.name, message);
    try {
      return toResponse(await abortable(Promise.resolve(response), signal));
    } catch (error) {
      onUnknownEffect?.();
      throw error;
    }
  }

  track(grant: Grant): void {
    this.issuer.onRevoked(grant.key, (how) => grant.end(endedAs(how)));
  }

  close(): void {}

  /** Fails one attempt after another, until the outage or the time of the call ends. */
  async #outlastOutage(parameters: CallParameters, end: number): Promise<void> {
    const backoff = new Backoff<never>(true);
    while (this.isUnavailable) {
      const error = unavailable();
      parameters.onOutage?.(error);
      await pause(error, backoff.next([], false, []), end, parameters);
    }
    parameters.afterOutage?.(unavailable());
  }

  #apply(method: string, request: unknown): object | Promise<object> {
    switch (method) {
      case Issuer.method.acquire.name:
        return this.issuer.acquire(request as v1.AcquireRequest);
      case Tickets.method.resume.name:
        return this.issuer.resume(request as v1.ResumeRequest);
      case Issuer.method.withdraw.name:
        return this.issuer.withdraw(request as v1.WithdrawRequest);
      case Issuer.method.renew.name:
        return { outcomes: (request as v1.RenewRequest).items.map((item) => this.issuer.renew(item)) };
      case Issuer.method.release.name:
        return this.issuer.release(request as v1.ReleaseRequest);
      case Issuer.method.inspect.name:
        return this.issuer.inspect((request as v1.InspectRequest).resource, (request as v1.InspectRequest).holder);
      case Issuer.method.list.name:
        return this.issuer.list(request as v1.ListRequest);
      case Guard.method.admit.name:
        return this.issuer.admit(request as AdmitRequest);
      default:
        throw new Error(`a MemoryCluster has no method ${method}`);
    }
  }
}
