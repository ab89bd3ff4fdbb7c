import { Cache } from "drizzle-orm/cache/core";

/** Caches each read of Drizzle until its next write. */
export class MemoryCache extends Cache {
  results = new Map<string, unknown[]>();
  strategy = () => "all" as const;
  get = (key: string) => Promise.resolve(this.results.get(key));
  put = (key: string, rows: unknown[]) => Promise.resolve(void this.results.set(key, rows));
  onMutate = () => Promise.resolve(this.results.clear());
}
