// Holds that the caller ends, with `await using` or `release`.

import { after } from "./clock.js";
import { InvalidArgumentError } from "./errors.js";
import type { LeaseGroup } from "./group.js";
import { withJson } from "./json.js";
import { DETACH, type HeldLease, type Lease } from "./lease.js";
import type { ExclusiveLease } from "./shared-lock.js";
import { warn } from "./warning.js";

/** How long a caller may do other things before it awaits a handle that is ready. */
const UNAWAITED_MS = 1000;

/** Releases a handle whose work cannot start. */
const DISCARD = Symbol("fencepost.discard");

declare global {
  // For programs whose `lib` lacks "esnext.disposable". Where it has that, the declarations merge.
  interface SymbolConstructor {
    readonly asyncDispose: unique symbol;
  }
}

interface Releaser {
  /** Releases the lock. Rejects with `LeaseLostError` if it was lost before. Further calls only wait for the first. */
  release(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** A lease that is renewed until `release`, or until the end of its `await using` block. */
export interface LeaseHandle extends Lease, Releaser {}

/** Like `LeaseHandle`, for several resources. */
export interface LeaseGroupHandle extends LeaseGroup, Releaser {}

/** Like `LeaseHandle`, for the exclusive side of a shared lock. */
export interface ExclusiveLeaseHandle extends ExclusiveLease, Releaser {}

export type Held = Lease | LeaseGroup | ExclusiveLease;

/** A hold whose work may start. */
export interface StartedHold<H extends Held> {
  held: H;
  /** Runs the work, and notes its failure. */
  run<T>(work: (held: H) => T | PromiseLike<T>): Promise<T>;
  /** Releases the locks, and returns the error of a loss. */
  end(): Promise<Error | undefined>;
  /** Makes `end` free the locks in every case. */
  dropMinimum(): void;
}

interface Discardable {
  [DISCARD]?: () => void;
}

/**
 * Fails a `using` declaration that lacks an `await`. Its variable is never set, so the program could not release the lock.
 *
 * The declaration reads the method for disposal before its block begins. So a getter can stop it before any work, and no
 * minimum hold applies. No public type has these getters, so that the compiler still refuses the mistake.
 */
function refuseUsing(target: Discardable): undefined {
  const discard = target[DISCARD];
  if (!discard) return undefined;
  discard();
  throw new InvalidArgumentError(
    "lease",
    "is released, because its declaration lacks an `await`; write `await using lease = await client.acquire(...)`",
  );
}

/** The getter is inherited, so that code that copies or logs a handle does not run it. */
const HANDLE_PROTOTYPE = {
  get [Symbol.dispose]() {
    return refuseUsing(this as Discardable);
  },
};

/** Notices its first use, and a `using` in place of `await`. `await` calls `then` only for a subclass of `Promise`. */
class WatchedPromise<T> extends Promise<T> implements Discardable {
  onUse?: () => void;
  [DISCARD]?: () => void;

  get [Symbol.dispose]() {
    return refuseUsing(this);
  }

  get [Symbol.asyncDispose]() {
    return refuseUsing(this);
  }

  override then<A = T, B = never>(
    onValue?: ((value: T) => A | PromiseLike<A>) | null,
    onError?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.onUse?.();
    const next = super.then(onValue, onError) as WatchedPromise<A | B>;
    // `catch` passes the handle on. Any other callback may be working with it.
    if (!onValue) next[DISCARD] = this[DISCARD];
    return next;
  }
}

/** Returns the handle of a hold. It warns if the caller never takes it, because the lock would be renewed for ever. */
export function startHandle<H extends Held>(
  resources: string | readonly string[] | undefined,
  start: () => Promise<StartedHold<H>>,
): Promise<H & Releaser> {
  let isUsed = false;
  const advice =
    "stays locked, but its handle was never awaited; write `await client.acquire(...)`, and release the handle";
  const finish = (hold: StartedHold<H>) => {
    // The resource of a ticket is not known before.
    const names = resources ?? (hold.held as Lease).resource;
    if (!isUsed) promise.onUse = after(UNAWAITED_MS, () => warn(`${String(names)} ${advice}`));
    return toHandle(hold);
  };
  const promise = new WatchedPromise<H & Releaser & Discardable>((resolve) => resolve(start().then(finish)));
  promise.onUse = () => (isUsed = true);
  promise[DISCARD] = () => void promise.then((handle) => handle[DISCARD]?.()).catch(() => {});
  return promise;
}

function toHandle<H extends Held>(hold: StartedHold<H>): H & Releaser & Discardable {
  let ending: Promise<Error | undefined> | undefined;
  let hasThrown = false;
  const check = () => {
    try {
      hold.held.check();
    } catch (error) {
      hasThrown = true;
      throw error;
    }
  };
  const detach: HeldLease[typeof DETACH] = (keepMs, options) =>
    (hold.held as HeldLease)[DETACH](keepMs, options).catch((error: unknown) => {
      hasThrown ||= !(error instanceof InvalidArgumentError);
      throw error;
    });
  const release = async () => {
    if (ending) return void (await ending);
    // Listeners of the signal may release too, so `ending` must be set before they run.
    const { promise, resolve } = Promise.withResolvers<Error | undefined>();
    ending = promise;
    resolve(hold.end());
    const loss = await ending;
    if (loss) throw loss;
  };
  // A second error would wrap that of `check` or `detach` in a SuppressedError. Use of the signal does not show that the block has
  // failed, and disposal cannot see the block's error, so it must throw in all other cases.
  const dispose = () => (hasThrown ? release().catch(() => {}) : release());
  const discard = () => {
    hold.dropMinimum();
    release().catch(() => {});
  };
  return withJson({
    __proto__: HANDLE_PROTOTYPE,
    ...hold.held,
    check,
    release,
    [Symbol.asyncDispose]: dispose,
    [DISCARD]: discard,
    ...(DETACH in hold.held && { [DETACH]: detach }),
  });
}
