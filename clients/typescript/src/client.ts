import { Acquisition } from "./acquisition.js";
import { CallFailedError, ClientClosedError, InvalidArgumentError, LeaseLostError } from "./errors.js";
import { Issuer } from "./gen/fencepost/v1/issuer_pb.js";
import type { Grant, Lease } from "./lease.js";
import { Renewer } from "./renewer.js";
import { Router } from "./router.js";
import { resolveSettings, type ClientOptions } from "./settings.js";
import { checkOptions, validDuration, validName } from "./validate.js";

const TTL_MS_DEFAULT = 30_000;
const TTL_MS_MIN = 100;
/** A lost lease has expired or soon will, so its Release need not outlast an outage. */
const LOST_RELEASE_MS = 2000;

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

type Work<T> = (lease: Lease) => T | PromiseLike<T>;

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
    checkOptions(options, ["ttlMs", "waitMs", "signal"]);
    return this.#hold(resource, validDuration("waitMs", options.waitMs ?? 0, 0), options, work);
  }

  /** Runs `work` as the leader, for one term: like `hold`, but waits without a limit, also through outages. */
  elect<T>(resource: string, work: Work<T>): Promise<T>;
  elect<T>(resource: string, options: ElectOptions, work: Work<T>): Promise<T>;
  async elect<T>(resource: string, options: ElectOptions | Work<T> = {}, work?: Work<T>): Promise<T> {
    if (typeof options === "function") return this.elect(resource, noOptions(work), options);
    checkOptions(options, ["ttlMs", "signal"]);
    return this.#hold(resource, Infinity, options, work);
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

  async #hold<T>(resource: string, waitMs: number, options: ElectOptions, work: Work<T> | undefined): Promise<T> {
    const acquisition = new Acquisition(this.#router, {
      resource: validName("resource", resource),
      holderStart: this.#holderStart,
      ttlMs: validDuration("ttlMs", options.ttlMs ?? TTL_MS_DEFAULT, TTL_MS_MIN),
      waitMs,
    });
    if (typeof work !== "function") throw new InvalidArgumentError("work", "must be a function");
    this.#acquisitions.add(acquisition);
    const cleanUp = (ms?: number) => acquisition.cleanUp(ms).then(() => this.#acquisitions.delete(acquisition));

    let grant: Grant;
    try {
      grant = await this.#cancellable(options.signal, (signal) => acquisition.run(signal));
      this.#throwIfCancelled(options.signal);
    } catch (error) {
      const cleanup = cleanUp();
      // After a failure, the withdrawal will probably take its whole timeout too. Only `close` waits for that.
      if (!(error instanceof CallFailedError)) await cleanup;
      throw error;
    }

    this.#renewer.add(grant);
    let result: T;
    try {
      result = await runWork(work, grant.toLease());
    } finally {
      const timeoutMs = grant.isLive() || this.#closing ? undefined : LOST_RELEASE_MS;
      grant.end("it was released");
      await cleanUp(timeoutMs);
    }
    if (acquisition.revoked) throw new LeaseLostError(resource, "the cluster reports it as revoked");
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

async function runWork<T>(work: Work<T>, lease: Lease): Promise<T> {
  try {
    const result = await work(lease);
    lease.check();
    return result;
  } catch (error) {
    // Node's functions wrap the reason of a signal in an AbortError. Callers should see the loss itself.
    if (error instanceof Error && error.name === "AbortError" && error.cause === lease.signal.reason)
      lease.signal.throwIfAborted();
    throw error;
  }
}

function noOptions(afterWork: unknown): CallOptions {
  if (afterWork !== undefined) throw new InvalidArgumentError("options", "must come before the function");
  return {};
}
