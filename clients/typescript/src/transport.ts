// How a client reaches its cluster: through `Calls`, or in memory.

import type { DescMessage, DescMethodServerStreaming, DescMethodUnary } from "@bufbuild/protobuf";
import type { MessageInitShape, MessageShape } from "@bufbuild/protobuf";

import type { Grant } from "./lease.js";
import type { StatusError } from "./status.js";

/** The key of a client's option that replaces `Calls`. */
export const TRANSPORT = Symbol("transport");

export type Method<I extends DescMessage, O extends DescMessage> =
  DescMethodUnary<I, O> | DescMethodServerStreaming<I, O>;

/** Says in which order the congestion window admits an attempt. */
export type Lane =
  | "immediate" // Takes room, but never waits, because a grant or a position is at stake.
  | "cleanup" // Takes room from new work, but never waits behind it.
  | "begun" // Retries, scheduled jobs and further calls of new work, so that work that has begun also ends.
  | "new"; // The first call of an operation, or a poll.

export interface CallParameters<Response = never> {
  signal?: AbortSignal;
  /** The time for all attempts; by default that of the client. */
  timeoutMs?: number;
  /** The time for the first attempt. */
  attemptMs?: number;
  /** The time that the call may also spend in a queue, or as an open stream. */
  waitMs?: number;
  /** That of the first attempt; by default "new". Regular renewals and hints bypass the window. */
  lane?: Lane | "bypass";
  /** Returns the time after which no attempt of a scheduled job may begin, by `nowMs`. */
  latest?: () => number;
  /** Set for a candidate for leader, whose `onFailure` must learn of an outage even if it gets no permit. */
  isCandidate?: boolean;
  /** Learns by how much the time in the window's queue has postponed the end of the wait, and of the call. */
  onPostponed?: (ms: number) => void;
  /** Set for cleanup, which lets the process exit between attempts. */
  isBackground?: boolean;
  /** Set if an earlier call with this request has failed. */
  isRetry?: boolean;
  /** Lets a Renew use a stream. The renewal of a held lease must never wait behind other calls. */
  isClaim?: boolean;
  /** Set if the caller can do without the call. It has one attempt, whose failure does not count against the node. */
  isHint?: boolean;
  /** Learns of each attempt that has failed and may be retried. It can throw to end the call. */
  onFailure?: (error: StatusError) => void;
  /** Learns of each attempt that has failed, also if the error is final or the retry is immediate. */
  onAnyFailure?: (error: unknown) => void;
  /** Learns of each attempt that has found an outage, as opposed to a slow or overloaded node. */
  onOutage?: (error: StatusError) => void;
  /** Gets that error again just before the next attempt is sent. */
  afterOutage?: (error: StatusError) => void;
  /** Learns of each attempt that has failed or was cancelled, but can have had an effect. */
  onUnknownEffect?: () => void;
  /** Receives the messages of a stream. Such a call ends only with an error. */
  onMessage?: (response: Response) => void;
}

/** What a transport has learned about its cluster. */
export interface ClusterView {
  readonly id: string;
  readonly issuer: string;
  readonly appliedIndex: bigint;
  observeToken(token: bigint): void;
}

export interface Transport {
  readonly cluster: ClusterView;
  readonly timeoutMs: number;
  /** When the cluster last answered a call, by `nowMs`. */
  readonly answeredAt: number;
  /** Whether an attempt has found an outage since then. */
  readonly isUnavailable: boolean;
  /** Like `answeredAt`, but also counts the Status of a node that is in contact with its cluster. */
  readonly reachedAt: number;
  /** Whether calls wait for the congestion window. */
  readonly hasQueue?: boolean;
  /** Returns the first response of the known cluster. `request` runs just before each attempt is sent. */
  call<I extends DescMessage, O extends DescMessage>(
    method: Method<I, O>,
    request: () => MessageInitShape<I>,
    parameters?: CallParameters<MessageShape<O>>,
  ): Promise<MessageShape<O>>;
  /** Reports that a wait continues in an outage. */
  warn?(error: StatusError): void;
  /** Learns of each new lease, so that it can end it without a call. */
  track?(grant: Grant): void;
  /** Opens the congestion window, for the last releases of a client. */
  openWindow?(): void;
  close(): void;
}
