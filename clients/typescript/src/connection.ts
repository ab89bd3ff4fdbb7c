import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { DescMessage, DescMethod, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { Client, connectivityState, status } from "@grpc/grpc-js";
import type { ChannelCredentials, ChannelOptions, ClientUnaryCall, ServiceError } from "@grpc/grpc-js";

import { Acceptance } from "./acceptance.js";
import { after, afterReading, nowMs, onAbort } from "./clock.js";
import { CallFailedError } from "./errors.js";
import { Cluster, type StatusResponse } from "./gen/fencepost/v1/cluster_pb.js";
import { Issuer, type ResponseHeader } from "./gen/fencepost/v1/issuer_pb.js";
import { trackSocket } from "./handshake-socket.js";
import { CallMetadata, leaveBaggageBehind } from "./metadata.js";
import type { Operation } from "./pipeline.js";
import { Pipelines, type StreamPause } from "./pipelines.js";
import { isCompletion, Progress } from "./progress.js";
import { isNodeAtLimit, isRecall, isRetryable, isTimeout, StatusError } from "./status.js";
import type { CallParameters, Method } from "./transport.js";

/** grpc-js has no limit for a handshake. Calls that wait for a slower one keep it going. */
const CONNECT_MS = 5000;
/** Fake clocks that advance by themselves do so every 20 ms. */
const FAKE_TICK_MS = 500;
/** How long a change of the answering node indicates a load balancer. */
const BALANCED_MS = 60_000;
const STREAMED_METHODS = [Issuer.method.acquire, Issuer.method.release, Issuer.method.renew].map((it) => it.localName);
/** Proxies allow as few as 100 calls on a connection, and gRPC queues further ones without an error. */
export const MAIN_LONG_CALLS_MAX = 32;
/** This leaves room for the probes. */
export const EXTRA_LONG_CALLS_MAX = 96;
/** How long an extra connection stays open without a long call. */
export const EXTRA_IDLE_MS = 10_000;

/** Learns of one request. At `onEnd`, even a retired connection can still take a call. */
export interface AttemptObserver {
  /** It runs again if a request that has waited for a stream moves to an extra connection. */
  onSent(connection: Connection): void;
  onEnd(connection: Connection, error?: Error): void;
}

export interface SendOptions<Response> extends Pick<CallParameters<Response>, "signal" | "isBackground" | "onMessage"> {
  /** How long the node may be silent. */
  timeoutMs: number;
  /** Up to this time, the node's progress extends the attempt. The node gets it as the deadline. */
  limitMs?: number;
  observer?: AttemptObserver;
  /** Lets an Acquire, a Release or a Renew use a `Pipeline`. */
  mayStream?: boolean;
  /** Set if no lease or position in a queue depends on the call. */
  isNewWork?: boolean;
}

/** A request that stays open: a waiting Acquire, or a watch. Unless it is on a stream, it is a long call. */
export interface Waiter<Response> {
  /** Gets the function that fails the call, and returns one to run at its end. */
  whileOpen(fail: (error: Error) => void): () => void;
  /** Sends the request on another connection, because this one has no room for a long call. */
  sendElsewhere(timeoutMs: number): Promise<Response>;
}

/**
 * One connection to a node, as a channel of gRPC. A node's main connection carries all kinds of calls, and its extra
 * connections carry only long calls and their probes.
 *
 * A connection that has ended, has received GOAWAY, has old credentials or may be dead is retired: it gets no new calls,
 * and closes after its last one. The timers of grpc-js decide nothing here, because test libraries replace them.
 */
export class Connection {
  isRetired = false;
  isClosed = false;
  /** What the node has said about itself in its last response. */
  isCongested = false;
  isLeader = false;
  readonly acceptance = new Acceptance();
  readonly #progress = new Progress();
  readonly #client: Client;
  readonly #pipelines: Pipelines;
  /** The function that fails each open call. */
  readonly #calls = new Set<(error: Error) => void>();
  /** Those of them that are long calls. */
  readonly #longCalls = new Set<(error: Error) => void>();
  readonly #endHandshake: (abandon: boolean) => void;
  #cancelIdleTimeout?: () => void;
  #wasReady = false;
  /** Whether it was ready, and no longer is. grpc-js would connect again for a new call. */
  #hasEnded = false;
  #hadForegroundCall = false;
  /** The last node that has answered. */
  #nodeId?: bigint;
  #nodeChangedAt = -Infinity;
  /** Counts the signs of life from the node. */
  #received = 0;
  /** The time of the last one, by `nowMs`. */
  #receivedAt = -Infinity;

  constructor(
    private readonly label: string,
    address: string,
    security: ChannelCredentials,
    options: ChannelOptions,
    private readonly accessToken: string | undefined,
    streamPause: StreamPause,
    /** Set for an extra connection. Returns the node's newest main connection. */
    private readonly main?: () => Connection,
  ) {
    if (main) ({ isCongested: this.isCongested, isLeader: this.isLeader } = main());
    const target = `${address.startsWith("[") ? "ipv6" : "ipv4"}:${address}`;
    this.#client = new Client(target, security, { ...options, interceptors: [leaveBaggageBehind] });
    this.#pipelines = new Pipelines(label, streamPause, () => {
      const { path, encode, decode } = this.#codec(Issuer.method.pipeline);
      return this.#client.makeBidiStreamRequest(path, encode, decode, new CallMetadata(accessToken));
    });
    const cancelTimeout = after(CONNECT_MS, () => this.retire(), true);
    const stopTracking = trackSocket(address);
    this.#endHandshake = (abandon) => {
      cancelTimeout();
      stopTracking(abandon);
    };
    this.#followState();
  }

  /** Whether it has finished its handshake, and can still take a call. */
  get isOpen(): boolean {
    return this.#wasReady && !this.isClosed && !this.#hasEnded;
  }

  /** Whether different nodes have lately answered, as behind a load balancer. */
  get isBalanced(): boolean {
    if (nowMs() - this.#nodeChangedAt < BALANCED_MS) return true;
    const main = this.main?.();
    if (!main) return false;
    return main.isBalanced || (this.#nodeId !== undefined && (main.#nodeId ?? this.#nodeId) !== this.#nodeId);
  }

  /** All connections to one node share it, because a busy node may serve only one of them for a while. */
  get progress(): Progress {
    return (this.main?.() ?? this).#progress;
  }

  get hasRoomForLongCall(): boolean {
    return this.#longCalls.size < (this.main ? EXTRA_LONG_CALLS_MAX : MAIN_LONG_CALLS_MAX);
  }

  /** Sends a request once. */
  send<I extends DescMessage, O extends DescMessage>(
    method: Method<I, O>,
    request: MessageInitShape<I>,
    options: SendOptions<MessageShape<O>>,
    waiter?: Waiter<MessageShape<O>>,
  ): Promise<MessageShape<O>> {
    const { timeoutMs, signal, isBackground, onMessage, observer, mayStream, isNewWork = false } = options;
    const started = nowMs();
    const isProbe = method.name === Cluster.method.status.name;
    if (!isBackground) this.#hadForegroundCall = true;
    return new Promise((resolve, reject) => {
      let call: Pick<ClientUnaryCall, "cancel" | "getPeer"> | undefined;
      let moved: Promise<MessageShape<O>> | undefined;
      const finish = (error?: Error) => {
        if (!this.#calls.delete(fail)) return;
        if (waiter) this.#endLongCall(fail);
        // Behind a load balancer, a stream would stay at the node that fails.
        if (isTimeout(error)) this.#pipelines.retireIfStuckSince(started);
        else if (isRetryable(error) && !isNodeAtLimit(error) && !isRecall(error)) this.#pipelines.retire();
        for (const stop of stops) stop?.();
        if (!moved) observer?.onEnd(this, error);
        if (this.isRetired) this.retire();
      };
      const fail = (error: Error) => {
        reject(error);
        call?.cancel();
        finish(error);
      };
      const onResponse = (response: unknown) => {
        const { header } = response as { header?: ResponseHeader };
        this.#noteHeader(header);
        if (isCompletion(method, response)) (this.isBalanced ? this.#progress : this.progress).note(started);
        else if (isProbe) this.acceptance.noteStatus(started, response as StatusResponse);
        resolve(response as MessageShape<O>);
        finish();
      };
      const onStatus = (error: ServiceError) => {
        // A call has a peer as soon as it has a stream.
        const failure = StatusError.from(this.label, error, call?.getPeer() !== this.#client.getChannel().getTarget());
        if (failure.info) this.#recordSignOfLife();
        reject(failure);
        finish(failure);
      };

      const wholeMs = Math.max(1, Math.ceil(Math.max(timeoutMs, options.limitMs ?? 0)));
      const sendSingly = () => {
        if (waiter && !this.#startLongCall(fail)) {
          resolve((moved = waiter.sendElsewhere(timeoutMs - (nowMs() - started))));
          return finish();
        }
        const { path, encode, decode } = this.#codec(method);
        const metadata = new CallMetadata(this.accessToken, onMessage ? undefined : wholeMs);
        if (!onMessage) {
          call = this.#client.makeUnaryRequest(path, encode, decode, request, metadata, (error, response) =>
            error ? onStatus(error) : onResponse(response),
          );
          return;
        }
        call = this.#client
          .makeServerStreamRequest(path, encode, decode, request, metadata)
          .on("error", onStatus)
          .on("end", () => fail(new StatusError(`${this.label}: the stream has ended`, status.UNAVAILABLE)))
          .on("data", (response: MessageShape<O>) => {
            try {
              if (this.#calls.has(fail)) onMessage(response);
            } catch (error) {
              fail(error as Error);
            }
          });
      };
      let leaveStream: (() => void) | undefined;
      // In an outage, each stream would end without a response, and double the pause before the next.
      if (mayStream && this.#wasReady && STREAMED_METHODS.includes(method.localName)) {
        const operation = { case: method.localName, value: request } as Operation["request"];
        leaveStream = this.#pipelines.send({
          request: operation,
          started,
          timeoutMs: wholeMs,
          onResponse,
          onFailure: fail,
          sendSingly,
        });
      } else {
        sendSingly();
      }
      if (moved) {
        // A stream that is opening must outlast the calls that have caused it, also those on other connections.
        if (leaveStream) moved.then(leaveStream, leaveStream);
        return;
      }

      const received = this.#received;
      const timeOut = () => {
        if (this.#wasReady) {
          // A NAT may have forgotten the connection.
          if (this.#received === received) this.isRetired = true;
        } else if (isBackground && !(isNewWork && this.#hadForegroundCall)) {
          // A handshake keeps the process alive, which cleanup must not do. A Status leaves that of other calls alone.
          this.isRetired = true;
        }
        const message = `${this.label}: DEADLINE_EXCEEDED: no response within ${Math.round(nowMs() - started)} ms`;
        fail(new StatusError(message, status.DEADLINE_EXCEEDED));
      };
      this.#calls.add(fail);
      observer?.onSent(this);
      const stops = [
        leaveStream,
        this.#startTimer(started, options, isProbe, timeOut),
        waiter?.whileOpen(fail),
        onAbort(signal, () => fail(signal?.reason as Error)),
      ];
    });
  }

  /** Fails the waits on each stream that does not answer within `timeoutMs`. */
  probeStreams(timeoutMs: number): void {
    this.#pipelines.probe(timeoutMs);
  }

  retire(): void {
    this.isRetired = true;
    this.#pipelines.retire();
    if (this.#calls.size > 0 || this.isClosed) return;
    this.isClosed = true;
    this.#cancelIdleTimeout?.();
    this.#client.close();
    this.#endHandshake(!this.#wasReady);
  }

  /** A handshake in progress continues, because the node may only be slow. */
  retireIfSilentSince(sinceMs: number): void {
    if (this.#wasReady && !this.isRetired && this.#receivedAt < sinceMs) this.retire();
  }

  /** Also fails the open calls, which grpc-js would leave running. */
  close(error: () => Error): void {
    for (const fail of this.#calls) fail(error());
    this.retire();
  }

  /** Returns false if there is no room. */
  #startLongCall(fail: (error: Error) => void): boolean {
    if (!this.hasRoomForLongCall) return false;
    this.#longCalls.add(fail);
    this.#cancelIdleTimeout?.();
    return true;
  }

  #endLongCall(fail: (error: Error) => void): void {
    if (this.#longCalls.delete(fail) && this.#longCalls.size === 0 && this.main)
      this.#cancelIdleTimeout = after(EXTRA_IDLE_MS, () => this.retire(), true);
  }

  /** Calls `timeOut` unless the request seems only queued. A copy would join the same queue. */
  #startTimer(started: number, options: SendOptions<never>, isProbe: boolean, timeOut: () => void): () => void {
    const { timeoutMs, limitMs = timeoutMs, isNewWork = false } = options;
    let due = started + timeoutMs;
    const review = () => {
      // A timer can be slightly early.
      const now = Math.max(nowMs(), due);
      const expiry = isProbe ? this.#probeExpiry(started) : this.#expiry(started, timeoutMs, !isNewWork);
      due = Math.min(expiry, started + limitMs, now + timeoutMs / 2);
      if (due > now && limitMs > timeoutMs) cancel = afterReading(due - now, review);
      else timeOut();
    };
    let cancel = afterReading(timeoutMs, review);
    return () => cancel();
  }

  /**
   * Behind a load balancer, the node of an overtaken attempt may be dead while others complete calls. A claim or a release
   * cannot wait until the client has noticed a load balancer.
   */
  #expiry(started: number, timeoutMs: number, isUrgent: boolean): number {
    const isStuck = (isUrgent || this.isBalanced) && this.progress.hasOvertaken(started, timeoutMs);
    return isStuck ? started : this.progress.expiry(started, timeoutMs);
  }

  /** Behind a load balancer, other nodes complete calls while that of the waiter is frozen. */
  #probeExpiry(started: number): number {
    return this.progress.isCompleting(started) && !this.isBalanced ? Infinity : started;
  }

  #noteHeader(header: ResponseHeader | undefined): void {
    this.isCongested = Boolean(header?.congested);
    this.isLeader = isFromLeader(header);
    if (this.#nodeId !== undefined && header?.nodeId !== this.#nodeId) this.#nodeChangedAt = nowMs();
    this.#nodeId = header?.nodeId;
  }

  #recordSignOfLife(): void {
    this.#received += 1;
    this.#receivedAt = nowMs();
  }

  #codec<I extends DescMessage, O extends DescMessage>({
    parent,
    name,
    input,
    output,
  }: DescMethod & { input: I; output: O }) {
    return {
      path: `/${parent.typeName}/${name}`,
      encode: (request: MessageInitShape<I>) => Buffer.from(toBinary<I>(input, create<I>(input, request))),
      decode: (bytes: Buffer) => {
        this.#recordSignOfLife();
        return fromBinary<O>(output, bytes);
      },
    };
  }

  #followState(): void {
    if (this.isClosed) return;
    const channel = this.#client.getChannel();
    const state = channel.getConnectivityState(false);
    if (state === connectivityState.READY) {
      this.#wasReady = true;
      this.#recordSignOfLife();
      this.#endHandshake(false);
    } else if (this.#wasReady) {
      this.#hasEnded = true;
      return this.retire();
    }
    // grpc-js calls this in the middle of its update, where the channel must not be closed.
    channel.watchConnectivityState(state, Infinity, () => void Promise.resolve().then(() => this.#followState()));
  }
}

/** Also works behind a proxy, where the leader has another address than it advertises. */
export function isFromLeader(header: ResponseHeader | undefined): boolean {
  return Boolean(header?.nodeId) && header?.nodeId === header?.leader?.nodeId;
}

/** Sinon and Jest mark their replacement with one of these properties. */
export function isNextTickFake(): boolean {
  const { nextTick } = process as { nextTick: object };
  return "clock" in nextTick || "_isMockFunction" in nextTick;
}

/** Rejects unless `process.nextTick` runs its callbacks. A spy does, and so does a fake clock that advances. */
export function checkNextTick(): Promise<void> {
  const message =
    "fake timers have replaced process.nextTick, without which gRPC cannot make a call; " +
    'do not fake "nextTick", or use the MemoryCluster of "fencepost/testing"';
  return new Promise((resolve, reject) => {
    const cancel = afterReading(FAKE_TICK_MS, () => reject(new CallFailedError(message, undefined, false)));
    process.nextTick(() => {
      cancel();
      resolve();
    });
  });
}
