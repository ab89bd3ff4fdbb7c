import type { Acquisition } from "./acquisition.js";
import { CallFailedError, ClientClosedError, InvalidArgumentError, LeaseLostError } from "./errors.js";
import { Issuer } from "./gen/fencepost/v1/issuer_pb.js";
import { acquireAll, sortedResources, type LeaseGroup } from "./group.js";
import type { Lease } from "./lease.js";
import { Locks } from "./locks.js";
import { Renewer } from "./renewer.js";
import { Router } from "./router.js";
import { resolveSettings, type ClientOptions } from "./settings.js";
import { SlotSearch, validSemaphore } from "./slots.js";
import { checkOptions, validDuration, validName } from "./validate.js";

const TTL_MS_DEFAULT = 30_000;
const TTL_MS_MIN = 100;

export interface CallOptions {
  /** Cancels the call, which then rejects with the signal's reason. It does not affect work that has begun. */
  signal?: AbortSignal | undefined;
}

export interface ElectOptions extends CallOptions {
  /** How long the lock outlasts a crash of this process: 100 ms to 24 h, by default 30 s. */
  ttlMs?: number | undefined;
}

export interface HoldOptions extends ElectOptions {
  /** How long to wait in the queue: up to 24 h, by default not at all. */
  waitMs?: number | undefined;
}

/** The state of a resource. It may be out of date when you use it. */
export interface LockState {
  /** `undefined` if the resource is free. */
  grant: { token: bigint; holder: string; remainingMs: number } | undefined;
  waiters: number;
}

type Held = Lease | LeaseGroup;
type Work<T, H extends Held = Lease> = (held: H) => T | PromiseLike<T>;

/** A client of one cluster. It connects at its first call, and does not keep the process alive while it is idle. */
export class Client {
  readonly #router: Router;
  readonly #renewer: Renewer;
  readonly #holderStart: string;
  readonly #calls = new Map<AbortController, Promise<unknown>>();
  readonly #acquisitions = new Set<Acquisition>();
  #closing?: Promise<void>;

  constructor(options: ClientOptions = {}) {
    const settings = resolveSettings(options, process.env);
    this.#holderStart = settings.holder;
    this.#router = new Router(settings, () => this.#renewer.endAll("the cluster was formed anew"));
    this.#renewer = new Renewer(this.#router);
  }

  /**
   * Acquires `resource`, renews its lease while `work` runs, releases it, and returns the result of `work`.
   *
   * Rejects with `NotAcquiredError` if another holder has the lock, and with `LeaseLostError` if the lock was lost
   * before `work` ended. An error of `work` takes precedence over a loss.
   */
  hold<T>(resource: string, work: Work<T>): Promise<T>;
  hold<T>(resource: string, options: HoldOptions, work: Work<T>): Promise<T>;
  async hold<T>(resource: string, options: HoldOptions | Work<T> = {}, work?: Work<T>): Promise<T> {
    if (typeof options === "function") return this.hold(resource, noOptions(work), options);
    return this.#holdOne(resource, waitOf(options), options, work);
  }

  /**
   * Like `hold`, but for a semaphore: at most `slots` holders (1 to 64) run their work at once.
   *
   * The lease is that of one slot, such as "reports/slots/0" for the resource "reports", whose name has at most 148
   * characters. Waiters are served in order. A token fences only the earlier holders of its slot, so each slot needs
   * its own mark in a guard.
   */
  holdSlot<T>(resource: string, slots: number, work: Work<T>): Promise<T>;
  holdSlot<T>(resource: string, slots: number, options: HoldOptions, work: Work<T>): Promise<T>;
  async holdSlot<T>(resource: string, slots: number, options: HoldOptions | Work<T> = {}, work?: Work<T>): Promise<T> {
    if (typeof options === "function") return this.holdSlot(resource, slots, noOptions(work), options);
    const request = { ...validSemaphore(resource, slots), waitMs: waitOf(options) };
    return this.#hold(options, work, (locks, signal) => new SlotSearch(this.#router, locks, request, signal).run());
  }

  /**
   * Like `hold`, but for 1 to 64 resources. It ignores duplicates, and acquires the locks in sorted order, so that two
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
    const sorted = sortedResources(resources);
    const waitMs = waitOf(options);
    return this.#hold(options, work, (locks, signal) => acquireAll(locks, sorted, waitMs, signal));
  }

  /** Runs `work` as the leader, for one term: like `hold`, but waits without a limit, also through outages. */
  elect<T>(resource: string, work: Work<T>): Promise<T>;
  elect<T>(resource: string, options: ElectOptions, work: Work<T>): Promise<T>;
  async elect<T>(resource: string, options: ElectOptions | Work<T> = {}, work?: Work<T>): Promise<T> {
    if (typeof options === "function") return this.elect(resource, noOptions(work), options);
    checkOptions(options, ["ttlMs", "signal"]);
    return this.#holdOne(resource, Infinity, options, work);
  }

  /** Returns who holds `resource`, and how many wait for it. */
  async inspect(resource: string, options: CallOptions = {}): Promise<LockState> {
    checkOptions(options, ["signal"]);
    const request = { resource: validName("resource", resource) };
    const call = (signal: AbortSignal) => this.#router.call(Issuer.method.inspect, () => request, { signal });
    const { grant, queue } = await this.#cancellable(options.signal, call);
    return {
      grant: grant?.token && { token: grant.token.value, holder: grant.holder, remainingMs: Number(grant.remainingMs) },
      waiters: queue,
    };
  }

  /** Leaves all queues and releases all locks. It does not wait for running work, which loses its lease. */
  close(): Promise<void> {
    // Listeners of the leases may use the client, so they must run after this assignment.
    this.#closing ??= Promise.resolve().then(async () => {
      for (const call of this.#calls.keys()) call.abort(new ClientClosedError());
      this.#renewer.endAll("the client was closed");
      await Promise.allSettled(this.#calls.values());
      await Promise.all([...this.#acquisitions].map((acquisition) => acquisition.cleanUp()));
      this.#router.close();
    });
    return this.#closing;
  }

  #holdOne<T>(resource: string, waitMs: number, options: ElectOptions, work: Work<T> | undefined): Promise<T> {
    validName("resource", resource);
    return this.#hold(options, work, async (locks, signal) =>
      (await locks.acquire(resource, waitMs, signal)).toLease(),
    );
  }

  /** Runs `work` with the result of `acquire`, and releases everything that `acquire` has left in `locks`. */
  async #hold<T, H extends Held>(
    options: ElectOptions,
    work: Work<T, H> | undefined,
    acquire: (locks: Locks, signal: AbortSignal) => Promise<H>,
  ): Promise<T> {
    const ttlMs = validDuration("ttlMs", options.ttlMs ?? TTL_MS_DEFAULT, TTL_MS_MIN);
    if (typeof work !== "function") throw new InvalidArgumentError("work", "must be a function");
    const locks = new Locks(this.#router, this.#renewer, this.#acquisitions, this.#holderStart, ttlMs);

    let held: H;
    try {
      held = await this.#cancellable(options.signal, (signal) => acquire(locks, signal));
      this.#throwIfCancelled(options.signal);
    } catch (error) {
      // After a failure, the withdrawal will probably take its whole timeout too. Only `close` waits for that.
      const waits = locks.hasGrants() || !(error instanceof CallFailedError);
      const cleanup = locks.releaseAll(Boolean(this.#closing));
      if (waits) await cleanup;
      throw error;
    }

    let result: T;
    let revoked: string | undefined;
    try {
      result = await runWork(work, held);
    } finally {
      revoked = await locks.releaseAll(Boolean(this.#closing));
    }
    if (revoked) throw new LeaseLostError(revoked, "the cluster reports it as revoked");
    return result;
  }

  /** Runs `call` with a signal that aborts when the caller cancels or the client closes. */
  async #cancellable<T>(signal: AbortSignal | undefined, call: (signal: AbortSignal) => Promise<T>): Promise<T> {
    if (signal && typeof signal.throwIfAborted !== "function")
      throw new InvalidArgumentError("signal", "must be an AbortSignal");
    this.#throwIfCancelled(signal);
    const controller = new AbortController();
    const abort = () => controller.abort(signal?.reason);
    signal?.addEventListener("abort", abort);
    const result = call(controller.signal);
    this.#calls.set(controller, result);
    try {
      return await result;
    } finally {
      this.#calls.delete(controller);
      signal?.removeEventListener("abort", abort);
    }
  }

  #throwIfCancelled(signal: AbortSignal | undefined): void {
    if (this.#closing) throw new ClientClosedError();
    signal?.throwIfAborted();
  }
}

async function runWork<T, H extends Held>(work: Work<T, H>, held: H): Promise<T> {
  try {
    const result = await work(held);
    held.check();
    return result;
  } catch (error) {
    // Node's functions wrap the reason of a signal in an AbortError. Callers should see the loss itself.
    if (error instanceof Error && error.name === "AbortError" && error.cause === held.signal.reason)
      held.signal.throwIfAborted();
    throw error;
  }
}

function waitOf(options: HoldOptions): number {
  checkOptions(options, ["ttlMs", "waitMs", "signal"]);
  return validDuration("waitMs", options.waitMs ?? 0, 0);
}

function noOptions(afterWork: unknown): CallOptions {
  if (afterWork !== undefined) throw new InvalidArgumentError("options", "must come before the function");
  return {};
}
