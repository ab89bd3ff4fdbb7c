import { status } from "@grpc/grpc-js";

import { ATTEMPT_MS } from "./call.js";
import { after, CLOCK_CHECK_MS, Instant, nowMs, sleep } from "./clock.js";
import { CallFailedError } from "./errors.js";
import { Issuer } from "./gen/fencepost/v1/issuer_pb.js";
import type { Grant } from "./lease.js";
import { lossError, lossIn, type Loss } from "./loss.js";
import { StallMeter } from "./stalls.js";
import type { Transport } from "./transport.js";

/** The protocol's limit for one Renew. */
export const BATCH_MAX = 400;

/** The grants of one Renew in progress. */
interface Batch {
  grants: Set<Grant>;
  stop: AbortController;
}

/** Renews all leases of a client, and ends them at their deadlines. Its one timer runs only while there are leases. */
export class Renewer {
  readonly #grants = new Set<Grant>();
  /** The newest of these for each resource. */
  readonly #byResource = new Map<string, Grant>();
  readonly #renewing = new Map<Grant, Batch>();
  readonly #stalls = new StallMeter();
  #cancelTick?: () => void;
  #nextTick = Infinity;

  constructor(private readonly transport: Transport) {}

  /** Renews `grant` until it ends. */
  add(grant: Grant): void {
    this.#grants.add(grant);
    this.#byResource.set(grant.key.resource, grant);
    grant.stalledMs = this.#stalls.start();
    grant.onEnd = () => this.#remove(grant);
    this.#tickWithin(grant.untilRenewalMs());
  }

  get hasLeases(): boolean {
    return this.#grants.size > 0;
  }

  holds(resource: string): boolean {
    return this.#byResource.has(resource);
  }

  endAll(loss: Loss): void {
    for (const grant of this.#grants) grant.end(loss);
  }

  askAllToStop(): void {
    for (const grant of this.#grants) grant.askToStop();
  }

  #remove(grant: Grant): void {
    this.#grants.delete(grant);
    if (this.#byResource.get(grant.key.resource) === grant) this.#byResource.delete(grant.key.resource);
    this.#leaveBatch(grant);
    if (this.#grants.size > 0) return;
    this.#cancelTick?.();
    this.#nextTick = Infinity;
    this.#stalls.expect(undefined);
  }

  #leaveBatch(grant: Grant): void {
    const batch = this.#renewing.get(grant);
    this.#renewing.delete(grant);
    batch?.grants.delete(grant);
    if (batch?.grants.size === 0) batch.stop.abort();
  }

  #tickWithin(ms: number): void {
    const delayMs = Math.max(0, Math.min(ms, CLOCK_CHECK_MS));
    if (this.#grants.size === 0 || nowMs() + delayMs >= this.#nextTick) return;
    this.#cancelTick?.();
    this.#nextTick = nowMs() + delayMs;
    this.#stalls.expect(delayMs);
    this.#cancelTick = after(delayMs, () => this.#tick());
  }

  #tick(): void {
    const due: Grant[] = [];
    let nextMs = CLOCK_CHECK_MS;
    for (const grant of this.#grants) {
      if (!grant.isRenewed()) continue;
      nextMs = Math.min(nextMs, grant.remainingMs());
      if (this.#renewing.has(grant)) continue;
      // Leases that are almost due share the call.
      if (grant.untilRenewalMs() <= Math.min(grant.ttlMs / 30, CLOCK_CHECK_MS)) due.push(grant);
      else nextMs = Math.min(nextMs, grant.untilRenewalMs());
    }
    // The shortest TTL of a batch sets its timeout, so similar ones go together.
    due.sort((a, b) => a.ttlMs - b.ttlMs);
    while (due.length > 0) void this.#renew(due.splice(0, BATCH_MAX).filter((grant) => grant.isRenewed()));
    this.#nextTick = Infinity;
    this.#tickWithin(nextMs);
  }

  /** Retries every error, until each grant is renewed or has ended. */
  async #renew(grants: Grant[]): Promise<void> {
    const batch = { grants: new Set(grants), stop: new AbortController() };
    for (const grant of grants) this.#renewing.set(grant, batch);
    while (batch.grants.size > 0) {
      const attemptMs = Math.min(ATTEMPT_MS, ...[...batch.grants].map((grant) => grant.ttlMs / 6));
      try {
        await this.#call(batch, attemptMs);
      } catch (error) {
        for (const grant of batch.grants) grant.recordFailure(error);
        if (error instanceof CallFailedError && error.code === status.PERMISSION_DENIED && batch.grants.size > 1) {
          // A permission that was withdrawn for one resource fails the whole call.
          const rest = [...batch.grants];
          await Promise.all([this.#renew(rest.splice(0, rest.length / 2)), this.#renew(rest)]);
          return;
        }
        await sleep(attemptMs / 4, batch.stop.signal).catch(() => {});
      }
    }
  }

  async #call(batch: Batch, attemptMs: number): Promise<void> {
    let grants = [...batch.grants];
    let sent = new Instant();
    let stalledMs = this.#stalls.start();
    const request = () => {
      grants = [...batch.grants];
      sent = new Instant();
      stalledMs = this.#stalls.start();
      return { items: grants.map((grant) => grant.key) };
    };
    // The call ends with the first lease, so that longer ones do not inherit its short attempts.
    const timeoutMs = Math.min(...grants.map((grant) => grant.remainingMs()));
    const onFailure = (error: Error) => grants.forEach((grant) => grant.recordFailure(error));
    const onAnyFailure = (error: unknown) => batch.grants.forEach((grant) => grant.reportFailedRenewal(error));
    const limits = {
      attemptMs,
      timeoutMs,
      onFailure,
      onAnyFailure,
      signal: batch.stop.signal,
      lane: "bypass" as const,
    };
    const { outcomes } = await this.transport.call(Issuer.method.renew, request, limits);
    for (const [index, grant] of grants.entries()) {
      const outcome = outcomes[index]?.outcome;
      if (outcome?.case === "renewed") {
        grant.renewed({ sent, leaseMs: Number(outcome.value.leaseMs) });
        grant.stalledMs = stalledMs;
        this.#leaveBatch(grant);
        this.#tickWithin(grant.untilRenewalMs());
      } else {
        const loss = lossIn(outcome);
        if (loss) grant.end(loss);
      }
    }
    if (batch.grants.size === 0) return;
    const error = new CallFailedError("the response to Renew lacks an outcome");
    onAnyFailure(error);
    throw error;
  }
}

/** Renews one grant in a separate call, or throws its loss. Only a last renewal may set a new TTL, `keepMs`. */
export async function renewNow(
  transport: Transport,
  { key, ttlMs }: Grant,
  { signal, timeoutMs, keepMs = 0 }: { signal: AbortSignal; timeoutMs: number; keepMs?: number },
): Promise<void> {
  const request = { items: [{ ...key, ttlMs: BigInt(keepMs) }] };
  // As in any renewal, a frozen node must not use up the rest of the lease.
  const limits = { signal, timeoutMs, attemptMs: Math.min(ATTEMPT_MS, ttlMs / 6), lane: "immediate" as const };
  const outcome = (await transport.call(Issuer.method.renew, () => request, limits)).outcomes[0]?.outcome;
  if (outcome?.case === "renewed") return;
  const loss = lossIn(outcome);
  throw loss ? lossError(key.resource, loss) : new CallFailedError("the response to Renew lacks an outcome");
}
