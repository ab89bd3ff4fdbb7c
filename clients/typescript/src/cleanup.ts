import { status } from "@grpc/grpc-js";

import { ATTEMPT_MS } from "./call.js";
import { after, afterReading, nowMs, onAbort } from "./clock.js";
import type { CombinedWarnings } from "./combined-warnings.js";
import { ClientClosedError } from "./errors.js";
import { Issuer, type EndedHow } from "./gen/fencepost/v1/issuer_pb.js";
import type { GrantKey } from "./lease.js";
import { isNodeAtLimit, isRetryable, StatusError } from "./status.js";
import type { CallParameters, Transport } from "./transport.js";
import { TTL_MS_MIN } from "./validate.js";
import { beforeExit } from "./warning.js";

/** About 10 MB. */
const FAILED_MAX = 10_000;
/** How long one request is retried before the next has its turn, unless the client's timeout is longer. */
const TURN_MS = 5000;
const REVIEW_INTERVAL_MS = 1000;
const CLOSE_MS_MIN = 2000;
const HELD_BACK = new Error("the request was not sent");

/** Identifies an Acquire in Withdraw. */
export interface RequestKey {
  resource: string;
  holder: string;
  requestId: Uint8Array;
  askedAt: { clusterId: string; appliedIndex: bigint };
  attempt: number;
}

/** What the last renewal of a minimum hold says. */
interface Minimum {
  /** The end of the minimum hold. This and the times of a job are by `nowMs`. */
  keepUntil: number;
  /** Whether the work has returned. */
  isFinished: boolean;
}

const NO_MINIMUM: Minimum = { keepUntil: -Infinity, isFinished: false };

interface CleanupJob {
  /** A request to withdraw, or a grant to release. */
  key: RequestKey | GrantKey;
  minimum: Minimum;
  addedAt: number;
  giveUpAt: number;
  /** The time for the first attempt of its next turn. */
  attemptMs: number;
  /** Set at its first failure. It leaves out the time in which the job has waited behind others that got responses. */
  failingSince?: number;
  hasWarned: boolean;
  onGiveUp?: () => void;
  resolve(how: EndedHow | undefined): void;
}

/**
 * Sends all withdrawals, releases and last renewals of a client, and retries them in the background.
 *
 * The first job that fails continues to retry. Other jobs that fail are parked, and so are new ones while the cluster
 * answers nothing. When any job succeeds, they all continue.
 */
export class Cleanup {
  /** When the cluster last responded to a job, by `nowMs`. */
  respondedAt = -Infinity;
  readonly #jobs = new Set<CleanupJob>();
  readonly #ready = new Set<CleanupJob>();
  readonly #parked = new Set<CleanupJob>();
  readonly #closed = new AbortController();
  #retrying?: CleanupJob;
  #addedAt = -Infinity;
  #unansweredAt = -Infinity;
  #cause = "";
  #isReviewDue = false;
  #onEmpty?: () => void;

  constructor(
    private readonly transport: Transport,
    private readonly warnings: CombinedWarnings,
    private readonly failedMax = FAILED_MAX,
  ) {
    // Keeps the shared listener in place, so that no release pays for adding it.
    onAbort(this.#closed.signal, () => {});
  }

  /** Tries for `retryMs`, and never rejects. Returns how the grant had ended, if that was before this job. */
  add(
    key: RequestKey | GrantKey,
    retryMs: number,
    minimum = NO_MINIMUM,
    onGiveUp?: () => void,
  ): Promise<EndedHow | undefined> {
    return new Promise((resolve) => {
      const addedAt = (this.#addedAt = nowMs());
      const giveUpAt = addedAt + Math.max(retryMs, this.transport.timeoutMs);
      const job = { key, minimum, addedAt, giveUpAt, attemptMs: ATTEMPT_MS, hasWarned: false, onGiveUp, resolve };
      this.#jobs.add(job);
      this.#ready.add(job);
      this.#dispatch();
    });
  }

  /** Waits for the jobs, until none has begun or got a response for the timeout. Only one caller may wait at a time. */
  async drain(): Promise<void> {
    const restMs = () => Math.max(this.#addedAt, this.respondedAt) + this.transport.timeoutMs - nowMs();
    for (let ms = Math.max(CLOSE_MS_MIN, restMs()); ms > 0 && this.#jobs.size > 0; ms = restMs())
      await this.#awaitEmpty(ms);
  }

  /** After a stall of the process, it first lets the responses arrive, which may show that the cluster works. */
  async #awaitEmpty(ms: number): Promise<void> {
    let cancel = () => {};
    await new Promise<void>((resolve) => (cancel = afterReading(ms, (this.#onEmpty = resolve))));
    cancel();
  }

  /** Drains, and then gives up the rest. */
  async close(): Promise<void> {
    await this.drain();
    for (const job of this.#jobs) this.#giveUp(job, "closed", "the client was closed");
    this.#closed.abort(new ClientClosedError());
  }

  get #isOutage(): boolean {
    return this.#retrying !== undefined && this.transport.answeredAt < this.#unansweredAt;
  }

  #dispatch(): void {
    const isOutage = this.#isOutage;
    for (const job of this.#ready) {
      this.#ready.delete(job);
      if (isOutage) this.#park(job);
      else void this.#run(job);
    }
    const [next] = this.#retrying ? [] : this.#parked;
    if (!next) return;
    this.#parked.delete(next);
    void this.#run((this.#retrying = next));
  }

  async #run(job: CleanupJob): Promise<void> {
    try {
      this.#finish(job, await this.#send(job));
      this.respondedAt = nowMs();
      for (const parked of this.#parked) this.#ready.add(parked);
      this.#parked.clear();
    } catch (error) {
      if (error === HELD_BACK || isRetryable(error)) this.#park(job);
      else this.#giveUp(job, `refused with ${(error as Partial<StatusError>).code}`, (error as Error).message);
    }
    if (this.#retrying === job) this.#retrying = undefined;
    this.#dispatch();
  }

  async #send(job: CleanupJob): Promise<EndedHow | undefined> {
    const { keepUntil, isFinished: finished } = job.minimum;
    const restMs = () => Math.ceil(keepUntil - nowMs());
    const keepsLock = restMs() > 0;
    const parameters: CallParameters<unknown> = {
      signal: this.#closed.signal,
      timeoutMs: Math.max(TURN_MS, this.transport.timeoutMs),
      attemptMs: job.attemptMs,
      lane: this.#retrying === job ? "immediate" : "cleanup",
      isBackground: true,
      isRetry: job.failingSince !== undefined,
      onFailure: (error) => {
        job.failingSince = this.#failingSince(job);
        this.#cause = error.message;
        // A node that refuses one request for now may accept the others.
        if (!isNodeAtLimit(error)) this.#unansweredAt = nowMs();
        this.#reviewLater();
        const isOutdated = !this.#jobs.has(job) || (keepsLock && restMs() <= 0);
        if ((this.#retrying ??= job) === job && !isOutdated) return;
        // The node may only be slow. With the same time again, only the job that retries would ever succeed.
        if (error.code === status.DEADLINE_EXCEEDED) job.attemptMs = Math.min(2 * job.attemptMs, TURN_MS);
        throw error;
      },
    };
    if ("requestId" in job.key) {
      const token = await this.#withdraw(job, job.key, parameters);
      if (!token) return undefined;
      this.respondedAt = nowMs();
      job.key = { resource: job.key.resource, holder: job.key.holder, token };
    }
    const { key } = job;
    const request = () => this.#unlessHeldBack(job, key);
    const lastRenewal = () => ({ items: [{ ...request(), ttlMs: BigInt(Math.max(TTL_MS_MIN, restMs())), finished }] });
    const outcome = keepsLock
      ? (await this.transport.call(Issuer.method.renew, lastRenewal, parameters)).outcomes[0]?.outcome
      : (await this.transport.call(Issuer.method.release, request, parameters)).outcome;
    return outcome?.case === "ended" ? outcome.value.how : undefined;
  }

  /**
   * Returns the key for an attempt. Throws if an outage has begun, or the job was given up, while it waited for the window:
   * its attempts, a few at a time, would keep the process alive.
   */
  #unlessHeldBack<Key>(job: CleanupJob, key: Key): Key {
    if ((this.#isOutage && this.#retrying !== job) || !this.#jobs.has(job)) throw HELD_BACK;
    return key;
  }

  /** Returns the token if the request was granted. */
  async #withdraw(job: CleanupJob, key: RequestKey, parameters: CallParameters<unknown>): Promise<bigint | undefined> {
    try {
      const request = () => this.#unlessHeldBack(job, key);
      const { outcome } = await this.transport.call(Issuer.method.withdraw, request, parameters);
      return outcome.case === "granted" ? outcome.value.token?.value : undefined;
    } catch (error) {
      // TOO_OLD. The cluster remembers a request while its grant lives.
      if (error instanceof StatusError && error.code === status.ABORTED) return undefined;
      throw error;
    }
  }

  #park(job: CleanupJob): void {
    if (!this.#jobs.has(job)) return;
    this.#parked.add(job);
    this.#reviewLater();
    // The job that retries has failed too.
    if (this.#parked.size < this.failedMax) return;
    let first = job;
    for (const other of this.#parked) if (other.giveUpAt < first.giveUpAt) first = other;
    this.#giveUp(first, "too many", `more than ${this.failedMax} requests have failed`);
  }

  #reviewLater(): void {
    if (this.#isReviewDue) return;
    this.#isReviewDue = true;
    const stopListening = beforeExit(() => this.#warnOfAll());
    const review = () => {
      stopListening();
      this.#review();
    };
    after(REVIEW_INTERVAL_MS, review, true);
  }

  #warnOfAll(): void {
    const problem = `may stay locked until its lease expires, because the process ends: ${this.#cause}`;
    for (const job of this.#jobs) {
      if (!job.hasWarned) this.#warn(job, "process ends", problem);
    }
    this.warnings.flush();
  }

  /** A job that is only held back counts as failing once no other job gets a response. */
  #failingSince(job: CleanupJob): number {
    return job.failingSince ?? Math.max(job.addedAt, this.respondedAt);
  }

  /** Gives up the jobs whose time has ended, and warns of those that have failed for the client's timeout. */
  #review(): void {
    this.#isReviewDue = false;
    const now = nowMs();
    const failed = this.#retrying ? [this.#retrying, ...this.#parked] : [...this.#parked];
    for (const job of failed) if (now >= job.giveUpAt) this.#giveUp(job, "time is up", this.#cause);
    const remaining = failed.filter((job) => this.#jobs.has(job));
    for (const job of remaining) {
      if (!job.hasWarned && now - this.#failingSince(job) >= this.transport.timeoutMs)
        this.#warn(job, "late", `may still be locked; its release continues in the background: ${this.#cause}`);
    }
    if (remaining.length > 0) this.#reviewLater();
  }

  #warn(job: CleanupJob, cause: string, problem: string): void {
    job.hasWarned = true;
    this.warnings.add(cause, job.key.resource, `${job.key.resource} ${problem}`);
  }

  #giveUp(job: CleanupJob, cause: string, why: string): void {
    if (!this.#jobs.has(job)) return;
    this.#warn(job, cause, `may stay locked until its lease expires, because its release was given up: ${why}`);
    job.onGiveUp?.();
    this.#finish(job, undefined);
  }

  #finish(job: CleanupJob, how: EndedHow | undefined): void {
    for (const jobs of [this.#jobs, this.#ready, this.#parked]) jobs.delete(job);
    job.resolve(how);
    if (this.#jobs.size === 0) this.#onEmpty?.();
  }
}
