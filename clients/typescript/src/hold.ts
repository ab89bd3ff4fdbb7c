import { status } from "@grpc/grpc-js";

import { Acquisition, type LockRequest } from "./acquisition.js";
import type { Claims } from "./claims.js";
import type { Cleanup } from "./cleanup.js";
import { after, Instant, nowMs, onAbort } from "./clock.js";
import type { CombinedWarnings } from "./combined-warnings.js";
import { Countdown } from "./countdown.js";
import { InvalidArgumentError, NotAcquiredError, type LeaseLostError } from "./errors.js";
import type { EventQueue, NotAcquiredReason } from "./events.js";
import { EndedHow } from "./gen/fencepost/v1/issuer_pb.js";
import { DETACH, MARK_FAILED, MOVE_AT_MOST, REMAINING_MS, RUNNING_OUT } from "./lease.js";
import type { Grant, HeldLease, TimeMethods } from "./lease.js";
import { CLOSED, endedAs, lossError } from "./loss.js";
import { OutageTimer } from "./outage-timer.js";
import { uniqueHolder } from "./owner.js";
import type { PrefixWatch } from "./prefix-watch.js";
import { renewNow, type Renewer } from "./renewer.js";
import { isOutage, StatusError } from "./status.js";
import { formatTicket, type Ticket } from "./ticket.js";
import type { Lane, Transport } from "./transport.js";
import { checkOptions, checkSignal, TTL_MS_MIN, validDuration } from "./validate.js";
import { warn } from "./warning.js";

/** The time between the notification at the maximum hold and the release. */
const NOTICE_MS = 100;
/** How long a caller that has cancelled still waits for a release. */
const CANCELLED_WAIT_MS = 250;

/** What the holds of one client share. */
export interface Session {
  transport: Transport;
  renewer: Renewer;
  claims: Claims;
  cleanup: Cleanup;
  warnings: CombinedWarnings;
  events: EventQueue | undefined;
  holderStart: string;
  /** The holds that a closing client must release or wait for. */
  unreleased: Set<Hold>;
  /** The open watches of callers that wait for a semaphore or a shared lock. */
  watches: Set<PrefixWatch>;
  /** Runs a call that changes something, until `signal` aborts or the client closes. */
  change<T>(signal: AbortSignal | undefined, call: (signal: AbortSignal) => Promise<T>): Promise<T>;
}

export interface HoldTimes {
  ttlMs: number;
  waitMs?: number;
  atLeastMs?: number;
  keepAfterFailure?: boolean;
  atMostMs?: number;
  timeoutMs?: number;
  isElection?: boolean;
}

/** Replaces the settings of a hold for one of its requests. */
export type RequestSettings = Partial<Pick<LockRequest, "ttlMs" | "timeoutMs" | "onFailure">>;

/** The locks of one hold, which share a holder name. There is at most one for each resource. */
export class Hold {
  /** Whether any request was granted, or may still be. */
  canHaveHadEffect = false;
  readonly holder: string;
  readonly timeoutMs: number;
  /** Set for a scheduled job. Until its first grant, a later request could repeat a run that has finished elsewhere. */
  readonly latest?: () => number;
  /** Set when a detach begins. Returns whether it has made a ticket. */
  detachment?: Promise<boolean>;
  readonly #locks = new Map<string, { acquisition: Acquisition; grant?: Grant }>();
  /** When the hold began, by `nowMs`. Only events need it. */
  readonly #begunAt: number;
  /** The grants with which the work has started. */
  #working: Grant[] = [];
  readonly #countdowns: Countdown[] = [];
  #lane: Lane = "new";
  /** By `nowMs`, and `Infinity` if the hold does not wait. */
  readonly #waitEnd: number;
  /** What has kept the hold from the cluster when its wait ended. */
  #outage?: Error;
  #keepUntil = -Infinity;
  #hadGrant = false;
  #hasFailed = false;
  #isFinished = false;
  #cancelMaximum?: () => void;
  #released?: Promise<LeaseLostError | undefined>;

  constructor(
    private readonly session: Session,
    private readonly times: HoldTimes,
    owner?: string,
  ) {
    this.holder = uniqueHolder(owner ?? session.holderStart);
    this.timeoutMs = times.timeoutMs ?? session.transport.timeoutMs;
    this.#begunAt = session.events ? nowMs() : 0;
    this.#waitEnd = times.waitMs ? nowMs() + times.waitMs : Infinity;
    if (times.atLeastMs && !times.waitMs && !times.isElection) {
      const latest = nowMs() + Math.max(times.atLeastMs, this.timeoutMs);
      this.latest = () => (this.#hadGrant ? Infinity : latest);
      // It passes a batch of other holds.
      this.#lane = "begun";
    }
    session.unreleased.add(this);
  }

  /** Notes an outage that has lasted until now. It counts only if the wait is over. */
  readonly noteOutage = (error: Error): void => {
    if (nowMs() >= this.#waitEnd) this.#outage = error;
  };

  /**
   * Returns the outage that has ended the wait, or else the refusal. After an outage, a refusal does not show a busy
   * lock, because the release of a holder that has finished may have been lost.
   */
  explain(refusal: NotAcquiredError): Error {
    const lost = [...this.#locks.values()].find(({ grant }) => grant && !grant.isLive())?.grant;
    const outage = lost && isOutage(lost.renewalError) ? refusal : this.#outage;
    return outage ? endedInOutage(refusal.resource, outage, this.canHaveHadEffect) : refusal;
  }

  /** Returns the lane of the next call. Only the first joins the end of the window's queue. */
  readonly nextLane = (): Lane => {
    const lane = this.#lane;
    this.#lane = "begun";
    return lane;
  };

  /** Sends the next call to the end of the window's queue. Otherwise polls could starve new holds. */
  startPoll(): void {
    this.#lane = "new";
  }

  /** Returns a grant that is renewed until its release. Whether it succeeds or not, a release must follow. */
  async acquire(resource: string, waitMs: number, signal: AbortSignal, settings: RequestSettings = {}): Promise<Grant> {
    const { transport } = this.session;
    const { ttlMs = this.times.ttlMs, timeoutMs = this.timeoutMs, onFailure } = settings;
    const outages =
      waitMs === Infinity && this.session.events
        ? new OutageTimer(transport, timeoutMs, (error) => this.reportNotAcquired(resource, error))
        : undefined;
    const request = {
      resource,
      holder: this.holder,
      ttlMs,
      waitMs,
      timeoutMs,
      nextLane: this.nextLane,
      latest: this.latest,
      afterOutage: this.noteOutage,
      onFailure: outages?.onFailure ?? onFailure,
    };
    const acquisition = new Acquisition(transport, this.session.claims, request);
    // An election has no error that could say this.
    if (waitMs === Infinity && this.session.renewer.holds(resource))
      warn(`an election must wait${this.reentryHint([resource])}`);
    try {
      return await this.#obtain(resource, acquisition, () => acquisition.run(signal));
    } catch (error) {
      const hint = this.reentryHint([resource]);
      if (!hint || !(error instanceof NotAcquiredError) || error === signal.reason) throw error;
      throw new NotAcquiredError(resource, error.holder, error.message + hint);
    } finally {
      outages?.stop();
    }
  }

  /** Like `acquire`, for the lock of a ticket and with its holder name. */
  resume(ticket: Ticket, signal: AbortSignal): Promise<Grant> {
    const { resource, holder } = ticket;
    const { timeoutMs, nextLane } = this;
    const request = { resource, holder, ttlMs: this.times.ttlMs, waitMs: 0, timeoutMs, nextLane };
    const acquisition = new Acquisition(this.session.transport, this.session.claims, request);
    return this.#obtain(resource, acquisition, () => acquisition.resume(ticket, signal));
  }

  async #obtain(resource: string, acquisition: Acquisition, run: () => Promise<Grant>): Promise<Grant> {
    this.#locks.set(resource, { acquisition });
    try {
      const grant = await run();
      this.#hadGrant = true;
      this.#locks.set(resource, { acquisition, grant });
      this.session.renewer.add(grant);
      this.session.transport.track?.(grant);
      return grant;
    } finally {
      this.canHaveHadEffect ||= acquisition.remains().length > 0;
    }
  }

  /** With `whyNoDetach`, a detach is refused with this text. */
  toLease(grant: Grant, whyNoDetach?: string): HeldLease {
    const detach: HeldLease[typeof DETACH] = async (keepMs, options = {}) => {
      checkOptions(options, ["signal"]);
      checkSignal(options.signal);
      const ttlMs = validDuration("keepMs", keepMs, TTL_MS_MIN);
      if (whyNoDetach) throw new InvalidArgumentError("lease", whyNoDetach);
      grant.check();
      const restMs = Math.ceil(this.#keepUntil - nowMs());
      if (restMs > 0)
        throw new InvalidArgumentError(
          "lease",
          `cannot be detached within its minimum hold, which ends in ${restMs} ms`,
        );
      return this.#detach(grant, ttlMs, options.signal);
    };
    return Object.assign(grant.toLease(), { [DETACH]: detach }, this.timeMethods([grant]));
  }

  /** A failure and a move apply to all locks of the hold, and the other methods only to `grants`. */
  timeMethods(grants: readonly Grant[]): TimeMethods {
    let made: Countdown | undefined;
    // Most holds never ask for their time.
    const countdown = () => {
      if (!made) this.#countdowns.push((made = new Countdown(grants)));
      return made;
    };
    return {
      [MARK_FAILED]: () => this.markFailed(),
      [MOVE_AT_MOST]: (atMostMs) => this.#moveAtMost(atMostMs),
      [REMAINING_MS]: () => countdown().remainingMs(),
      [RUNNING_OUT]: (noticeMs) => countdown().runningOut(noticeMs),
    };
  }

  /** Ends the hold. Its lock is released only if there is no ticket. */
  #detach(grant: Grant, keepMs: number, signal: AbortSignal | undefined): Promise<string> {
    const { transport, cleanup } = this.session;
    this.#cancelMaximum?.();
    this.#locks.delete(grant.key.resource);
    this.session.unreleased.delete(this);
    // Listeners of the lease's signal may end the hold, so `detachment` must be set before they run.
    const { promise, resolve: settle } = Promise.withResolvers<boolean>();
    this.detachment = promise;
    const wasCancelled = signal?.aborted;
    grant.endForDetach();
    // The signal of the lease, and any that follows it, must not cancel the detach that has just aborted it.
    const followsLease = signal?.aborted && !wasCancelled;
    const ticket = this.session.change(followsLease ? undefined : signal, async (signal) => {
      await renewNow(transport, grant, { signal, timeoutMs: this.timeoutMs, keepMs });
      return formatTicket({ ...grant.key, issuer: grant.issuer });
    });
    const release = () => {
      // The renewal may have had an effect.
      this.#released = cleanup.add(grant.key, Math.max(grant.ttlMs, keepMs)).then(() => undefined);
      return false;
    };
    settle(ticket.then(() => true, release));
    return ticket;
  }

  /** Continues the message for busy resources, if this client holds one of them. It cannot tell which task does. */
  reentryHint(resources: string[]): string {
    const own = resources.find((resource) => this.session.renewer.holds(resource));
    return own ? `; this client holds ${own}, either in a concurrent task or in an outer hold` : "";
  }

  /** Whether the last request for a resource was granted, or may still be. */
  needsCleanup(resource: string): boolean {
    return Boolean(this.#locks.get(resource)?.acquisition.remains().length);
  }

  knowsToken(): boolean {
    return [...this.#locks.values()].some(({ acquisition }) => acquisition.remains().some((key) => "token" in key));
  }

  hasLoss(): boolean {
    return [...this.#locks.values()].some(({ grant }) => grant && !grant.isLive());
  }

  /** Starts the events of the leases that have none yet, or `only` of one. */
  reportAcquired(only?: Grant): void {
    const { events } = this.session;
    if (!events) return;
    for (const { grant } of only ? [{ grant: only }] : this.#locks.values()) {
      if (grant && !grant.isReported) grant.reportTo(events, nowMs() - this.#begunAt);
    }
  }

  /** Reports the one of `resources` at which the hold has stopped. */
  reportNotAcquired(resources: string | string[], error: unknown): void {
    const { events } = this.session;
    // An invalid argument has no event, also if only the node notices it.
    if (!events || error instanceof InvalidArgumentError) return;
    if (error instanceof StatusError && error.code === status.INVALID_ARGUMENT) return;
    const resource = [resources].flat().find((name) => !this.#locks.get(name)?.grant?.isReported);
    const durationMs = nowMs() - this.#begunAt;
    if (resource) events.add("not_acquired", { resource, durationMs, error, reason: this.#reasonOf(error) });
  }

  #reasonOf(error: unknown): NotAcquiredReason {
    if (error === undefined) return "busy";
    // In an outage, the caller's deadline or an earlier lease of a group can end before the call does.
    const hasRunOut = (error as Error | null)?.name === "TimeoutError" || this.hasLoss();
    return isOutage(error) || (hasRunOut && this.session.transport.isUnavailable) ? "unavailable" : "other";
  }

  /** Starts the minimum and the maximum hold. */
  startWork(): void {
    const { atLeastMs, atMostMs } = this.times;
    if (atLeastMs) this.#keepUntil = nowMs() + atLeastMs;
    this.#working = [...this.#locks.values()].flatMap(({ grant }) => grant ?? []);
    if (atMostMs) this.#startMaximum(atMostMs);
  }

  /** Notes that the work has returned. The client also ends holds whose work still runs. */
  finishWork(): void {
    this.#isFinished = true;
  }

  get hasStarted(): boolean {
    return this.#working.length > 0;
  }

  /** Whether a closing client has a reason to wait: the work runs, and still has a lock. */
  get isAwaited(): boolean {
    return this.session.unreleased.has(this) && this.#working.some((grant) => grant.protectsWork());
  }

  /** Leaves the locks of running work to expire, unless it has reached its maximum hold. */
  abandon(): void {
    const names = this.#working.filter((grant) => grant.protectsWork()).map(({ key }) => key.resource);
    if (names[0]) {
      const message = `the work of ${names.join(", ")} has outlasted the client; its lock is not released, and will expire`;
      this.session.warnings.add("outlasted", names[0], message);
    }
    for (const grant of this.#working) grant.end(CLOSED);
    if (this.#working.some((grant) => grant.isPastMaximum)) this.markFailed();
    else this.#locks.clear();
    void this.releaseAll();
  }

  /** Notes that the hold ends with an error, so that its release lets a retry run. */
  markFailed(): void {
    this.#hasFailed = true;
  }

  /** Ends the minimum hold, even with `keepAfterFailure`. */
  dropMinimum(): void {
    this.#keepUntil = -Infinity;
  }

  #moveAtMost(atMostMs: number): void {
    const ms = validDuration("atMostMs", atMostMs, 0);
    for (const grant of this.#working) grant.check();
    this.#cancelMaximum?.();
    this.#startMaximum(ms);
    for (const countdown of this.#countdowns) countdown.review();
  }

  #startMaximum(atMostMs: number): void {
    const grants = this.#working;
    for (const grant of grants) grant.maximum = { since: new Instant(), ms: atMostMs };
    const notify = () => {
      this.markFailed();
      this.#cancelMaximum = after(NOTICE_MS, () => void this.releaseAll());
      for (const grant of grants) grant.endAtMaximum();
    };
    this.#cancelMaximum = after(atMostMs, notify, true);
  }

  /** Hands one lock to the cleanup. Returns the loss if the response shows that the lock was taken from this hold. */
  async release(resource: string, onGiveUp?: () => void): Promise<LeaseLostError | undefined> {
    const lock = this.#locks.get(resource);
    if (!lock) return undefined;
    this.#locks.delete(resource);
    const { acquisition, grant } = lock;
    grant?.release();
    const keys = acquisition.remains();
    // A revocation ends the minimum hold.
    const minimum = grant?.isRevoked ? undefined : { keepUntil: this.#keepUntil, isFinished: this.#isFinished };
    const ends = await Promise.all(
      keys.map((key) => this.session.cleanup.add(key, acquisition.lifeMs, minimum, onGiveUp)),
    );
    // The other keys are earlier requests, whose grants this hold may have superseded itself.
    const how = grant && ends[keys.indexOf(grant.key)];
    // A lease can also expire or be forgotten after the work, while its release is on the way.
    return how === EndedHow.REVOKED || how === EndedHow.SUPERSEDED ? lossError(resource, endedAs(how)) : undefined;
  }

  /** Releases all locks, once. Returns the first loss that this shows. */
  releaseAll(): Promise<LeaseLostError | undefined> {
    this.#cancelMaximum?.();
    this.session.unreleased.delete(this);
    if (this.#hasFailed && !this.times.keepAfterFailure) this.dropMinimum();
    this.#released ??= Promise.all([...this.#locks.keys()].map((resource) => this.release(resource))).then((losses) =>
      losses.find(Boolean),
    );
    return this.#released;
  }

  /**
   * Frees the locks that `releaseAll` has kept for the minimum, after it has shown the loss of another one. Returns
   * whether there are any. `releaseAll` then waits for these releases.
   */
  releaseKept(): boolean {
    if (this.#working.length < 2 || this.times.keepAfterFailure || nowMs() >= this.#keepUntil) return false;
    const releases = this.#working.map(({ key, ttlMs }) => this.session.cleanup.add(key, ttlMs));
    this.#released = Promise.all(releases).then(() => undefined);
    return true;
  }

  /** Like `releaseAll`, but waits for at most `ms`, and only briefly once `signal` has aborted. */
  releaseWithin(ms: number, signal: AbortSignal | undefined): Promise<LeaseLostError | undefined> {
    return new Promise((resolve) => {
      const end = (loss?: LeaseLostError) => {
        for (const stop of stops) stop();
        resolve(loss);
      };
      const stops = [after(ms, end)];
      stops.push(onAbort(signal, () => stops.push(after(CANCELLED_WAIT_MS, end))));
      void this.releaseAll().then(end);
    });
  }
}

export function endedInOutage(resource: string, outage: Error, canHaveHadEffect = true): StatusError {
  const message = `the wait for ${resource} ended while the cluster was unavailable; try again later: ${outage.message}`;
  return new StatusError(message, status.UNAVAILABLE, undefined, canHaveHadEffect);
}

/** Returns the error of a hold that has lost `grant` before its work could start. */
export function lostBeforeUse(grant: Grant, resource = grant.key.resource): NotAcquiredError {
  const { message } = grant.signal.reason as LeaseLostError;
  return new NotAcquiredError(resource, undefined, `${message}; this happened before the hold was complete`);
}
