// A semaphore: the hold of one of several slots, each of which is an ordinary lock. Clients in all languages follow the
// same steps.

import { abortable, nowMs, onAbort, within } from "./clock.js";
import { InvalidArgumentError, NotAcquiredError } from "./errors.js";
import type { ResponseHeader } from "./gen/fencepost/v1/issuer_pb.js";
import { lostBeforeUse, type Hold, type Session } from "./hold.js";
import type { Grant, HeldLease } from "./lease.js";
import { POLL_MS } from "./prefix-watch.js";
import { randomItem } from "./random.js";
import { Reader } from "./reader.js";
import type { OwnCallers, SlotCallers } from "./slot-callers.js";
import { SlotWatch } from "./slot-watch.js";
import { StatusError } from "./status.js";
import { validName } from "./validate.js";
import { warn } from "./warning.js";

const SLOTS_MAX = 64;
/** Leaves room for "/slots/queue". */
const NAME_CHARS_MAX = 148;
/** Has room for all slots and the queue lock. A larger page would weigh more in the turns of a node. */
const PAGE_SIZE = 100;
const QUEUE_TTL_MS = 5000;
/** How many races a caller may lose before it queues, where it cannot starve. */
const ARRIVAL_TRIES = 4;
/** With more callers of this client for each slot, a second race is not worth its calls. */
const RACERS_PER_SLOT_MAX = 16;
/** The longest pause of a waiter, for each caller ahead of it. */
const PAUSE_PER_CALLER_MAX_MS = 1000;
/** How long the caller waits until it has left the queue, which work that blocks the event loop would stop. */
const QUEUE_RELEASE_MS = 1000;
/** The same in an outage, which has already used up the timeout. */
const QUEUE_RELEASE_IN_OUTAGE_MS = 250;

interface SlotRequest {
  name: string;
  slots: number;
  waitMs: number;
}

export function validSemaphore(resource: unknown, slots: unknown): Omit<SlotRequest, "waitMs"> {
  const name = validName("resource", resource, "resource", NAME_CHARS_MAX);
  if (typeof slots === "number" && Number.isInteger(slots) && slots >= 1 && slots <= SLOTS_MAX) return { name, slots };
  const given = typeof slots === "number" ? slots : `of type ${typeof slots}`;
  throw new InvalidArgumentError("slots", `must be an integer from 1 to ${SLOTS_MAX}, but is ${given}`);
}

/**
 * Acquires a free slot. Waiters queue for a separate lock, which only makes the order fair, so its loss is ignored. A
 * caller leaves the lowest free slots to the callers ahead of it, one for each. The others are its spare slots.
 */
export class SlotSearch {
  readonly #prefix: string;
  readonly #queue: string;
  /** The resources of all possible slots. */
  readonly #slots: string[];
  readonly #reader: Reader;
  #warned = false;
  #isFirst = false;
  /** The header of the first page of the last List. */
  #listed?: ResponseHeader;

  constructor(
    private readonly session: Session,
    private readonly hold: Hold,
    private readonly request: SlotRequest,
    private readonly signal: AbortSignal,
  ) {
    this.#prefix = `${request.name}/slots/`;
    this.#queue = `${this.#prefix}queue`;
    this.#slots = Array.from({ length: SLOTS_MAX }, (_, n) => `${this.#prefix}${n}`);
    this.#reader = new Reader(session, hold, request.waitMs);
  }

  async run(callers: SlotCallers): Promise<HeldLease> {
    const { name, slots, waitMs } = this.request;
    const search = async (own: OwnCallers) => (await this.#tryOnArrival(own)) ?? this.#wait(own);
    const grant = await (waitMs > 0 ? callers.during(name, search) : this.#tryWithoutWait());
    this.signal.throwIfAborted();
    if (!grant) {
      const hint = this.hold.reentryHint(this.#slots.slice(0, slots));
      throw new NotAcquiredError(name, undefined, `${name} has no free slot${hint}`);
    }
    if (!grant.isLive()) throw lostBeforeUse(grant, name);
    return this.hold.toLease(grant);
  }

  async #tryWithoutWait(): Promise<Grant | undefined> {
    const { spare, othersWait } = await this.#look();
    return othersWait ? undefined : this.#trySlots(spare);
  }

  /** Tries the lowest spare slot, and random ones after it has lost a race. */
  async #tryOnArrival(own: OwnCallers): Promise<Grant | undefined> {
    const { slots } = this.request;
    for (let lost = 0; lost < ARRIVAL_TRIES && own.queued.length < slots; lost++) {
      const first = await this.#look();
      const { spare } = first.othersWait && first.spare.length > 0 ? await this.#look(await this.#countAhead()) : first;
      if (spare.length === 0) break;
      // The longer a call takes, the more callers race for the lowest slot.
      const isRandom = lost > 0 || this.session.transport.hasQueue;
      const grant = await this.#acquire(isRandom ? randomItem(spare) : spare[0]!, 0);
      if (grant) return grant;
      if (own.searching > RACERS_PER_SLOT_MAX * slots) break;
    }
    return undefined;
  }

  async #wait({ queued }: OwnCallers): Promise<Grant | undefined> {
    const leave = new AbortController();
    const stopListening = onAbort(this.signal, () => leave.abort(this.signal.reason));
    const turn = this.#acquire(this.#queue, this.#reader.remainingWaitMs(), QUEUE_TTL_MS, leave.signal);
    const hasEnded = Promise.allSettled([turn.then((queue) => (this.#isFirst = queue !== undefined))]);
    queued.push(this);
    try {
      return (await this.#pollBehindOthers(hasEnded, queued)) ?? ((await turn) && (await this.#waitAsFirst()));
    } finally {
      queued.splice(queued.indexOf(this), 1);
      stopListening();
      leave.abort();
      await hasEnded;
      const waitMs = this.session.transport.isUnavailable ? QUEUE_RELEASE_IN_OUTAGE_MS : QUEUE_RELEASE_MS;
      // A slow release continues in the background. A cancelled hold releases this lock with the others.
      if (!this.signal.aborted) await within(waitMs, abortable(this.hold.release(this.#queue), this.signal));
    }
  }

  /** Looks for a spare slot until the request for the queue lock has ended. */
  async #pollBehindOthers(hasEnded: Promise<object>, queued: object[]): Promise<Grant | undefined> {
    const { slots } = this.request;
    const shortestPauseMs = (ahead: number) => POLL_MS * Math.max(1, Math.floor(ahead / slots));
    const joined = nowMs();
    let mostAhead = 1;
    let pauseMs = shortestPauseMs(queued.indexOf(this));
    while (!(await within(pauseMs, hasEnded))) {
      this.#reader.startPoll();
      const ownAhead = queued.indexOf(this);
      const ahead = ownAhead >= slots ? ownAhead : await this.#countAhead();
      const { spare } = await this.#look(ahead);
      const grant = await this.#trySlots(spare).catch((error: unknown) => {
        // A quota counts both the waiter and the slot. It may have room when the caller is first.
        const isLimit = error instanceof StatusError && error.info?.reason === "LIMIT";
        if (!isLimit || spare.some((slot) => this.hold.needsCleanup(slot))) throw error;
        return undefined;
      });
      if (grant) return grant;
      mostAhead = Math.max(mostAhead, ahead);
      pauseMs = ((nowMs() - joined) / 2) * (ahead / mostAhead);
      pauseMs = Math.max(shortestPauseMs(ahead), Math.min(pauseMs, ahead * PAUSE_PER_CALLER_MAX_MS));
    }
    return undefined;
  }

  async #waitAsFirst(): Promise<Grant | undefined> {
    const slots = this.#slots.slice(0, this.request.slots);
    let watch: SlotWatch | undefined;
    try {
      for (;;) {
        let grant = await this.#trySlots((await this.#look()).spare);
        if (grant || this.#reader.remainingWaitMs() === 0) return grant;
        watch ??= new SlotWatch(this.#reader, this.#prefix, slots, this.#listed);
        const freed = await watch.nextFreed(this.#reader.remainingWaitMs(), this.signal);
        if (freed) grant = await this.#acquire(freed, 0);
        if (grant) return grant;
      }
    } finally {
      watch?.close();
    }
  }

  /** Acquires the first of the slots that is still free, if there is one. */
  async #trySlots(slots: string[]): Promise<Grant | undefined> {
    for (const slot of slots) {
      const grant = await this.#acquire(slot, 0);
      if (grant) return grant;
    }
    return undefined;
  }

  /** Returns nothing if another holder has the resource. */
  async #acquire(resource: string, waitMs: number, ttlMs?: number, signal = this.signal): Promise<Grant | undefined> {
    try {
      return await this.hold.acquire(resource, waitMs, signal, { ttlMs });
    } catch (error) {
      if (!(error instanceof NotAcquiredError) || signal.aborted) throw error;
      void this.hold.release(resource);
      return undefined;
    }
  }

  /** Returns the spare slots in ascending order. The count of the callers ahead must be older than this call. */
  async #look(ahead = 0): Promise<{ spare: string[]; othersWait: boolean }> {
    const { slots } = this.request;
    if (ahead >= slots) return { spare: [], othersWait: true };
    const held = await this.#list();
    const free = this.#slots.slice(0, slots).filter((slot) => !held.has(slot));
    const othersWait = held.has(this.#queue) && !this.#isFirst;
    return { spare: othersWait ? free.slice(Math.max(ahead, 1)) : free, othersWait };
  }

  /** Counts the holder of the queue lock, and the waiters before this caller. */
  async #countAhead(): Promise<number> {
    const state = await this.#reader.inspect({ resource: this.#queue, holder: this.hold.holder }, this.signal);
    return state.position || state.queue + 1;
  }

  /** Returns the held resources below the prefix. */
  async #list(): Promise<Set<string>> {
    const { grants, header } = await this.#reader.list(this.#prefix, PAGE_SIZE, this.signal);
    const held = new Set(grants.map(({ resource }) => resource));
    this.#listed = header;

    const { slots } = this.request;
    const beyond = this.#slots.slice(slots).find((slot) => held.has(slot));
    if (beyond && !this.#warned) {
      this.#warned = true;
      warn(`${beyond} is held, but this client uses ${slots} slots; the largest number is the limit`);
    }
    return held;
  }
}
