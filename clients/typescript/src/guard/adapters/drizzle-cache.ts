// Drizzle's cache also answers reads in a transaction. A fenced block would then overwrite a newer holder's update.

import type { Cache, Session } from "./drizzle-handle.js";

/** Has no entries, but still lets writes invalidate those of the real cache. */
class Bypass implements Cache {
  blocks = 0;
  constructor(readonly real: Cache) {}
  strategy = (): string => "explicit";
  get = (): Promise<undefined> => Promise.resolve(undefined);
  put = (): Promise<void> => Promise.resolve();
  onMutate = (change: unknown): unknown => this.real.onMutate(change);
}

/** Runs `work` while the session reads from the database. Blocks of one session may overlap. */
export async function withoutCache<T>(session: Session | undefined, work: () => T): Promise<Awaited<T>> {
  if (!session?.cache) return await work();
  const bypass = session.cache instanceof Bypass ? session.cache : new Bypass(session.cache);
  session.cache = bypass;
  bypass.blocks++;
  try {
    return await work();
  } finally {
    if (--bypass.blocks === 0) session.cache = bypass.real;
  }
}
