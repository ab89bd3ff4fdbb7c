import { isIP } from "node:net";
import { checkServerIdentity } from "node:tls";

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { ChannelCredentials, Client, Metadata, status, type ChannelOptions } from "@grpc/grpc-js";

import type { Credentials } from "./credentials.js";
import { Cluster } from "./gen/fencepost/v1/cluster_pb.js";
import { isRetryable, StatusError } from "./status.js";
import { sleep } from "./time.js";

const PROBE_PAUSE_MS = 500;
const CHANNEL_OPTIONS: ChannelOptions = {
  "grpc.enable_retries": 0,
  "grpc.enable_channelz": 0,
  "grpc.enable_http_proxy": 0,
  "grpc.service_config_disable_resolution": 1,
  "grpc.use_local_subchannel_pool": 1,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1000,
  "grpc.client_idle_timeout_ms": 60_000,
  // Replaces connections that a firewall has dropped. Failover does not depend on it.
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 10_000,
};

interface AttemptOptions {
  timeoutMs: number;
  /** If set, the attempt fails when the node does not answer a probe within this time. */
  probeMs?: number;
  signal?: AbortSignal;
}

/** One series of probes, shared by the waiting calls that use the same timeout. */
interface Probe {
  waiters: Set<(error: Error) => void>;
  stop: AbortController;
}

/** Returns the host of `host:port`, without the brackets of IPv6. */
export const hostOf = (name: string) => name.replace(/^\[|\]?:\d+$/g, "");

/** The channel to one node: one IP `address` of a configured `name`. Both have a port. */
export class Endpoint {
  /** When an attempt last failed here, by `performance.now()`. */
  failedAt = -Infinity;
  closed = false;
  /** For messages. */
  readonly label: string;
  readonly #channel: Client;
  /** The function that fails each open call. */
  readonly #calls = new Set<(error: Error) => void>();
  readonly #metadata = new Metadata();
  readonly #probes = new Map<number, Probe>();

  constructor(
    readonly name: string,
    readonly address: string,
    readonly credentials: Credentials,
  ) {
    this.label = name === address ? name : `${name} at ${address}`;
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
    this.#channel = new Client(`dns:${address}`, security, options);
    if (accessToken) this.#metadata.set("authorization", `Bearer ${accessToken}`);
  }

  /** Sends a request once. Rejects with a `StatusError`, or with the reason of `signal`. */
  attempt<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    { timeoutMs, probeMs, signal }: AttemptOptions,
  ): Promise<MessageShape<O>> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      if (this.closed) throw this.#closedError();
      const call = this.#channel.makeUnaryRequest(
        `/${method.parent.typeName}/${method.name}`,
        (bytes) => Buffer.from(bytes),
        (bytes) => fromBinary<O>(method.output, bytes),
        toBinary<I>(method.input, create<I>(method.input, request)),
        this.#metadata,
        { deadline: Date.now() + Math.ceil(timeoutMs) },
        (error, response) => {
          signal?.removeEventListener("abort", abort);
          stopProbing?.();
          this.#calls.delete(fail);
          if (error) reject(StatusError.from(this.label, error));
          else resolve(response!);
        },
      );
      const fail = (error: Error) => {
        reject(error);
        call.cancel();
      };
      const abort = () => fail(signal?.reason as Error);
      const stopProbing = probeMs ? this.#joinProbe(probeMs, fail) : undefined;
      signal?.addEventListener("abort", abort);
      this.#calls.add(fail);
    });
  }

  /** Also fails the open calls, which grpc-js would leave running. */
  close(): void {
    this.closed = true;
    for (const fail of this.#calls) fail(this.#closedError());
    this.#channel.close();
  }

  #closedError(): StatusError {
    return new StatusError(`${this.label}: the address or the credentials have changed`, status.UNAVAILABLE);
  }

  /** Calls `fail` if the node stops answering. Returns the function that ends this. */
  #joinProbe(timeoutMs: number, fail: (error: Error) => void): () => void {
    const probe: Probe = this.#probes.get(timeoutMs) ?? { waiters: new Set(), stop: new AbortController() };
    if (probe.waiters.size === 0) {
      this.#probes.set(timeoutMs, probe);
      void this.#runProbe(probe, timeoutMs);
    }
    probe.waiters.add(fail);
    return () => {
      probe.waiters.delete(fail);
      if (probe.waiters.size > 0) return;
      this.#probes.delete(timeoutMs);
      probe.stop.abort();
    };
  }

  /** A frozen node keeps its connections open, so only a second call distinguishes it from a long wait. */
  async #runProbe({ waiters, stop: { signal } }: Probe, timeoutMs: number): Promise<void> {
    while (!signal.aborted) {
      try {
        await sleep(PROBE_PAUSE_MS, signal);
        await this.attempt(Cluster.method.status, {}, { timeoutMs, signal });
      } catch (error) {
        // A node that refuses the probe is alive, and still reports its waiters.
        if (isRetryable(error) && error.code !== status.RESOURCE_EXHAUSTED) waiters.forEach((fail) => fail(error));
      }
    }
  }
}
