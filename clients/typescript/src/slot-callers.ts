// What a client knows about the queue of a semaphore without a call: its own callers that have a wait.

export interface OwnCallers {
  /** How many have no slot yet. */
  searching: number;
  /** Those that have requested or have the queue lock, in order. */
  readonly queued: object[];
}

export class SlotCallers {
  readonly #byName = new Map<string, OwnCallers>();

  /** Counts one more caller of the semaphore `name` while `search` runs. */
  async during<T>(name: string, search: (own: OwnCallers) => Promise<T>): Promise<T> {
    const own = this.#byName.get(name) ?? { searching: 0, queued: [] };
    this.#byName.set(name, own);
    own.searching += 1;
    try {
      return await search(own);
    } finally {
      own.searching -= 1;
      if (own.searching === 0) this.#byName.delete(name);
    }
  }
}
