// What the guard uses of a database or a transaction of Drizzle.

import { InvalidArgumentError } from "../../errors.js";
import { warnMissing } from "../transactions/missing.js";
import type { Dialect, Statement } from "../transactions/statement.js";

// An import would make Drizzle a dependency of this package's build.
// eslint-disable-next-line @typescript-eslint/no-require-imports
const { sql } = require("drizzle-orm") as { sql: (parts: string[], ...values: unknown[]) => object };

export interface Handle {
  transaction<T>(work: (tx: Handle) => T, settings?: unknown): T;
  /** Only a transaction has it. */
  rollback?: unknown;
  /** Only PostgreSQL has it. */
  selectDistinctOn?: unknown;
  /** SQLite has `run` and `all` instead. */
  execute?(query: object): PromiseLike<unknown>;
  run?(query: object): unknown;
  all?(query: object): unknown;
  // These are private. Without `resultKind`, SQLite is refused. Without another, the guard warns.
  resultKind?: "sync" | "async";
  nestedIndex?: number;
  session?: Session;
}

export interface Cache {
  onMutate(change: unknown): unknown;
}

export interface Session {
  cache?: Cache;
  /** The driver's pool or connection. */
  client?: object;
  /** The transaction of libSQL. */
  tx?: { commit?: () => Promise<void>; rollback?: () => Promise<void> };
  run?: unknown;
  /** Every query of a handle begins here. */
  prepareQuery?(query: { sql?: unknown }, ...rest: unknown[]): unknown;
}

export function dialectOf(handle: Handle): Dialect {
  if (typeof handle?.transaction === "function") {
    if (handle.execute) return handle.selectDistinctOn ? "postgres" : "mysql";
    if (handle.run && handle.resultKind) return "sqlite";
  }
  throw new InvalidArgumentError("db", "must be a database or a transaction of Drizzle");
}

/** Returns the driver's response, or a promise of it. */
export function send(tx: Handle, { text, values, returns }: Statement): unknown {
  const query = sql(text.split("?"), ...values);
  if (tx.execute) return tx.execute(query);
  return returns === "rows" ? tx.all?.(query) : tx.run?.(query);
}

/** Returns the names that Drizzle has given the savepoints around `tx`. */
export function savepointsOf(tx: Handle): string[] {
  if (tx.rollback && tx.nestedIndex === undefined) warnMissing("nestedIndex of Drizzle", "see a nested transaction");
  const first = dialectOf(tx) === "sqlite" ? 0 : 1;
  return Array.from({ length: tx.nestedIndex ?? 0 }, (_, level) => `sp${first + level}`);
}
