import { status } from "@grpc/grpc-js";

import { Acquisition } from "./acquisition.js";
import type { Cleanup } from "./cleanup.js";
import { after, Instant, nowMs, onAbort } from "./clock.js";
import { NotAcquiredError, type LeaseLostError } from "./errors.js";
import type { EventQueue, NotAcquiredReason } from "./events.js";
import type { Grant } from "./lease.js";
import { randomId } from "./random.js";
import type { Renewer } from "./renewer.js";
import { isOutage, StatusError } from "./status.js";
import type { Transport } from "./transport.js";
import { warn } from "./warning.js";

/** With the random end, a name has 55 characters. This leaves room for the caller's name, which the cluster may add. */
export const HOLDER_START_CHARS = 44;
/** The time between the notification at the maximum hold and the release. */
const NOTICE_MS = 100;
/** How long a caller that has cancelled still waits for a release. */
const CANCELLED_WAIT_MS = 250;

/** What the holds of one client share. */
export interface Session {
  transport: Transport;
  renewer: Renewer;
  cleanup: Cleanup;
  events: EventQueue | undefined;
  holderStart: string;
  /** The holds that a closing client must release. */
  unreleased: Set<Hold>;
}

export interface HoldTimes {
  ttlMs: number;
  atLeastMs?: number;
  atMostMs?: number;
}

/** The locks of one hold, which share a holder name. There is at most one for each resource. */
export class Hold {
  /** Whether any request was granted, or may still be. */
  canHaveHadEffect = false;
  readonly holder: string;
  readonly #locks = new Map<string, { acquisition: Acquisition; grant?: Grant }>();
  /** When the hold began, by `nowMs`. Only events need it. */
  readonly #begunAt: number;
  #keepUntil = -Infinity;
  #cancelMaximum?: () => void;
  #released?: Promise<string | undefined>;

  constructor(
    private readonly session: Session,
    private readonly times: HoldTimes,
  ) {
    // Two holds with the same name would take the lock from each other.
    this.holder = `${session.holderStart}:${randomId(5).toString("hex")}`;
    this.#begunAt = session.events ? nowMs() : 0;
    session.unreleased.add(this);
  }

  /** Returns a grant that is renewed until its release. Whether it succeeds or not, a release must follow. */
  async acquire(resource: string, waitMs: number, signal: AbortSignal, ttlMs = this.times.ttlMs): Promise<Grant> {
    const acquisition = new Acquisition(this.session.transport, { resource, holder: this.holder, ttlMs, waitMs });
    this.#locks.set(resource, { acquisition });
    // An election has no error that could say this.
    if (waitMs === Infinity && this.session.renewer.holds(resource))
      warn(`an election must wait${this.reentryHint([resource])}`);
    try {
      const grant = await acquisition.run(signal);
      this.#locks.set(resource, { acquisition, grant });
      this.session.renewer.add(grant);
      this.session.transport.track?.(grant);
      return grant;
    } catch (error) {
      const hint = this.reentryHint([resource]);
      if (!hint || !(error instanceof NotAcquiredError) || error === signal.reason) throw error;
      throw new NotAcquiredError(resource, error.holder, error.message + hint);
    } finally {
      this.canHaveHadEffect ||= acquisition.remains().length > 0;
    }
  }

  /** Continues the message for busy resources, if this client holds one of them. */
  reentryHint(resources: string[]): string {
    const own = resources.find((resource) => this.session.renewer.holds(resource));
    return own ? `; this client already holds ${own}; holds are not reentrant` : "";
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

  /** Starts the events of the leases that have none yet. */
  reportAcquired(): void {
    const { events } = this.session;
    if (!events) return;
    for (const { grant } of this.#locks.values()) {
      if (grant && !grant.isReported) grant.reportTo(events, nowMs() - this.#begunAt);
    }
  }

  /** Reports the one of `resources` at which the hold has stopped. */
  reportNotAcquired(resources: string | string[], error: unknown): void {
    const { events } = this.session;
    // An invalid argument has no event, also if only the node notices it.
    if (!events || (error instanceof StatusError && error.code === status.INVALID_ARGUMENT)) return;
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
    if (!atMostMs) return;
    const grants = [...this.#locks.values()].flatMap(({ grant }) => grant ?? []);
    for (const grant of grants) grant.maximum = { since: new Instant(), ms: atMostMs };
    const notify = () => {
      this.#cancelMaximum = after(NOTICE_MS, () => void this.releaseAll());
      for (const grant of grants) grant.endAtMaximum();
    };
    this.#cancelMaximum = after(atMostMs, notify, true);
  }

  /** Hands one lock to the cleanup. Returns the resource if an operator had revoked its grant. */
  async release(resource: string): Promise<string | undefined> {
    const lock = this.#locks.get(resource);
    if (!lock) return undefined;
    this.#locks.delete(resource);
    const { acquisition, grant } = lock;
    grant?.release();
    const tasks = acquisition
      .remains()
      .map((key) => this.session.cleanup.add(key, acquisition.lifeMs, this.#keepUntil));
    return (await Promise.all(tasks)).includes(true) ? resource : undefined;
  }

  /** Releases all locks, once. Returns the first resource whose grant an operator had revoked. */
  releaseAll(): Promise<string | undefined> {
    this.#cancelMaximum?.();
    this.session.unreleased.delete(this);
    this.#released ??= Promise.all([...this.#locks.keys()].map((resource) => this.release(resource))).then((revoked) =>
      revoked.find(Boolean),
    );
    return this.#released;
  }

  /** Like `releaseAll`, but waits for at most `ms`, and only briefly once `signal` has aborted. */
  releaseWithin(ms: number, signal: AbortSignal | undefined): Promise<string | undefined> {
    return new Promise((resolve) => {
      const end = (revoked?: string) => {
        for (const stop of stops) stop();
        resolve(revoked);
      };
      const stops = [after(ms, end)];
      stops.push(onAbort(signal, () => stops.push(after(CANCELLED_WAIT_MS, end))));
      void this.releaseAll().then(end);
    });
  }
}

/** Returns the error of a hold that has lost `grant` before its work could start. */
export function lostBeforeUse(grant: Grant, resource = grant.key.resource): NotAcquiredError {
  const { message } = grant.signal.reason as LeaseLostError;
  return new NotAcquiredError(resource, undefined, `${message}; this happened before the hold was complete`);
}
