// Holds that the caller ends, with `await using` or `release`.

import type { LeaseGroup } from "./group.js";
import { withJson } from "./json.js";
import type { Lease } from "./lease.js";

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

/** A hold whose work may start. */
export interface StartedHold<H extends Lease | LeaseGroup> {
  held: H;
  /** Releases the locks, and returns the error of a loss. */
  end(): Promise<Error | undefined>;
}

export function toHandle<H extends Lease | LeaseGroup>(hold: StartedHold<H>): H & Releaser {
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
  const release = async () => {
    if (ending) return void (await ending);
    // Listeners of the signal may release too, so `ending` must be set before they run.
    let settle!: (end: Promise<Error | undefined>) => void;
    ending = new Promise((resolve) => (settle = resolve));
    settle(hold.end());
    const loss = await ending;
    if (loss) throw loss;
  };
  // A second error would wrap that of `check` in a SuppressedError. Use of the signal does not show that the block has
  // failed, and disposal cannot see the block's error, so it must throw in all other cases.
  const dispose = () => (hasThrown ? release().catch(() => {}) : release());
  // Before Node 20.5, compilers use this name.
  const key: symbol = Symbol.asyncDispose ?? Symbol.for("Symbol.asyncDispose");
  return withJson({ ...hold.held, check, release, [key]: dispose }) as unknown as H & Releaser;
}
