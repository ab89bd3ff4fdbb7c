import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { Client, Metadata, status, type ChannelOptions } from "@grpc/grpc-js";

import { Cluster } from "./gen/fencepost/v1/cluster_pb.js";
import type { Settings } from "./settings.js";
import { isRetryable, StatusError } from "./status.js";
import { sleep } from "./time.js";
import { channelSecurity } from "./tls.js";

const PROBE_PAUSE_MS = 500;
const CHANNEL_OPTIONS: ChannelOptions = {
  "grpc.enable_retries": 0,
  "grpc.enable_channelz": 0,
  "grpc.enable_http_proxy": 0,
  "grpc.service_config_disable_resolution": 1,
  "grpc.use_local_subchannel_pool": 1,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1000,
  "grpc.dns_min_time_between_resolutions_ms": 1000,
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

/** The channel to one node. */
export class Endpoint {
  /** When an attempt last failed here, by `performance.now()`. */
  failedAt = -Infinity;
  readonly #channel: Client;
  readonly #metadata = new Metadata();
  readonly #probes = new Map<number, Probe>();

  constructor(
    readonly address: string,
    { tls, accessToken }: Settings,
  ) {
    const [credentials, options] = channelSecurity(address, tls);
    this.#channel = new Client(`dns:${address}`, credentials, { ...CHANNEL_OPTIONS, ...options });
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
          if (error) reject(StatusError.from(this.address, error));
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
    });
  }

  close(): void {
    this.#channel.close();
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
