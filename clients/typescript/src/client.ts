import { Calls } from "./call.js";
import { Claims } from "./claims.js";
import { Cleanup } from "./cleanup.js";
import { nowMs, onAbort } from "./clock.js";
import { CombinedWarnings } from "./combined-warnings.js";
import { CallFailedError, ClientClosedError, InvalidArgumentError, NotAcquiredError } from "./errors.js";
import { EventQueue } from "./events.js";
import { Issuer } from "./gen/fencepost/v1/issuer_pb.js";
import { acquireAll, sortedResources, type LeaseGroup } from "./group.js";
import type { Fence } from "./guard/headers.js";
import { startHandle } from "./handle.js";
import type { ExclusiveLeaseHandle, Held, LeaseGroupHandle, LeaseHandle, StartedHold } from "./handle.js";
import { Hold, type HoldTimes, type Session } from "./hold.js";
import { changes, follow, type CurrentHolder } from "./holders.js";
import { withJson } from "./json.js";
import { DETACH, MARK_FAILED, MOVE_AT_MOST, REMAINING_MS, RUNNING_OUT } from "./lease.js";
import type { GrantKey, HeldLease, Lease } from "./lease.js";
import { liveGrants, type LiveGrant } from "./listing.js";
import { CLUSTER_REPLACED } from "./loss.js";
import { HOLDER_START_CHARS, ownerOf, validOwner } from "./owner.js";
import { AdmitCall } from "./register.js";
import { Renewer } from "./renewer.js";
import { awaitWork, holdsOfCaller, runAsWorkOf } from "./running-work.js";
import { resolveSettings, type ClientOptions } from "./settings.js";
import { checkSharedLock, SharedLock, SharedLockWarnings, type ExclusiveLease } from "./shared-lock.js";
import { SlotCallers } from "./slot-callers.js";
import { SlotSearch, validSemaphore } from "./slots.js";
import { withEffect } from "./status.js";
import { checkIssuer, formatTicket, parseTicket, refusalOf, type Ticket } from "./ticket.js";
import { TRANSPORT, type CallParameters, type Transport } from "./transport.js";
import { checkOptions, checkPrefix, checkSignal, TTL_MS_MIN, validDuration, validName } from "./validate.js";

const TTL_MS_DEFAULT = 30_000;
/** With a lower default, a slow grant could expire before it arrives. */
const TTL_MS_DEFAULT_MIN = 2000;
/** How long a hold that has failed, or has lost its lease, waits for its release, unless that ends a minimum. */
const FAILED_WAIT_MS = 2000;
const FAILURE_OPTIONS = ["keepAfterFailure", "releaseOnMarkFailed"] as const;
const RESUME_OPTIONS = ["ttlMs", "atLeastMs", ...FAILURE_OPTIONS, "atMostMs", "timeoutMs", "signal"] as const;
const ELECT_OPTIONS = [...RESUME_OPTIONS, "owner"] as const;

export interface CallOptions {
  /** Cancels the call, which then rejects with the signal's reason. It never releases the lock of running work. */
  signal?: AbortSignal | undefined;
}

export interface ElectOptions extends CallOptions {
  /**
   * How long the lock outlasts a crash of this process: 100 ms to 24 h. The default is 30 s, or a shorter `atMostMs`,
   * but at least 2 s.
   */
  ttlMs?: number | undefined;
  /**
   * Keeps the lock for so long after the work has started, even if it ends earlier or crashes: 100 ms to 24 h.
   * If the hold ends with an error, because the work throws or the lease is lost, the lock is released, so that a
   * retry can run.
   *
   * A handle cannot see the result of the work, so it also needs `keepAfterFailure` or `releaseOnMarkFailed`.
   */
  atLeastMs?: number | undefined;
  /** Keeps the lock for `atLeastMs` after a failure too, for jobs that must never repeat. */
  keepAfterFailure?: boolean | undefined;
  /**
   * Lets a handle have `atLeastMs`. You promise to call `markFailed` before the release if the work fails, or else the
   * retry finds the lock held. The function of a hold does not need this option.
   */
  releaseOnMarkFailed?: boolean | undefined;
  /** Ends the lease so long after the work has started, and releases the lock 100 ms later: 100 ms to 24 h. */
  atMostMs?: number | undefined;
  /** Replaces the client's `timeoutMs` for all that this hold waits for: its start, a detach, and its release. */
  timeoutMs?: number | undefined;
  /**
   * Begins the holder name, so that `ticketOf` finds the lock: 1 to 44 characters without a slash, such as a job's id.
   * Two holds with one owner still exclude each other.
   */
  owner?: string | undefined;
}

/** A resume never waits, and keeps the owner. The TTL and the limits of the sender's hold are not part of a ticket. */
export type ResumeOptions = Omit<ElectOptions, "owner">;

export interface HoldOptions extends ElectOptions {
  /** How long to wait in the queue: up to 24 h, by default not at all. */
  waitMs?: number | undefined;
}

/** A shared lock has no owner and no tickets, because a new token would lose its position in the order. */
export type ExclusiveOptions = Omit<HoldOptions, "owner">;

/**
 * The shared side has no `atLeastMs`: other shared holders can start at any time, so a minimum hold cannot stop the job
 * from running again. Put the minimum hold on a separate plain lock, and take the shared side inside it.
 */
export type SharedOptions = Omit<ExclusiveOptions, "atLeastMs" | "keepAfterFailure" | "releaseOnMarkFailed">;

export interface AdmitOptions extends CallOptions {
  /** Also refuses a token that was admitted before. An attempt that may have used up the token is not repeated. */
  once?: boolean | undefined;
}

/** The state of a resource. It may be out of date when you use it. */
export interface LockState {
  /** `undefined` if the resource is free. */
  grant: { token: bigint; holder: string; remainingMs: number } | undefined;
  waiters: number;
}

type Work<T, H extends Held = Lease> = (held: H) => T | PromiseLike<T>;

/** A client of one cluster. It connects at its first call, and does not keep the process alive while it is idle. */
export class Client {
  readonly #session: Session;
  readonly #calls = new Set<Promise<unknown>>();
  readonly #slotCallers = new SlotCallers();
  readonly #sharedLockWarnings = new SharedLockWarnings();
  readonly #closed = new AbortController();
  #closing?: Promise<void>;

  constructor(options: ClientOptions = {}) {
    const given = (options as { [TRANSPORT]?: Transport } | null)?.[TRANSPORT];
    const settings = resolveSettings(options, given ? {} : process.env);
    const events = settings.listener && new EventQueue(settings.listener);
    const onClusterReplaced = () => renewer.endAll(CLUSTER_REPLACED);
    const transport = given ?? new Calls(settings, onClusterReplaced, events, () => renewer.hasLeases);
    const renewer: Renewer = new Renewer(transport);
    const warnings = new CombinedWarnings();
    const cleanup = new Cleanup(transport, warnings);
    const holderStart = [...settings.holder].slice(0, HOLDER_START_CHARS).join("");
    const change: Session["change"] = (signal, call) => this.#cancellable([signal], call, { canHaveHadEffect: true });
    this.#session = {
      transport,
      renewer,
      claims: new Claims(transport),
      cleanup,
      warnings,
      events,
      holderStart,
      unreleased: new Set(),
      watches: new Set(),
      change,
    };
    // Keeps the shared listener in place, so that no call pays for adding it.
    onAbort(this.#closed.signal, () => {});
  }

  /**
   * Acquires `resource`, renews its lease while `work` runs, releases it, and returns the result of `work`.
   *
   * Rejects with `NotAcquiredError` if another holder has the lock, and with `LeaseLostError` if the lock was lost
   * before `work` ended. An error of `work`, such as that of a nested hold, takes precedence over a loss. A wait that
   * ends during an outage rejects with `CallFailedError`.
   */
  hold<T>(resource: string, work: Work<T>): Promise<T>;
  hold<T>(resource: string, options: HoldOptions, work: Work<T>): Promise<T>;
  async hold<T>(resource: string, options: HoldOptions | Work<T> = {}, work?: Work<T>): Promise<T> {
    if (typeof options === "function") return this.hold(resource, noOptions(work), options);
    return runWork(work, () => this.#holdOne(resource, waitOf(options), options));
  }

  /**
   * Like `hold`, but for a semaphore: at most `slots` holders (1 to 64) run their work at once.
   *
   * The lease is that of one slot, such as "reports/slots/0" for the resource "reports", whose name has at most 148
   * characters. Waiters are served in order, but a caller can pass them while there is a free slot for each. A token
   * fences only the earlier holders of its slot, so each slot needs its own mark in a guard.
   */
  holdSlot<T>(resource: string, slots: number, work: Work<T>): Promise<T>;
  holdSlot<T>(resource: string, slots: number, options: HoldOptions, work: Work<T>): Promise<T>;
  async holdSlot<T>(resource: string, slots: number, options: HoldOptions | Work<T> = {}, work?: Work<T>): Promise<T> {
    if (typeof options === "function") return this.holdSlot(resource, slots, noOptions(work), options);
    return runWork(work, () => this.#holdSlot(resource, slots, options));
  }

  /**
   * Like `hold`, but for 1 to 64 resources. It ignores duplicates, and waits for the locks in sorted order, so that two
   * calls cannot deadlock. They share one wait, during which the earlier locks are held.
   *
   * If one is not acquired, or is lost before `work` starts, it releases the others and rejects with `NotAcquiredError`.
   */
  holdAll<T>(resources: readonly string[], work: Work<T, LeaseGroup>): Promise<T>;
  holdAll<T>(resources: readonly string[], options: HoldOptions, work: Work<T, LeaseGroup>): Promise<T>;
  async holdAll<T>(
    resources: readonly string[],
    options: HoldOptions | Work<T, LeaseGroup> = {},
    work?: Work<T, LeaseGroup>,
  ): Promise<T> {
    if (typeof options === "function") return this.holdAll(resources, noOptions(work), options);
    return runWork(work, () => this.#holdAll(resources, options));
  }

  /**
   * Like `hold`, but for the shared side of a shared lock: up to 256 holders work at once, and none during
   * `holdExclusive`. A caller does not pass an exclusive one that already waits for the shared holders. So do not nest
   * two shared holds of one name: with an exclusive caller between them, both block until a wait ends.
   *
   * The lease is that of one slot, such as "catalog/shared/7" for the name "catalog", which has at most 149 characters.
   * While it is in use, the cluster refuses `hold("catalog")`. While that plain lock is held, this method retries for
   * its wait plus its timeout, and then rejects with `CallFailedError`. A revocation during the wait rejects with
   * `LeaseLostError`.
   */
  holdShared<T>(name: string, work: Work<T>): Promise<T>;
  holdShared<T>(name: string, options: SharedOptions, work: Work<T>): Promise<T>;
  async holdShared<T>(name: string, options: SharedOptions | Work<T> = {}, work?: Work<T>): Promise<T> {
    if (typeof options === "function") return this.holdShared(name, noOptions(work), options);
    return runWork(work, () => this.#holdShared(name, options));
  }

  /**
   * Like `holdShared`, but `work` runs alone. Exclusive callers are served in order. There is no upgrade: inside a
   * shared hold of the same name, this waits for that hold.
   *
   * A database refuses the earlier holders of both sides once `work` has committed a fenced transaction there.
   *
   * `atLeastMs` emits a warning, because it blocks all shared holders for that time, even if the caller crashes while
   * it waits. For a scheduled job, put the minimum on a plain `hold` of another name, and call this method inside it.
   */
  holdExclusive<T>(name: string, work: Work<T, ExclusiveLease>): Promise<T>;
  holdExclusive<T>(name: string, options: ExclusiveOptions, work: Work<T, ExclusiveLease>): Promise<T>;
  async holdExclusive<T>(
    name: string,
    options: ExclusiveOptions | Work<T, ExclusiveLease> = {},
    work?: Work<T, ExclusiveLease>,
  ): Promise<T> {
    if (typeof options === "function") return this.holdExclusive(name, noOptions(work), options);
    return runWork(work, () => this.#holdExclusive(name, options));
  }

  /** Runs `work` as the leader, for one term: like `hold`, but waits without a limit, also through outages. */
  elect<T>(resource: string, work: Work<T>): Promise<T>;
  elect<T>(resource: string, options: ElectOptions, work: Work<T>): Promise<T>;
  async elect<T>(resource: string, options: ElectOptions | Work<T> = {}, work?: Work<T>): Promise<T> {
    if (typeof options === "function") return this.elect(resource, noOptions(work), options);
    checkOptions(options, [...ELECT_OPTIONS]);
    return runWork(work, () => this.#holdOne(resource, Infinity, options));
  }

  /**
   * Like `hold`, but returns the lease, which is renewed until you release it: `await using lease = await ...`. If
   * either `await` is missing, that line releases the lock and throws an `InvalidArgumentError`.
   */
  acquire(resource: string, options?: HoldOptions): Promise<LeaseHandle>;
  acquire(resource: string, options: HoldOptions = {}, work?: unknown): Promise<LeaseHandle> {
    return startHandle(resource, () => {
      checkHandle("hold", options, work);
      return this.#holdOne(resource, waitOf(options), options);
    });
  }

  /** Like `holdSlot`, but returns a handle as `acquire` does. */
  acquireSlot(resource: string, slots: number, options?: HoldOptions): Promise<LeaseHandle>;
  acquireSlot(resource: string, slots: number, options: HoldOptions = {}, work?: unknown): Promise<LeaseHandle> {
    return startHandle(resource, () => {
      checkHandle("holdSlot", options, work);
      return this.#holdSlot(resource, slots, options);
    });
  }

  /** Like `holdAll`, but returns a handle as `acquire` does. */
  acquireAll(resources: readonly string[], options?: HoldOptions): Promise<LeaseGroupHandle>;
  acquireAll(resources: readonly string[], options: HoldOptions = {}, work?: unknown): Promise<LeaseGroupHandle> {
    return startHandle(resources, () => {
      checkHandle("holdAll", options, work);
      return this.#holdAll(resources, options);
    });
  }

  /** Like `holdShared`, but returns a handle as `acquire` does. */
  acquireShared(name: string, options?: SharedOptions): Promise<LeaseHandle>;
  acquireShared(name: string, options: SharedOptions = {}, work?: unknown): Promise<LeaseHandle> {
    return startHandle(name, () => {
      refuseWork("holdShared", options, work);
      return this.#holdShared(name, options);
    });
  }

  /** Like `holdExclusive`, but returns a handle as `acquire` does. */
  acquireExclusive(name: string, options?: ExclusiveOptions): Promise<ExclusiveLeaseHandle>;
  acquireExclusive(name: string, options: ExclusiveOptions = {}, work?: unknown): Promise<ExclusiveLeaseHandle> {
    return startHandle(name, () => {
      checkHandle("holdExclusive", options, work);
      return this.#holdExclusive(name, options);
    });
  }

  /**
   * Reports that the work of a handle has failed, so that its release frees the lock even within `atLeastMs`, unless
   * it has `keepAfterFailure`. It makes no call. The function of a hold only needs to throw.
   */
  markFailed(lease: Lease | LeaseGroup | ExclusiveLease): void {
    methodOf(lease, MARK_FAILED)();
  }

  /**
   * Sets the maximum hold of a lease or a group to `atMostMs` from now (up to 24 h), also if there was none. It makes no
   * call, and does not shorten a minimum hold. Throws a `LeaseLostError` if the lock is lost.
   */
  moveAtMost(lease: Lease | LeaseGroup | ExclusiveLease, atMostMs: number): void {
    methodOf(lease, MOVE_AT_MOST)(atMostMs);
  }

  /**
   * Returns the whole milliseconds until a lease counts as lost or reaches its maximum hold, and 0 after its end. A
   * group gives its smallest. It reads the clock and makes no call. The cluster can still end the lease earlier.
   */
  remainingMs(lease: Lease | LeaseGroup | ExclusiveLease): number {
    return methodOf(lease, REMAINING_MS)();
  }

  /**
   * Returns a signal that aborts with a "TimeoutError" once `remainingMs` is below `noticeMs`. That is no loss, and
   * renewals continue. Like the lease's own signal, it aborts with a `LeaseLostError` at a loss and at the hold's end.
   *
   * Half of the TTL is always a valid notice. The limit is two thirds, minus the lease's margin and the time for a
   * renewal: 18.9 s with the default TTL. Calls with the same notice share one signal until it has aborted.
   */
  runningOut(lease: Lease | LeaseGroup | ExclusiveLease, noticeMs: number): AbortSignal {
    return methodOf(lease, RUNNING_OUT)(noticeMs);
  }

  /**
   * Ends a lease but keeps its lock for `keepMs` (100 ms to 24 h), and returns a ticket for `resume`.
   * `signal` of the lease aborts, and the end of the hold then neither releases the lock nor reports a loss.
   *
   * Within a minimum hold, it rejects with `InvalidArgumentError` and changes nothing. If its call fails or is
   * cancelled, there is no ticket, and the lock is released. The lease's own `signal` does not cancel it.
   */
  async detach(lease: Lease, keepMs: number, options: CallOptions = {}): Promise<string> {
    return methodOf(lease, DETACH, "a single lease")(keepMs, options);
  }

  /**
   * Like `hold`, but takes over the lock of a ticket from `detach`, with a higher token. Without `work`, it
   * returns a handle as `acquire` does.
   *
   * Of all calls for one ticket, at most one gets the lock. The others reject with `TicketRefusedError`. A call that
   * fails or is cancelled may use the ticket up.
   */
  resume<T>(ticket: string, work: Work<T>): Promise<T>;
  resume<T>(ticket: string, options: ResumeOptions, work: Work<T>): Promise<T>;
  resume(ticket: string, options?: ResumeOptions): Promise<LeaseHandle>;
  resume<T>(ticket: string, options: ResumeOptions | Work<T> = {}, ...rest: Work<T>[]): Promise<unknown> {
    if (typeof options === "function") return runWork(options, () => this.#resume(ticket, noOptions(rest[0])));
    // A function that is `undefined` by mistake must not leave a handle that is never released.
    if (rest.length > 0) return runWork(rest[0], () => this.#resume(ticket, options));
    return startHandle(undefined, () => {
      checkHandle("resume", options);
      return this.#resume(ticket, options);
    });
  }

  /**
   * Gives up the lock of a ticket. Returns true if this call or an earlier one has released it, and false if the ticket
   * has ended in another way. It never affects a holder that has resumed the ticket.
   */
  async releaseTicket(ticket: string, options: CallOptions = {}): Promise<boolean> {
    checkOptions(options, ["signal"]);
    const { outcome } = await this.#callWithTicket(parseTicket(ticket), options, (key, parameters) =>
      this.#session.transport.call(Issuer.method.release, key, parameters),
    );
    return outcome.case === "released";
  }

  /**
   * Keeps a ticket valid for another `keepMs` of its detach. It is safe to repeat, and a failure releases nothing.
   * Rejects with `TicketRefusedError` if the ticket has ended.
   */
  async renewTicket(ticket: string, options: CallOptions = {}): Promise<void> {
    checkOptions(options, ["signal"]);
    const parsed = parseTicket(ticket);
    const { outcomes } = await this.#callWithTicket(parsed, options, (key, parameters) =>
      this.#session.transport.call(Issuer.method.renew, () => ({ items: [key()] }), parameters),
    );
    const outcome = outcomes[0]?.outcome;
    if (outcome?.case === "ended") throw refusalOf(parsed, outcome.value.how);
    if (outcome?.case === "unknown") throw refusalOf(parsed);
    if (outcome?.case !== "renewed") throw new CallFailedError("the response to Renew lacks an outcome");
  }

  /**
   * Returns the ticket of `resource` if a hold with this `owner` has the lock, and otherwise `undefined`.
   *
   * It is for recovery, renewal and release. It also finds the lock of a running worker, which a resume would evict.
   * Use a new owner for each job, or a repeated release can free the lock of a later one.
   */
  async ticketOf(resource: string, owner: string, options: CallOptions = {}): Promise<string | undefined> {
    validOwner(owner);
    const { grant } = await this.inspect(resource, options);
    if (!grant || ownerOf(grant.holder) !== owner) return undefined;
    const { issuer } = this.#session.transport.cluster;
    return formatTicket({ resource, holder: grant.holder, token: grant.token, issuer });
  }

  /**
   * Presents a token to the cluster's guard register, which raises the mark of its resource. It is for resources that
   * cannot store a mark: a newer holder can write between this call and your write.
   *
   * Write only if it succeeds. A refusal is a `StaleTokenError` or a `ForeignTokenError` of "fencepost/guard". A token
   * that was never issued is a `CallFailedError`.
   */
  async admit(fence: Fence, options: AdmitOptions = {}): Promise<void> {
    checkOptions(options, ["once", "signal"]);
    const call = new AdmitCall(fence, options.once);
    await this.#cancellable([options.signal], (signal) => call.run(this.#session.transport, signal), call);
  }

  /** Returns who holds `resource`, and how many wait for it. */
  async inspect(resource: string, options: CallOptions = {}): Promise<LockState> {
    checkOptions(options, ["signal"]);
    const request = { resource: validName("resource", resource) };
    const call = (signal: AbortSignal) =>
      this.#session.transport.call(Issuer.method.inspect, () => request, { signal });
    const { grant, queue } = await this.#cancellable([options.signal], call);
    return {
      grant:
        grant?.token &&
        withJson({ token: grant.token.value, holder: grant.holder, remainingMs: Number(grant.remainingMs) }),
      waiters: queue,
    };
  }

  /**
   * Yields the held locks whose names begin with `prefix`, in the order of their UTF-8 bytes. "" matches all.
   *
   * It reads a page when the loop reaches it, each with the client's timeout. So a long list is not a snapshot: it has
   * each lock that was held the whole time, and may lack one that was acquired or released meanwhile.
   */
  async *list(prefix: string, options: CallOptions = {}): AsyncGenerator<LiveGrant, void, undefined> {
    checkOptions(options, ["signal"]);
    checkPrefix(prefix);
    const grants = liveGrants((page) =>
      this.#cancellable([options.signal], (signal) =>
        this.#session.transport.call(Issuer.method.list, () => ({ prefix, ...page }), { signal }),
      ),
    );
    for await (const grant of grants) {
      options.signal?.throwIfAborted();
      yield grant;
    }
  }

  /**
   * Yields the holder of `resource`, or `undefined` if it is free: now, and after each change. A slow reader gets only
   * the last one. Once the cluster has answered, it continues through outages, until you leave the loop or cancel it.
   */
  async *holders(
    resource: string,
    options: CallOptions = {},
  ): AsyncGenerator<CurrentHolder | undefined, void, undefined> {
    checkOptions(options, ["signal"]);
    validName("resource", resource);
    yield* changes((report, stop) =>
      this.#cancellable([options.signal, stop], (signal) => follow(this.#session.transport, resource, signal, report)),
    );
  }

  /**
   * Leaves all queues, and asks running work to stop: each lease reports a loss with the reason "closed". It keeps
   * renewing the leases, and waits for up to the client's timeout until their functions end or their handles are
   * released. The lock of work that still runs then is not released: it expires, with a warning.
   *
   * A call from the function of a hold, or from a callback that it has registered, does not wait for that hold. The
   * client keeps renewing its lease, and releases it if the function ends within the timeout.
   *
   * It waits for the releases as long as the cluster completes them. After a timeout without any response, it gives the
   * rest up, and warns of what may stay locked. It then waits at most 1 s for the listener.
   */
  close(): Promise<void> {
    const own = holdsOfCaller().filter((hold) => this.#session.unreleased.has(hold));
    // The first call may be waiting for this caller.
    if (this.#closing) return own.length > 0 ? Promise.resolve() : this.#closing;
    return new Promise((resolve, reject) => {
      // Listeners of the leases may use the client, so they must run after this assignment.
      this.#closing = Promise.resolve().then(() => this.#shutDown(own, resolve));
      this.#closing.then(resolve, reject);
    });
  }

  /** Closes the client. It calls `resumeCaller` early if only the caller's `own` holds are left to wait for. */
  async #shutDown(own: readonly Hold[], resumeCaller: () => void): Promise<void> {
    const { transport, renewer, cleanup, warnings, events, unreleased } = this.#session;
    this.#closed.abort(new ClientClosedError());
    renewer.askAllToStop();
    await Promise.allSettled(this.#calls);
    for (const hold of unreleased) if (!hold.hasStarted) void hold.releaseAll();
    transport.openWindow?.();
    const workEnd = nowMs() + transport.timeoutMs;
    const others = [...unreleased].filter((hold) => !own.includes(hold));
    await awaitWork(others, workEnd);
    if (own.some((hold) => hold.isAwaited) && nowMs() < workEnd) {
      // The caller may end the process next.
      await cleanup.drain();
      await warnings.deliver();
      await events?.close();
      resumeCaller();
      // Thousands of releases must not use up the time of the caller's work.
      await awaitWork(own, Math.max(workEnd, cleanup.respondedAt + transport.timeoutMs));
    }
    for (const hold of unreleased) hold.abandon();
    await cleanup.close();
    transport.close();
    await warnings.deliver();
    await events?.close();
  }

  /** Runs a call that changes the grant of a ticket. `key` checks the issuer, which is known only at an attempt. */
  #callWithTicket<T>(
    ticket: Ticket,
    options: CallOptions,
    call: (key: () => GrantKey, parameters: CallParameters<unknown>) => Promise<T>,
  ): Promise<T> {
    const key = () => {
      checkIssuer(ticket, this.#session.transport.cluster.issuer);
      return { resource: ticket.resource, holder: ticket.holder, token: ticket.token };
    };
    const change = { canHaveHadEffect: false };
    const onUnknownEffect = () => (change.canHaveHadEffect = true);
    return this.#cancellable([options.signal], (signal) => call(key, { signal, onUnknownEffect }), change);
  }

  #holdOne(resource: string, waitMs: number, options: ElectOptions): Promise<StartedHold<Lease>> {
    validName("resource", resource);
    const acquire = async (hold: Hold, signal: AbortSignal) =>
      hold.toLease(await hold.acquire(resource, waitMs, signal));
    return this.#hold(resource, options, acquire, waitMs === Infinity);
  }

  #resume(text: string, options: ResumeOptions): Promise<StartedHold<Lease>> {
    checkOptions(options, [...RESUME_OPTIONS]);
    const ticket = parseTicket(text);
    return this.#hold(ticket.resource, options, async (hold, signal) =>
      hold.toLease(await hold.resume(ticket, signal)),
    );
  }

  #holdSlot(resource: string, slots: number, options: HoldOptions): Promise<StartedHold<Lease>> {
    const request = { ...validSemaphore(resource, slots), waitMs: waitOf(options) };
    return this.#hold(resource, options, (hold, signal) =>
      new SlotSearch(this.#session, hold, request, signal).run(this.#slotCallers),
    );
  }

  #holdAll(resources: readonly string[], options: HoldOptions): Promise<StartedHold<LeaseGroup>> {
    const sorted = sortedResources(resources);
    const waitMs = waitOf(options);
    return this.#hold(sorted, options, (hold, signal) => acquireAll(hold, sorted, waitMs, signal));
  }

  #holdShared(name: string, options: HoldOptions): Promise<StartedHold<Lease>> {
    const waitMs = waitOf(options);
    checkSharedLock(name, options.owner);
    if (options.atLeastMs !== undefined) {
      throw new InvalidArgumentError(
        "atLeastMs",
        "cannot be used with a shared hold: other shared holders can start at any time, " +
          "so a minimum hold cannot stop the job from running again; " +
          "put the minimum hold on a separate plain lock, and take the shared side inside it",
      );
    }
    return this.#hold(name, options, (hold, signal) => {
      this.#sharedLockWarnings.check(name);
      return new SharedLock(this.#session, hold, name, waitMs, signal).shared();
    });
  }

  #holdExclusive(name: string, options: HoldOptions): Promise<StartedHold<ExclusiveLease>> {
    const waitMs = waitOf(options);
    checkSharedLock(name, options.owner);
    return this.#hold(name, options, (hold, signal) => {
      this.#sharedLockWarnings.check(name, options.atLeastMs);
      return new SharedLock(this.#session, hold, name, waitMs, signal).exclusive();
    });
  }

  /** Starts a hold with the result of `acquire`. If that fails, it releases everything that is left in `hold`. */
  async #hold<H extends Held>(
    resources: string | string[],
    options: HoldOptions,
    acquire: (hold: Hold, signal: AbortSignal) => Promise<H>,
    isElection = false,
  ): Promise<StartedHold<H>> {
    const times = timesOf(options);
    times.isElection = isElection;
    const { signal, owner } = options;
    checkSignal(signal);
    const hold = new Hold(this.#session, times, owner === undefined ? undefined : validOwner(owner));
    let held: H;
    try {
      held = await this.#cancellable([signal], (signal) => acquire(hold, signal), hold);
      this.#throwIfCancelled(signal);
    } catch (caught) {
      const isRefusal = caught instanceof NotAcquiredError && caught !== signal?.reason;
      const error = isRefusal ? hold.explain(caught) : caught;
      const isBusy = isRefusal && error === caught && !hold.hasLoss();
      hold.reportNotAcquired(resources, isBusy ? undefined : error);
      // After a call has failed, its withdrawal will probably take long too.
      const waits = hold.knowsToken() || !(error instanceof CallFailedError);
      const waitMs = Math.min(FAILED_WAIT_MS, times.timeoutMs ?? Infinity);
      await (waits ? hold.releaseWithin(waitMs, signal) : void hold.releaseAll());
      throw error;
    }
    hold.reportAcquired();
    hold.startWork();

    const run = async <T>(work: Work<T, H>) => {
      try {
        return await runAsWorkOf(hold, () => work(held));
      } catch (error) {
        hold.markFailed();
        throw error;
      }
    };
    const end = async () => {
      if (hold.detachment && (await hold.detachment)) return undefined;
      hold.finishWork();
      const loss = lossOf(held);
      if (loss) hold.markFailed();
      // A retry that came before the release would find the minimum, and be skipped.
      const isPatient = times.atLeastMs !== undefined && !times.keepAfterFailure;
      const waitMs = Math.min(hold.timeoutMs, loss && !isPatient ? FAILED_WAIT_MS : Infinity);
      const lossAtRelease = await hold.releaseWithin(waitMs, isPatient ? undefined : signal);
      if (lossAtRelease && hold.releaseKept()) await hold.releaseWithin(waitMs, undefined);
      return loss ?? lossAtRelease;
    };
    return { held, run, end, dropMinimum: () => hold.dropMinimum() };
  }

  /** Runs `call` with a signal that aborts with any of `signals`, or when the client closes. A read has no `change`. */
  async #cancellable<T>(
    signals: (AbortSignal | undefined)[],
    call: (signal: AbortSignal) => Promise<T>,
    change?: { canHaveHadEffect: boolean },
  ): Promise<T> {
    for (const signal of signals) this.#throwIfCancelled(signal);
    // A new signal is costly, and most calls need only that of the client.
    const controller = signals.some(Boolean) ? new AbortController() : undefined;
    const sources = controller ? [...signals, this.#closed.signal] : [];
    const stops = sources.map((source) => onAbort(source, () => controller?.abort(source?.reason)));
    const { signal } = controller ?? this.#closed;
    const result = call(signal);
    this.#calls.add(result);
    try {
      return await result;
    } catch (error) {
      // Callers may add fields to an error, so each gets its own.
      if (error === this.#closed.signal.reason) throw new ClientClosedError();
      throw error === signal.reason ? error : withEffect(error, change?.canHaveHadEffect ?? false);
    } finally {
      this.#calls.delete(result);
      for (const stop of stops) stop();
    }
  }

  #throwIfCancelled(signal: AbortSignal | undefined): void {
    checkSignal(signal);
    if (this.#closing) throw new ClientClosedError();
    signal?.throwIfAborted();
  }
}

/** Runs `work` in the hold that `start` returns, and ends the hold. */
async function runWork<T, H extends Held>(
  work: Work<T, H> | undefined,
  start: () => Promise<StartedHold<H>>,
): Promise<T> {
  if (typeof work !== "function") throw new InvalidArgumentError("work", "must be a function");
  const hold = await start();
  let result: T;
  try {
    result = await hold.run(work);
  } catch (error) {
    // Node's functions wrap the reason of a signal in an AbortError. Callers should see the loss itself. In Jest, their
    // errors are no instances of `Error`.
    const { name, cause } = Object(error) as Partial<Error>;
    const isLoss = name === "AbortError" && hold.held.signal.aborted && cause === hold.held.signal.reason;
    await hold.end();
    throw isLoss ? cause : error;
  }
  const loss = await hold.end();
  if (loss) throw loss;
  return result;
}

function methodOf<K extends keyof HeldLease & symbol>(
  held: unknown,
  key: K,
  what = "a lease or a group",
): HeldLease[K] {
  const method = (held as HeldLease | undefined)?.[key];
  if (typeof method !== "function") throw new InvalidArgumentError("lease", `must be ${what} from a client`);
  return method;
}

function lossOf(held: Held): Error | undefined {
  try {
    held.check();
    return undefined;
  } catch (error) {
    return error as Error;
  }
}

function timesOf(options: HoldOptions): HoldTimes {
  const { ttlMs, waitMs, atLeastMs, keepAfterFailure, releaseOnMarkFailed, atMostMs, timeoutMs } = options;
  if (keepAfterFailure && releaseOnMarkFailed)
    throw new InvalidArgumentError("releaseOnMarkFailed", "contradicts keepAfterFailure: set only one of them");
  checkFailureOption("keepAfterFailure", keepAfterFailure, atLeastMs);
  checkFailureOption("releaseOnMarkFailed", releaseOnMarkFailed, atLeastMs);
  const optional = (field: string, ms: unknown, min: number) =>
    ms === undefined ? undefined : validDuration(field, ms, min);
  const least = optional("atLeastMs", atLeastMs, TTL_MS_MIN);
  const most = optional("atMostMs", atMostMs, atLeastMs ?? TTL_MS_MIN);
  const defaultTtlMs = Math.min(TTL_MS_DEFAULT, Math.max(most ?? Infinity, TTL_MS_DEFAULT_MIN));
  return {
    ttlMs: Math.max(validDuration("ttlMs", ttlMs ?? defaultTtlMs, TTL_MS_MIN), least ?? 0),
    waitMs,
    atLeastMs: least,
    keepAfterFailure,
    atMostMs: most,
    timeoutMs: optional("timeoutMs", timeoutMs, 1),
  };
}

function checkFailureOption(field: string, isSet: unknown = false, atLeastMs: number | undefined): void {
  if (typeof isSet !== "boolean") throw new InvalidArgumentError(field, "must be true or false");
  if (isSet && atLeastMs === undefined)
    throw new InvalidArgumentError(field, "needs a minimum hold: also set atLeastMs");
}

function waitOf(options: HoldOptions): number {
  checkOptions(options, ["waitMs", ...ELECT_OPTIONS]);
  return validDuration("waitMs", options.waitMs ?? 0, 0);
}

/** Refuses a minimum that would outlast a failure by accident, because the job's retry would be skipped in silence. */
function checkHandle(alternative: string, options: ElectOptions | null, work?: unknown): void {
  refuseWork(alternative, options, work);
  if (options?.atLeastMs === undefined || options.keepAfterFailure || options.releaseOnMarkFailed) return;
  throw new InvalidArgumentError(
    "atLeastMs",
    `needs to know whether the work has failed, which a handle cannot see: pass the work to ${alternative} as a ` +
      "function; or set releaseOnMarkFailed, and call markFailed after a failure; " +
      "or set keepAfterFailure if a failed job must not run again",
  );
}

/** A caller in JavaScript that passes a function expects it to run, and would never release the handle. */
function refuseWork(alternative: string, ...args: unknown[]): void {
  if (args.some((arg) => typeof arg === "function")) {
    throw new InvalidArgumentError("work", `is not taken by a method that returns a handle; use ${alternative}`);
  }
}

function noOptions(afterWork: unknown): CallOptions {
  if (afterWork !== undefined) throw new InvalidArgumentError("options", "must come before the function");
  return {};
}
