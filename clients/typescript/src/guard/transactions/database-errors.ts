// Recognizes errors of the databases, in the wrappers of drivers and ORMs.

import { warnMissing } from "./missing.js";
import type { Dialect } from "./statement.js";

interface Wrapper {
  cause?: Wrapper;
  code?: string | number;
  errno?: number;
  message?: string;
  // Prisma's fields.
  meta?: { driverAdapterError?: Wrapper };
  originalCode?: string;
  originalMessage?: string;
}

const WRAPPERS_MAX = 5;

/** Only the innermost message counts: a wrapper may quote the statement's parameters. */
function original(error: unknown): { code: string; message: string } {
  let inner = (error ?? {}) as Wrapper;
  for (let depth = 0; depth < WRAPPERS_MAX; depth++) inner = inner.meta?.driverAdapterError ?? inner.cause ?? inner;
  const code = inner.originalCode ?? inner.errno ?? inner.code;
  return { code: String(code), message: String(inner.originalMessage ?? inner.message) };
}

/** Knex puts the statement before SQLite's message, with each name in quotes. So no quote may follow these words. */
const SQLITE_NO_TABLE = /no such table: [^']*$/;
const SQLITE_NO_SAVEPOINT = /no such savepoint: [^']*$/;
/** The upsert and the triggers refuse with an invalid JSON path, which SQLite quotes at the end of its message. */
const SQLITE_REFUSAL = /fencepost(: stale fencing token|: issuer change refused| refuses: \d)[^']*'?$/;
/** The last match counts, because Knex may put the names before the server's message, which may be translated. */
const POSTGRES_REFUSAL = /.*fencepost refuses: (\d+) ([0-9a-f]*) ([0-9a-f]+)(?: ([tf]))?/s;

export function isMissingTable(dialect: Dialect, error: unknown): boolean {
  const { code, message } = original(error);
  // MySQL has a separate code, 1049, for a missing schema.
  if (dialect === "mysql") return ["1049", "1146"].includes(code);
  return dialect === "sqlite" ? SQLITE_NO_TABLE.test(message) : code === "42P01";
}

/** MariaDB can compare a row with the transaction's snapshot itself. */
export function isOldSnapshot(error: unknown): boolean {
  return original(error).code === "1020";
}

/** Whether a sum is too large for MySQL. The server may translate the message, and a driver may drop the code. */
export function isOverflow(error: unknown): boolean {
  const { code, message } = original(error);
  return code === "1690" || message.includes("BIGINT UNSIGNED value is out of range");
}

/** Whether MySQL lacks the index that a hint names. */
export const isMissingIndex = (error: unknown): boolean => original(error).code === "1176";

/** Whether MySQL has rolled back the whole transaction, so that each later statement would commit by itself. */
export function hasRolledBack(error: unknown): boolean {
  const { code } = original(error);
  if (["P2010", "P2034"].includes(code)) warnMissing("the driver's error in that of Prisma", "see a deadlock");
  return ["1020", "1213"].includes(code);
}

/** Whether PostgreSQL ignores statements, because an earlier one has failed. */
export const hasFailed = (error: unknown): boolean => original(error).code === "25P02";

/** Whether MySQL cannot run the statement as a prepared one. */
export const isUnpreparable = (error: unknown): boolean => original(error).code === "1295";

/** Whether the upsert or a trigger of `fencepost guard sql` has refused the token in SQLite. */
export function isSqliteRefusal(error: unknown): boolean {
  return SQLITE_REFUSAL.test(original(error).message);
}

/** Returns the stored mark that has failed the upsert in PostgreSQL, and whether the transaction had written, if asked. */
export function postgresRefusal(error: unknown) {
  const { code, message } = original(error);
  const [, token, issuer = "", resource = "", wrote] = (code === "22P02" && POSTGRES_REFUSAL.exec(message)) || [];
  if (!token) return undefined;
  const decoded = (hex: string) => Buffer.from(hex, "hex").toString();
  const stored = { token: BigInt(token), issuer: decoded(issuer), resource: decoded(resource) };
  return { stored, wrote: wrote === undefined ? undefined : wrote === "t" };
}

export function isMissingSavepoint(error: unknown): boolean {
  const { code, message } = original(error);
  return ["3B001", "1305"].includes(code) || SQLITE_NO_SAVEPOINT.test(message);
}

/** Whether pg or mysql2 has refused a statement because the connection was lost earlier. These errors have no code. */
export function isDisconnected(error: unknown): boolean {
  return /(error and is not queryable|connection is in closed state)$/.test(original(error).message);
}
