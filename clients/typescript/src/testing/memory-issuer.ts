// The locking rules of a cluster, without a log. No request is lost or repeated here, and each hold has its own holder
// name, so that name identifies a request. Only the resumes of a ticket share a name, and their ids tell them apart.

import type { MessageInitShape } from "@bufbuild/protobuf";

import { after, nowMs } from "../clock.js";
import type { AdmitRequest, AdmitResponseSchema } from "../gen/fencepost/v1/guard_pb.js";
import { EndedHow, LeftHow, WatchEventKind } from "../gen/fencepost/v1/issuer_pb.js";
import type * as v1 from "../gen/fencepost/v1/issuer_pb.js";
import type { GrantKey } from "../lease.js";
import { DAY_MS } from "../validate.js";

type AcquireResponse = MessageInitShape<typeof v1.AcquireResponseSchema>;
type Watcher = (events: MessageInitShape<typeof v1.WatchEventSchema>[]) => void;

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
  /** The id of the resume that has made this grant. */
  resumedBy?: Uint8Array;
  /** In order, by holder. */
  waiters: Map<string, { ttlMs: number; respond(response: AcquireResponse): void }>;
}

const outcome = <const Case, const Value>(kind: Case, value: Value) => ({ outcome: { case: kind, value } });
const granted = ({ token, ttlMs }: Lock, afterWait = false) =>
  outcome("granted", { token: { value: token }, leaseMs: BigInt(ttlMs), afterWait });

export class MemoryIssuer {
  /** Aborted during an outage. */
  outage = new AbortController();
  readonly #marks = new Map<string, bigint>();
  #lastToken = 0n;
  readonly #locks = new Map<string, Lock>();
  /** By token, the oldest first. */
  readonly #ended = new Map<bigint, EndedHow>();
  readonly #watchers = new Set<{ what: v1.WatchRequest["what"]; notify: Watcher }>();

  constructor(
    readonly name: string,
    private readonly nextToken: () => bigint,
  ) {}

  acquire({ resource, holder, ttlMs, waitMs }: v1.AcquireRequest): AcquireResponse | Promise<AcquireResponse> {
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
    this.#remember(request.token, EndedHow.SUPERSEDED);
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
    const header = { appliedIndex: this.#indexOf(resource) };
    if (!lock) return { header };
    const remainingMs = BigInt(Math.ceil(Math.min(DAY_MS, Math.max(0, lock.expiresAt - nowMs()))));
    return {
      header,
      grant: { holder: lock.holder, token: { value: lock.token }, remainingMs },
      queue: lock.waiters.size,
      position: [...lock.waiters.keys()].indexOf(holder) + 1,
    };
  }

  list(prefix: string): MessageInitShape<typeof v1.ListResponseSchema> {
    const grants = this.#heldBelow(prefix).map((resource) => ({ resource }));
    return { header: { appliedIndex: this.#indexBelow(prefix) }, grants };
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

  /** Reports each change. Returns the function that ends this, or nothing if changes after `index` were missed. */
  watch({ what, after }: v1.WatchRequest, notify: Watcher): (() => void) | undefined {
    const index = what.case === "prefix" ? this.#indexBelow(what.value) : this.#indexOf(what.value!);
    if (after?.index !== index) return undefined;
    const watcher = { what, notify };
    notify([]);
    this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }

  occupy(resource: string, holder: string): bigint {
    const previous = this.#locks.get(resource);
    if (previous) this.#remember(previous.token, EndedHow.REVOKED);
    const { token } = this.#grant(resource, holder, Infinity);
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

  /** There is no log, so the token stands for the state of a resource. */
  #indexOf(resource: string): bigint {
    return this.#locks.get(resource)?.token ?? 0n;
  }

  /** The same for a prefix. Tokens only grow, so other grants have another sum. */
  #indexBelow(prefix: string): bigint {
    return this.#heldBelow(prefix).reduce((sum, resource) => sum + this.#indexOf(resource), 0n);
  }

  #heldBelow(prefix: string): string[] {
    return [...this.#locks.keys()].filter((resource) => resource.startsWith(prefix));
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

  /** Replaces the current grant, if there is one, and keeps its waiters. */
  #grant(resource: string, holder: string, ttlMs: number): Lock {
    const previous = this.#locks.get(resource);
    previous?.cancelExpiry?.();
    const token = (this.#lastToken = this.nextToken());
    const waiters: Lock["waiters"] = previous?.waiters ?? new Map<never, never>();
    const lock: Lock = { holder, token, ttlMs, expiresAt: Infinity, waiters };
    this.#locks.set(resource, lock);
    if (ttlMs < Infinity) this.#startLease(resource, lock);
    this.#publish(resource, WatchEventKind.GRANTED, lock);
    return lock;
  }

  #startLease(resource: string, lock: Lock): void {
    lock.cancelExpiry?.();
    lock.expiresAt = nowMs() + lock.ttlMs;
    lock.cancelExpiry = after(lock.ttlMs, () => this.#end(resource, "EXPIRED"), true);
  }

  /** Passes the resource to the first waiter, or frees it. Returns the grant that has ended. */
  #end(resource: string, how: "RELEASED" | "EXPIRED" | "REVOKED"): Lock | undefined {
    const lock = this.#locks.get(resource);
    if (!lock) return undefined;
    this.#remember(lock.token, EndedHow[how]);
    const [next] = lock.waiters;
    if (next) {
      const [holder, waiter] = next;
      waiter.respond(granted(this.#grant(resource, holder, waiter.ttlMs), true));
    } else {
      lock.cancelExpiry?.();
      this.#locks.delete(resource);
      this.#publish(resource, WatchEventKind[how], lock);
    }
    return lock;
  }

  #publish(resource: string, kind: WatchEventKind, { holder, token }: Lock): void {
    for (const { what, notify } of this.#watchers) {
      const matches = what.case === "prefix" ? resource.startsWith(what.value) : resource === what.value;
      if (matches) notify([{ kind, resource, holder, token: { value: token } }]);
    }
  }
}
