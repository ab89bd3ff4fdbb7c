import { isIP } from "node:net";
import { checkServerIdentity } from "node:tls";

import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { ChannelCredentials, status, type ChannelOptions } from "@grpc/grpc-js";

import { abortable, after, nowMs } from "./clock.js";
import { checkNextTick, Connection, isNextTickFake, type SendOptions, type Waiter } from "./connection.js";
import type { Credentials } from "./credentials.js";
import { Cluster, type StatusResponse } from "./gen/fencepost/v1/cluster_pb.js";
import { StreamPause } from "./pipelines.js";
import { SLOW_TIMEOUT_MS_MAX, URGENT_TIMEOUT_MS_MAX } from "./progress.js";
import { isRetryable, OldCredentialsError, StatusError, withEffect } from "./status.js";
import type { Method } from "./transport.js";

const PROBE_PAUSE_MS = 500;
/** With the pause before its probe, this leaves a waiter time to reconnect within 1.5 s. */
const CONGESTED_PROBE_MS = 900;
/** The least time between two connections that are retired because they lead to another cluster. */
const FOREIGN_PAUSE_MS = 1000;
const ACCESS_CODES = [status.UNAUTHENTICATED, status.PERMISSION_DENIED];
const CHANNEL_OPTIONS: ChannelOptions = {
  "grpc.enable_retries": 0,
  // With a buffer for retries, a write to a stream would seem complete before it has left.
  "grpc.per_rpc_retry_buffer_size": 0,
  "grpc.enable_channelz": 0,
  "grpc.enable_http_proxy": 0,
  "grpc.service_config_disable_resolution": 1,
  // Otherwise, all channels to an address would share one TCP connection.
  "grpc.use_local_subchannel_pool": 1,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1000,
  "grpc.client_idle_timeout_ms": 60_000,
};

interface AttemptOptions<Response> extends SendOptions<Response> {
  /** Set for a request that stays open. The attempt fails when the node does not answer a probe within this time. */
  probeMs?: number;
  /** By default the newest main connection. */
  connection?: Connection;
}

/** One series of probes, shared by the waiting calls that use the same connection and timeout. */
interface Probe {
  connection: Connection;
  timeoutMs: number;
  waiters: Set<(error: Error) => void>;
  /** Ends the pause or the call in progress. */
  stop?: () => void;
}

/** Returns the host of `host:port`, without the brackets of IPv6. */
export const hostOf = (name: string) => name.replace(/^\[|\]?:\d+$/g, "");

/** One node: one IP `address` of a configured or learned `name`. Both have a port. */
export class Node {
  /** The cluster of its last response, if another one is required. */
  foreignId: string | undefined;
  /** When new work last asked whether that is still so, by `nowMs`. */
  originAskedAt = -Infinity;
  /** Whether its name comes from the list of members, and not from the endpoints. */
  isLearned = false;
  /** When an attempt last failed here, by `nowMs`. */
  failedAt = -Infinity;
  closed = false;
  /** For messages. */
  readonly label: string;
  readonly #streamPause = new StreamPause();
  #foreignRetiredAt = -Infinity;
  /** The main connections. The last is the newest. The others are retired, but may still have calls. */
  #connections: Connection[] = [];
  /** For the long calls that do not fit on the main connection. The oldest is first. */
  #extraConnections: Connection[] = [];
  readonly #probes = new Set<Probe>();

  constructor(
    readonly name: string,
    readonly address: string,
    private credentials: Credentials,
    private readonly rereadToken?: () => Promise<void>,
    private readonly onStatus?: (node: Node, response: StatusResponse) => void,
  ) {
    this.label = name === address ? name : `${name} at ${address}`;
  }

  /** Sends a request once. Rejects with a `CallFailedError`, or with the reason of `signal`. */
  async attempt<I extends DescMessage, O extends DescMessage>(
    method: Method<I, O>,
    request: MessageInitShape<I>,
    options: AttemptOptions<MessageShape<O>>,
  ): Promise<MessageShape<O>> {
    if (isNextTickFake()) await abortable(checkNextTick(), options.signal);
    options.signal?.throwIfAborted();
    if (this.closed) throw this.#closedError(false);
    const { probeMs, connection = this.#currentConnection() } = options;
    const { credentials } = this;
    try {
      const response = await (probeMs
        ? this.#sendWaiter(connection, method, request, options, probeMs)
        : connection.send(method, request, options));
      if (method.name === Cluster.method.status.name) this.onStatus?.(this, response as unknown as StatusResponse);
      return response;
    } catch (error) {
      const isDenied = error instanceof StatusError && ACCESS_CODES.includes(error.code);
      if (isDenied && error.code === status.UNAUTHENTICATED && credentials === this.credentials)
        await this.rereadToken?.();
      if (!isDenied || credentials === this.credentials) throw error;
      throw new OldCredentialsError(error.message, status.UNAVAILABLE, error.info, error.canHaveHadEffect);
    }
  }

  /** New attempts use a new connection. Open calls finish on theirs. */
  replaceCredentials(credentials: Credentials): void {
    this.credentials = credentials;
    this.#connections.at(-1)?.retire();
  }

  /** Whether any of its connections makes progress. It may then be slow, but has not failed. */
  get isCompleting(): boolean {
    return this.#connections.some(({ progress }) => progress.isCompleting());
  }

  retireIfSilentSince(sinceMs: number): void {
    this.#connections.at(-1)?.retireIfSilentSince(sinceMs);
  }

  /** A corrected proxy or load balancer sends only new connections to the required cluster. */
  retireForeignConnection(): void {
    if (nowMs() - this.#foreignRetiredAt < FOREIGN_PAUSE_MS) return;
    this.#foreignRetiredAt = nowMs();
    this.#connections.at(-1)?.retire();
  }

  close(): void {
    this.closed = true;
    for (const connection of [...this.#connections, ...this.#extraConnections])
      connection.close(() => this.#closedError(true));
  }

  #sendWaiter<I extends DescMessage, O extends DescMessage>(
    connection: Connection,
    method: Method<I, O>,
    request: MessageInitShape<I>,
    options: SendOptions<MessageShape<O>>,
    probeMs: number,
  ): Promise<MessageShape<O>> {
    const waiter: Waiter<MessageShape<O>> = {
      whileOpen: (fail) => this.#joinProbe(connection, probeMs, fail),
      sendElsewhere: (timeoutMs) => {
        const rest = { ...options, timeoutMs, limitMs: timeoutMs, mayStream: false };
        return this.#sendWaiter(this.#connectionWithRoom(), method, request, rest, probeMs);
      },
    };
    return connection.send(method, request, options, waiter);
  }

  #currentConnection(): Connection {
    if (this.#connections.at(-1)?.isRetired ?? true) {
      this.#connections = [...this.#connections.filter(({ isClosed }) => !isClosed), this.#connect()];
      // They may have the same fault as the main connection: old credentials, another cluster, or a forgetful NAT.
      for (const extra of this.#extraConnections) extra.retire();
    }
    return this.#connections.at(-1)!;
  }

  /** Returns a connection for one more long call. Filling the oldest first lets the newer ones become idle. */
  #connectionWithRoom(): Connection {
    const main = this.#currentConnection();
    if (main.hasRoomForLongCall) return main;
    const found = this.#extraConnections.find((extra) => !extra.isRetired && extra.hasRoomForLongCall);
    if (found) return found;
    const added = this.#connect(() => this.#connections.at(-1)!);
    this.#extraConnections = [...this.#extraConnections.filter(({ isClosed }) => !isClosed), added];
    return added;
  }

  /** With `main`, it is an extra connection. */
  #connect(main?: () => Connection): Connection {
    const { name, address, credentials } = this;
    const { tls, accessToken } = credentials;
    const host = hostOf(name);
    const options = { ...CHANNEL_OPTIONS, "grpc.default_authority": name };
    // grpc-js always sends a server name, and Node objects to an IP address there (DEP0123). Nodes ignore the name, and
    // their certificate is still checked against the configured host.
    if (tls) options["grpc.ssl_target_name_override"] = isIP(host) ? "fencepost.invalid" : host;
    const security = tls
      ? ChannelCredentials.createFromSecureContext(tls, {
          checkServerIdentity: (_, certificate) => checkServerIdentity(host, certificate),
        })
      : ChannelCredentials.createInsecure();
    return new Connection(this.label, address, security, options, accessToken, this.#streamPause, main);
  }

  #closedError(wasSent: boolean): StatusError {
    const message = `${this.label}: the address has changed`;
    return new StatusError(message, status.UNAVAILABLE, undefined, wasSent);
  }

  /** Calls `fail` if the node stops answering. Returns the function that ends this. */
  #joinProbe(connection: Connection, timeoutMs: number, fail: (error: Error) => void): () => void {
    const running = [...this.#probes].find((probe) => probe.connection === connection && probe.timeoutMs === timeoutMs);
    const probe: Probe = running ?? { connection, timeoutMs, waiters: new Set() };
    if (!running) {
      this.#probes.add(probe);
      this.#probeLater(probe);
    }
    probe.waiters.add(fail);
    return () => {
      probe.waiters.delete(fail);
      if (probe.waiters.size > 0) return;
      this.#probes.delete(probe);
      probe.stop?.();
    };
  }

  /**
   * Returns the least that a probe should get at a congested node, and otherwise 0. A waiter has more time to leave a dead
   * leader, because its successor must be elected first, and then keeps all positions longer.
   */
  #congestedProbeMs({ isCongested, isLeader, isBalanced }: Connection): number {
    if (!isCongested) return 0;
    return isLeader && !isBalanced ? URGENT_TIMEOUT_MS_MAX : CONGESTED_PROBE_MS;
  }

  /** Most waits end within this pause, so it has a plain timer: aborting a signal would be much of their cost. */
  #probeLater(probe: Probe): void {
    probe.stop = after(PROBE_PAUSE_MS, () => void this.#runProbe(probe));
  }

  /** A frozen node keeps its connections open, so only a second call distinguishes it from a long wait. */
  async #runProbe(probe: Probe): Promise<void> {
    const { connection, waiters } = probe;
    const stop = new AbortController();
    probe.stop = () => stop.abort();
    try {
      const timeoutMs = Math.max(probe.timeoutMs, this.#congestedProbeMs(connection));
      // There is a limit, because a load balancer goes unnoticed while only one of its nodes answers.
      const options = { timeoutMs, limitMs: SLOW_TIMEOUT_MS_MAX, signal: stop.signal, connection };
      const response = this.attempt(Cluster.method.status, {}, options);
      // A load balancer can send that call to another node than a stream.
      connection.probeStreams(timeoutMs);
      await response;
    } catch (error) {
      // A node that refuses the probe is alive, and still reports its waiters.
      const isRefusal =
        error instanceof StatusError && (error.code === status.RESOURCE_EXHAUSTED || !isRetryable(error));
      if (!isRefusal && !(error instanceof OldCredentialsError)) {
        if (!stop.signal.aborted && this.#extraConnections.includes(connection)) connection.retire();
        const failure = withEffect(error, true) as Error;
        for (const fail of waiters) fail(failure);
      }
    }
    if (!stop.signal.aborted) this.#probeLater(probe);
  }
}
