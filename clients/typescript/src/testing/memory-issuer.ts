// The locking rules of a cluster, without a log. No request is lost or repeated here, and each hold has its own holder
// name, so that name identifies a request.

import type { MessageInitShape } from "@bufbuild/protobuf";

import { after, nowMs } from "../clock.js";
import type { AdmitRequest, AdmitResponseSchema } from "../gen/fencepost/v1/guard_pb.js";
import { LeftHow, WatchEventKind } from "../gen/fencepost/v1/issuer_pb.js";
import type * as v1 from "../gen/fencepost/v1/issuer_pb.js";
import type { GrantKey } from "../lease.js";
import { DAY_MS } from "../validate.js";

type AcquireResponse = MessageInitShape<typeof v1.AcquireResponseSchema>;
type Watcher = (events: MessageInitShape<typeof v1.WatchEventSchema>[]) => void;

interface Lock {
  holder: string;
  token: bigint;
  /** `Infinity` for an occupant. */
  ttlMs: number;
  expiresAt: number;
  cancelExpiry?: () => void;
  onRevoked?: () => void;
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
  readonly #watchers = new Set<{ resource: string; notify: Watcher }>();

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

  withdraw({ resource, holder }: v1.WithdrawRequest): MessageInitShape<typeof v1.WithdrawResponseSchema> {
    const lock = this.#locks.get(resource);
    if (lock?.holder === holder) return granted(lock);
    const left = outcome("left", { how: LeftHow.WITHDRAWN });
    lock?.waiters.get(holder)?.respond(left);
    return left;
  }

  renew(item: v1.RenewItem): MessageInitShape<typeof v1.RenewOutcomeSchema> {
    const lock = this.#find(item);
    if (!lock) return outcome("unknown", {});
    lock.ttlMs = Number(item.ttlMs) || lock.ttlMs;
    this.#startLease(item.resource, lock);
    return outcome("renewed", { leaseMs: BigInt(lock.ttlMs) });
  }

  release(key: GrantKey): MessageInitShape<typeof v1.ReleaseResponseSchema> {
    if (!this.#find(key)) return outcome("unknown", {});
    this.#end(key.resource, WatchEventKind.RELEASED);
    return outcome("released", {});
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
    return {
      grants: [...this.#locks.keys()].filter((name) => name.startsWith(prefix)).map((name) => ({ resource: name })),
    };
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
  watch(resource: string, index: bigint | undefined, notify: Watcher): (() => void) | undefined {
    if (index !== this.#indexOf(resource)) return undefined;
    const watcher = { resource, notify };
    this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }

  occupy(resource: string, holder: string): bigint {
    const previous = this.#locks.get(resource);
    const { token } = this.#grant(resource, holder, Infinity);
    previous?.onRevoked?.();
    return token;
  }

  revoke(resource: string): void {
    this.#end(resource, WatchEventKind.REVOKED)?.onRevoked?.();
  }

  /** Runs `action` when the grant is revoked, or now if it has ended. */
  onRevoked(key: GrantKey, action: () => void): void {
    const lock = this.#find(key);
    if (lock) lock.onRevoked = action;
    else action();
  }

  /** There is no log, so the token stands for the state of a resource. */
  #indexOf(resource: string): bigint {
    return this.#locks.get(resource)?.token ?? 0n;
  }

  #find({ resource, token }: GrantKey): Lock | undefined {
    const lock = this.#locks.get(resource);
    return lock?.token === token ? lock : undefined;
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
    lock.cancelExpiry = after(lock.ttlMs, () => this.#end(resource, WatchEventKind.EXPIRED), true);
  }

  /** Passes the resource to the first waiter, or frees it. Returns the grant that has ended. */
  #end(resource: string, kind: WatchEventKind): Lock | undefined {
    const lock = this.#locks.get(resource);
    if (!lock) return undefined;
    const [next] = lock.waiters;
    if (next) {
      const [holder, waiter] = next;
      waiter.respond(granted(this.#grant(resource, holder, waiter.ttlMs), true));
    } else {
      lock.cancelExpiry?.();
      this.#locks.delete(resource);
      this.#publish(resource, kind, lock);
    }
    return lock;
  }

  #publish(resource: string, kind: WatchEventKind, { holder, token }: Lock): void {
    for (const watcher of this.#watchers) {
      if (watcher.resource === resource) watcher.notify([{ kind, holder, token: { value: token } }]);
    }
  }
}
