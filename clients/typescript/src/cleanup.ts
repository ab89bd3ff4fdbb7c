import { status } from "@grpc/grpc-js";

import { ClientClosedError } from "./errors.js";
import { EndedHow, Issuer } from "./gen/fencepost/v1/issuer_pb.js";
import type { GrantKey } from "./lease.js";
import { ATTEMPT_MS } from "./router.js";
import { isNodeAtLimit, isRetryable, StatusError } from "./status.js";
import { after, nowMs, onAbort, within } from "./time.js";
import type { CallLimits, Transport } from "./transport.js";
import { TTL_MS_MIN } from "./validate.js";
import { beforeExit, warn } from "./warning.js";

const CONCURRENT_CALLS_MAX = 64;
/** About 10 MB. */
const FAILED_MAX = 10_000;
/** How long one request is retried before the next has its turn, unless the client's timeout is longer. */
const TURN_MS = 5000;
const REVIEW_INTERVAL_MS = 1000;
const CLOSE_MS_MIN = 2000;

/** Identifies an Acquire in Withdraw. */
export interface RequestKey {
  resource: string;
  holder: string;
  requestId: Uint8Array;
  askedAt: { clusterId: string; appliedIndex: bigint };
  attempt: number;
}

interface Task {
  /** A request to withdraw, or a grant to release. */
  key: RequestKey | GrantKey;
  /** The end of the minimum hold. This and the other times are by `nowMs`. */
  keepUntil: number;
  addedAt: number;
  giveUpAt: number;
  /** The time for the first attempt of its next turn. */
  attemptMs: number;
  hasFailed?: boolean;
  hasWarned: boolean;
  resolve(wasRevoked: boolean): void;
}

/**
 * Sends all withdrawals, releases and last renewals of a client, and retries them in the background.
 *
 * The first task that fails continues to retry. Other tasks that fail are parked, and so are new ones while the cluster
 * answers nothing. When any task succeeds, they all continue.
 */
export class Cleanup {
  readonly #tasks = new Set<Task>();
  readonly #ready = new Set<Task>();
  readonly #parked = new Set<Task>();
  readonly #closed = new AbortController();
  #running = 0;
  #retrying?: Task;
  #unansweredAt = -Infinity;
  #cause = "";
  #isReviewDue = false;
  #onEmpty?: () => void;

  constructor(
    private readonly transport: Transport,
    private readonly failedMax = FAILED_MAX,
  ) {
    // Keeps the shared listener in place, so that no release pays for adding it.
    onAbort(this.#closed.signal, () => {});
  }

  /** Tries for `retryMs`, and never rejects. Returns whether an operator had revoked the grant. */
  add(key: RequestKey | GrantKey, retryMs: number, keepUntil = -Infinity): Promise<boolean> {
    return new Promise((resolve) => {
      const addedAt = nowMs();
      const giveUpAt = addedAt + Math.max(retryMs, this.transport.timeoutMs);
      const task = { key, keepUntil, addedAt, giveUpAt, attemptMs: ATTEMPT_MS, hasWarned: false, resolve };
      this.#tasks.add(task);
      this.#ready.add(task);
      this.#dispatch();
    });
  }

  /** Waits for a limited time, and gives up the rest. */
  async close(): Promise<void> {
    const newest = [...this.#tasks].at(-1);
    if (newest) {
      const waitMs = Math.max(CLOSE_MS_MIN, newest.addedAt + this.transport.timeoutMs - nowMs());
      await within(waitMs, new Promise<void>((resolve) => (this.#onEmpty = resolve)));
    }
    for (const task of this.#tasks) this.#giveUp(task, "the client was closed");
    this.#closed.abort(new ClientClosedError());
  }

  #dispatch(): void {
    const isOutage = this.#retrying && this.transport.answeredAt < this.#unansweredAt;
    for (const task of this.#ready) {
      if (!isOutage && this.#running >= CONCURRENT_CALLS_MAX) break;
      this.#ready.delete(task);
      if (isOutage) this.#park(task);
      else void this.#run(task);
    }
    const [next] = this.#retrying ? [] : this.#parked;
    if (!next) return;
    this.#parked.delete(next);
    void this.#run((this.#retrying = next));
  }

  async #run(task: Task): Promise<void> {
    this.#running += 1;
    try {
      this.#finish(task, await this.#send(task));
      for (const parked of this.#parked) this.#ready.add(parked);
      this.#parked.clear();
    } catch (error) {
      if (isRetryable(error)) this.#park(task);
      else this.#giveUp(task, (error as Error).message);
    }
    this.#running -= 1;
    if (this.#retrying === task) this.#retrying = undefined;
    this.#dispatch();
  }

  async #send(task: Task): Promise<boolean> {
    const restMs = () => Math.ceil(task.keepUntil - nowMs());
    const keepsLock = restMs() > 0;
    const limits: CallLimits<unknown> = {
      signal: this.#closed.signal,
      timeoutMs: Math.max(TURN_MS, this.transport.timeoutMs),
      attemptMs: task.attemptMs,
      isBackground: true,
      isRetry: task.hasFailed,
      onFailure: (error) => {
        task.hasFailed = true;
        this.#cause = error.message;
        // A node that refuses one request for now may accept the others.
        if (!isNodeAtLimit(error)) this.#unansweredAt = nowMs();
        this.#reviewLater();
        const isOutdated = !this.#tasks.has(task) || (keepsLock && restMs() <= 0);
        if ((this.#retrying ??= task) === task && !isOutdated) return;
        // The node may only be slow. With the same time again, only the task that retries would ever succeed.
        if (error.code === status.DEADLINE_EXCEEDED) task.attemptMs = Math.min(2 * task.attemptMs, TURN_MS);
        throw error;
      },
    };
    if ("requestId" in task.key) {
      const token = await this.#withdraw(task.key, limits);
      if (!token) return false;
      task.key = { resource: task.key.resource, holder: task.key.holder, token };
    }
    const { key } = task;
    const lastRenewal = () => ({ items: [{ ...key, ttlMs: BigInt(Math.max(TTL_MS_MIN, restMs())) }] });
    const outcome = keepsLock
      ? (await this.transport.call(Issuer.method.renew, lastRenewal, limits)).outcomes[0]?.outcome
      : (await this.transport.call(Issuer.method.release, () => key, limits)).outcome;
    return outcome?.case === "ended" && outcome.value.how === EndedHow.REVOKED;
  }

  /** Returns the token if the request was granted. */
  async #withdraw(key: RequestKey, limits: CallLimits<unknown>): Promise<bigint | undefined> {
    try {
      const { outcome } = await this.transport.call(Issuer.method.withdraw, () => key, limits);
      return outcome.case === "granted" ? outcome.value.token?.value : undefined;
    } catch (error) {
      // TOO_OLD. The cluster remembers a request while its grant lives.
      if (error instanceof StatusError && error.code === status.ABORTED) return undefined;
      throw error;
    }
  }

  #park(task: Task): void {
    if (!this.#tasks.has(task)) return;
    this.#parked.add(task);
    this.#reviewLater();
    // The task that retries has failed too.
    if (this.#parked.size < this.failedMax) return;
    let first = task;
    for (const other of this.#parked) if (other.giveUpAt < first.giveUpAt) first = other;
    this.#giveUp(first, `more than ${this.failedMax} requests have failed`);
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
    for (const task of this.#tasks) {
      if (!task.hasWarned)
        warn(`${task.key.resource} may stay locked until its lease expires, because the process ends: ${this.#cause}`);
      task.hasWarned = true;
    }
  }

  /** Gives up the tasks whose time has ended, and warns of one that has failed for the client's timeout. */
  #review(): void {
    this.#isReviewDue = false;
    const now = nowMs();
    const failed = this.#retrying ? [this.#retrying, ...this.#parked] : [...this.#parked];
    for (const task of failed) if (now >= task.giveUpAt) this.#giveUp(task, this.#cause);
    const remaining = failed.filter((task) => this.#tasks.has(task));
    const late = remaining.find((task) => !task.hasWarned && now - task.addedAt >= this.transport.timeoutMs);
    if (late) {
      late.hasWarned = true;
      warn(`${late.key.resource} may still be locked; its release continues in the background: ${this.#cause}`);
    }
    if (remaining.length > 0) this.#reviewLater();
  }

  #giveUp(task: Task, why: string): void {
    if (!this.#tasks.has(task)) return;
    warn(`${task.key.resource} may stay locked until its lease expires, because its release was given up: ${why}`);
    this.#finish(task, false);
  }

  #finish(task: Task, wasRevoked: boolean): void {
    for (const tasks of [this.#tasks, this.#ready, this.#parked]) tasks.delete(task);
    task.resolve(wasRevoked);
    if (this.#tasks.size === 0) this.#onEmpty?.();
  }
}
