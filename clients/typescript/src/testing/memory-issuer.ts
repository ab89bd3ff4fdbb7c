// The locking rules of a cluster, without a log. No request is lost or repeated here, and each hold has its own holder
// name, so that name identifies a request. Only the resumes of a ticket share a name, and their ids tell them apart.

import type { MessageInitShape } from "@bufbuild/protobuf";
import { status } from "@grpc/grpc-js";

import { after, nowMs } from "../clock.js";
import type { AdmitRequest, AdmitResponseSchema } from "../gen/fencepost/v1/guard_pb.js";
import { EndedHow, LeftHow, WatchEventKind } from "../gen/fencepost/v1/issuer_pb.js";
import type * as v1 from "../gen/fencepost/v1/issuer_pb.js";
import { compareNames } from "../group.js";
import type { GrantKey } from "../lease.js";
import { sharedLockOf } from "../shared-lock.js";
import { StatusError } from "../status.js";
import { DAY_MS } from "../validate.js";
import { MemoryHistory, type GrantEvent, type Watcher } from "./memory-history.js";

type AcquireResponse = MessageInitShape<typeof v1.AcquireResponseSchema>;
type Ending = "RELEASED" | "EXPIRED" | "REVOKED" | "SUPERSEDED";

/** How many grants that have ended are remembered at most. A real cluster forgets them too. */
const ENDED_MAX = 131_072;

interface Lock {
  holder: string;
  token: bigint;
  /** `Infinity` for an occupant. */
  ttlMs: number;
  expiresAt: number;
  cancelExpiry?: () => void;
  onRevoked?: (how: EndedHow) => void;
  /** Whether its work has returned, and only a minimum hold is left. */
  isFinished?: boolean;
  /** The id of the resume that has made this grant. */
  resumedBy?: Uint8Array;
  /** In order, by holder. */
  waiters: Map<string, { ttlMs: number; respond(response: AcquireResponse): void }>;
}

const outcome = <const Case, const Value>(kind: Case, value: Value) => ({ outcome: { case: kind, value } });
const granted = ({ token, ttlMs }: Lock, afterWait = false) =>
  outcome("granted", { token: { value: token }, leaseMs: BigInt(ttlMs), afterWait });
const grantOf = (resource: string, { holder, token }: Lock) => ({ resource, holder, token: { value: token } });
const eventOf = (kind: Ending | "GRANTED", resource: string, lock: Lock): GrantEvent => ({
  kind: WatchEventKind[kind],
  ...grantOf(resource, lock),
});

function plainRefusal(name: string): StatusError {
  const message =
    `\`${name}\` is in use as a shared lock, whose holders a plain lock does not exclude: take the exclusive or ` +
    `the shared side, as in \`fencepost hold ${name} --exclusive\`, or use another name`;
  return new StatusError(message, status.FAILED_PRECONDITION, { reason: "REFUSED", effect: "none" }, false);
}

function sharedRefusal(name: string): StatusError {
  const message =
    `\`${name}\` is in use as a plain lock, which does not exclude the holders of a shared lock: let its holder take ` +
    `the exclusive side, as in \`fencepost hold ${name} --exclusive\`, or rename one of the locks`;
  const info = { reason: "LIMIT", effect: "none", retry_after_ms: "20" };
  return new StatusError(message, status.RESOURCE_EXHAUSTED, info, false);
}

export class MemoryIssuer {
  /** Aborted during an outage. */
  outage = new AbortController();
  readonly #marks = new Map<string, bigint>();
  #lastToken = 0n;
  readonly #locks = new Map<string, Lock>();
  /** The number of held resources of each shared lock that is in use. */
  readonly #sharedLocks = new Map<string, number>();
  /** By token, the oldest first. */
  readonly #ended = new Map<bigint, EndedHow>();
  readonly #history = new MemoryHistory();

  constructor(
    readonly name: string,
    private readonly nextToken: () => bigint,
  ) {}

  /** Returns the temporary error for an acquire of one side of a shared lock, while a plain lock has its name. */
  limitOf(resource: string): StatusError | undefined {
    const name = sharedLockOf(resource);
    if (!name || sharedLockOf(name)) return undefined;
    const plain = this.#locks.get(name);
    return plain && (!plain.isFinished || plain.waiters.size > 0) ? sharedRefusal(name) : undefined;
  }

  acquire({ resource, holder, ttlMs, waitMs }: v1.AcquireRequest): AcquireResponse | Promise<AcquireResponse> {
    if (this.#sharedLocks.has(resource) && !sharedLockOf(resource)) throw plainRefusal(resource);
    const lock = this.#locks.get(resource);
    if (!lock || lock.holder === holder) return granted(this.#grant(resource, holder, Number(ttlMs)));
    if (waitMs === 0n) return outcome("held", { holder: lock.holder });
    return new Promise((resolve) => {
      const respond = (response: AcquireResponse) => {
        cancelWait();
        lock.waiters.delete(holder);
        resolve(response);
      };
      const cancelWait = after(Number(waitMs), () => respond(outcome("left", { how: LeftHow.WAITED_OUT })));
      lock.waiters.set(holder, { ttlMs: Number(ttlMs), respond });
    });
  }

  resume(request: v1.ResumeRequest): MessageInitShape<typeof v1.ResumeResponseSchema> {
    if (!this.#find(request)) return outcome("refused", { how: this.#ended.get(request.token) });
    const lock = this.#grant(request.resource, request.holder, Number(request.ttlMs));
    lock.resumedBy = request.requestId;
    return granted(lock);
  }

  withdraw({ resource, holder, requestId }: v1.WithdrawRequest): MessageInitShape<typeof v1.WithdrawResponseSchema> {
    const lock = this.#locks.get(resource);
    const isOfAnother = lock?.resumedBy && Buffer.compare(lock.resumedBy, requestId) !== 0;
    if (lock?.holder === holder && !isOfAnother) return granted(lock);
    const left = outcome("left", { how: LeftHow.WITHDRAWN });
    lock?.waiters.get(holder)?.respond(left);
    return left;
  }

  renew(item: v1.RenewItem): MessageInitShape<typeof v1.RenewOutcomeSchema> {
    const lock = this.#find(item);
    const how = this.#ended.get(item.token);
    if (!lock) return how ? outcome("ended", { how }) : outcome("unknown", {});
    lock.ttlMs = Number(item.ttlMs) || lock.ttlMs;
    lock.isFinished ||= item.finished;
    this.#startLease(item.resource, lock);
    return outcome("renewed", { leaseMs: BigInt(lock.ttlMs) });
  }

  release(key: GrantKey): MessageInitShape<typeof v1.ReleaseResponseSchema> {
    if (this.#find(key)) this.#end(key.resource, "RELEASED");
    const how = this.#ended.get(key.token);
    if (how === EndedHow.RELEASED) return outcome("released", {});
    return how ? outcome("ended", { how }) : outcome("unknown", {});
  }

  inspect(resource: string, holder = ""): MessageInitShape<typeof v1.InspectResponseSchema> {
    const lock = this.#locks.get(resource);
    const header = { appliedIndex: this.#history.index };
    if (!lock) return { header };
    const remainingMs = BigInt(Math.ceil(Math.min(DAY_MS, Math.max(0, lock.expiresAt - nowMs()))));
    return {
      header,
      grant: { remainingMs, ...grantOf(resource, lock) },
      queue: lock.waiters.size,
      position: [...lock.waiters.keys()].indexOf(holder) + 1,
    };
  }

  /** The token of a page is the last resource of the page before. */
  list({ prefix, pageSize, pageToken }: v1.ListRequest): MessageInitShape<typeof v1.ListResponseSchema> {
    const rest = [...this.#locks.keys()]
      .filter((resource) => resource.startsWith(prefix) && compareNames(resource, pageToken) > 0)
      .sort(compareNames);
    const grants = rest.slice(0, pageSize).map((resource) => grantOf(resource, this.#locks.get(resource)!));
    const nextPageToken = rest.length > pageSize ? rest[pageSize - 1] : "";
    return { header: { appliedIndex: this.#history.index }, grants, nextPageToken };
  }

  admit({ issuer, resource, token, once }: AdmitRequest): MessageInitShape<typeof AdmitResponseSchema> {
    const required = (this.#marks.get(resource) ?? 0n) + BigInt(once);
    if (issuer !== this.name) return outcome("foreign", { expectedIssuer: this.name });
    if (token < required) return outcome("stale", { required });
    if (token > this.#lastToken) return outcome("ahead", { advice: "use a token of this MemoryCluster" });
    this.#marks.set(resource, token);
    return outcome("admitted", {});
  }

  setAvailable(available: boolean): void {
    if (available) {
      if (this.outage.signal.aborted) this.outage = new AbortController();
      return;
    }
    this.outage.abort();
    for (const { waiters } of this.#locks.values()) {
      for (const waiter of waiters.values()) waiter.respond(outcome("left", { how: LeftHow.DETACHED }));
    }
  }

  watch(request: v1.WatchRequest, notify: Watcher): (() => void) | undefined {
    return this.#history.watch(request, notify);
  }

  occupy(resource: string, holder: string): bigint {
    const previous = this.#locks.get(resource);
    const { token } = this.#grant(resource, holder, Infinity, "REVOKED");
    previous?.onRevoked?.(EndedHow.REVOKED);
    return token;
  }

  revoke(resource: string): void {
    this.#end(resource, "REVOKED")?.onRevoked?.(EndedHow.REVOKED);
  }

  /** Runs `action` when the grant is revoked, or now if it has ended in any way. */
  onRevoked(key: GrantKey, action: (how: EndedHow) => void): void {
    const lock = this.#find(key);
    if (lock) lock.onRevoked = action;
    else action(this.#ended.get(key.token) ?? EndedHow.UNSPECIFIED);
  }

  #find({ resource, holder, token }: GrantKey): Lock | undefined {
    const lock = this.#locks.get(resource);
    return lock?.token === token && lock.holder === holder ? lock : undefined;
  }

  #remember(token: bigint, how: EndedHow): void {
    this.#ended.set(token, how);
    if (this.#ended.size <= ENDED_MAX) return;
    // Half at a time, because V8 walks over all deleted entries to find the first one.
    for (const oldest of [...this.#ended.keys()].slice(0, ENDED_MAX / 2)) this.#ended.delete(oldest);
  }

  /** Ends the current grant as `how`, if there is one, and keeps its waiters. */
  #grant(resource: string, holder: string, ttlMs: number, how: Ending = "SUPERSEDED"): Lock {
    const previous = this.#locks.get(resource);
    const ends = previous ? [this.#retire(resource, previous, how)] : [];
    const token = (this.#lastToken = this.nextToken());
    const waiters: Lock["waiters"] = previous?.waiters ?? new Map<never, never>();
    const lock: Lock = { holder, token, ttlMs, expiresAt: Infinity, waiters };
    this.#locks.set(resource, lock);
    if (!previous) this.#countUse(resource, 1);
    if (ttlMs < Infinity) this.#startLease(resource, lock);
    this.#history.publish([...ends, eventOf("GRANTED", resource, lock)]);
    return lock;
  }

  #countUse(resource: string, change: number): void {
    const name = sharedLockOf(resource);
    if (!name) return;
    const count = (this.#sharedLocks.get(name) ?? 0) + change;
    if (count > 0) this.#sharedLocks.set(name, count);
    else this.#sharedLocks.delete(name);
  }

  #startLease(resource: string, lock: Lock): void {
    lock.cancelExpiry?.();
    lock.expiresAt = nowMs() + lock.ttlMs;
    lock.cancelExpiry = after(lock.ttlMs, () => this.#end(resource, "EXPIRED"), true);
  }

  /** Passes the resource to the first waiter, or frees it. Returns the grant that has ended. */
  #end(resource: string, how: Ending): Lock | undefined {
    const lock = this.#locks.get(resource);
    if (!lock) return undefined;
    const [next] = lock.waiters;
    if (next) {
      const [holder, waiter] = next;
      waiter.respond(granted(this.#grant(resource, holder, waiter.ttlMs, how), true));
    } else {
      this.#locks.delete(resource);
      this.#countUse(resource, -1);
      this.#history.publish([this.#retire(resource, lock, how)]);
    }
    return lock;
  }

  /** Records the end of a grant, and returns its event. */
  #retire(resource: string, lock: Lock, how: Ending): GrantEvent {
    lock.cancelExpiry?.();
    this.#remember(lock.token, EndedHow[how]);
    return eventOf(how, resource, lock);
  }
}
