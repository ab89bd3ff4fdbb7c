// The commands `hold` and `release` of the shared scenario.

import { Client, LeaseLostError, type ExclusiveLeaseHandle, type LeaseHandle } from "fencepost";

export class LockHolder {
  #client?: Client;
  #held?: LeaseHandle | ExclusiveLeaseHandle;

  get held(): LeaseHandle | ExclusiveLeaseHandle {
    if (!this.#held) throw new Error("no lock is held");
    return this.#held;
  }

  /** Returns the token. */
  async hold([side, name, ttlMs, waitMs]: string[]): Promise<bigint> {
    const client = (this.#client ??= new Client());
    const options = { ttlMs: Number(ttlMs), waitMs: Number(waitMs) };
    this.#held = await (side === "shared"
      ? client.acquireShared(name, options)
      : client.acquireExclusive(name, options));
    return "token" in this.#held ? this.#held.token : this.#held.fences()[0].token;
  }

  async release(): Promise<void> {
    const { held } = this;
    this.#held = undefined;
    await held.release().catch((error: unknown) => {
      if (!(error instanceof LeaseLostError)) throw error;
    });
  }

  async close(): Promise<void> {
    await this.#client?.close();
  }
}
