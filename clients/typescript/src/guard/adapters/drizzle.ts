// Fenced transactions of Drizzle.

import { sharedByCopies } from "../../copies.js";
import { parseBlock, parseMarks } from "../transactions/arguments.js";
import type { AnyFences, Block, BlockOptions, MarkOptions, Marks } from "../transactions/arguments.js";
import { exclusively, inUse, mysqlConnection, pgConnection, watching } from "../transactions/connection.js";
import type { Connection, MysqlConnection, PgClient } from "../transactions/connection.js";
import { joinBlock } from "../transactions/joined-block.js";
import { warnMissing } from "../transactions/missing.js";
import { command, controlsTransaction, mysqlResult } from "../transactions/statement.js";
import { abortInSql, afterBlock, endedInBlock, notCommitted, noTransaction } from "../transactions/transaction.js";
import { raiseOnly, runBlock, tracked, withCalls, type Transaction } from "../transactions/transaction.js";
import { withoutCache } from "./drizzle-cache.js";
import { gateSession } from "./drizzle-commit.js";
import { dialectOf, savepointsOf, send, type Handle, type Session } from "./drizzle-handle.js";
import { gateScope } from "./drizzle-postgres-js-commit.js";
import { closeAtReconnect, closeWhen, inOneStep, isKnown } from "./drizzle-postgres-js.js";
import { outermost, pendingIf, scopeOf } from "./drizzle-postgres-js.js";
import { fencedSync, raiseMarkSync } from "./drizzle-sync.js";

/** A database or a transaction of Drizzle. */
export interface DrizzleHandle {
  transaction(work: never, settings?: never): unknown;
}

type TransactionOf<Db extends DrizzleHandle> = Parameters<Db["transaction"]>[0] extends (tx: infer Tx) => unknown
  ? Tx
  : never;

/** A synchronous SQLite driver returns `T` itself, and all others a promise. */
type Result<Db, T> = Db extends { run(query: never): infer Response }
  ? Response extends PromiseLike<unknown>
    ? Promise<Awaited<T>>
    : T
  : Promise<Awaited<T>>;

/**
 * Raises the marks, and runs a function in the same transaction. It joins a transaction that you pass. Otherwise it
 * begins one, and commits unless the function throws. Only queries on the function's argument are fenced.
 *
 * With a synchronous driver such as better-sqlite3, this is synchronous, and the function must be too.
 */
export function fenced<Db extends DrizzleHandle, T>(
  db: Db,
  fences: AnyFences,
  ...block: Block<BlockOptions<Parameters<Db["transaction"]>[1]>, TransactionOf<Db>, T>
): Result<Db, T> {
  const handle = db as DrizzleHandle as Handle;
  const parse = () => parseBlock(fences, block as Block<BlockOptions<unknown>, Handle, T>, "transaction");
  if (handle?.resultKind === "sync") {
    const { marks, settings, work } = parse();
    return fencedSync(handle, marks, settings, work) as Result<Db, T>;
  }
  return (async () => {
    const { marks, settings, work } = parse();
    dialectOf(handle);
    if (!handle.rollback) return begin(handle, marks, settings, work);
    const watched = (run: () => Promise<T>) => watchGuest(handle, run);
    return join(handle, (transaction) => joinBlock(transaction, marks, () => work(handle), watched));
  })() as Result<Db, T>;
}

/** Raises the marks for the rest of a transaction, which must not be a nested one. */
export function raiseMark<Tx extends DrizzleHandle>(
  tx: Tx,
  fences: AnyFences,
  options?: MarkOptions,
): Result<Tx, void> {
  const handle = tx as DrizzleHandle as Handle;
  if (handle?.resultKind === "sync") return raiseMarkSync(handle, parseMarks(fences, options)) as Result<Tx, void>;
  return (async () => {
    const marks = parseMarks(fences, options);
    await join(handle, (transaction) => raiseOnly(transaction, marks));
  })() as Result<Tx, void>;
}

async function begin<T>(db: Handle, marks: Marks, settings: unknown, work: (tx: Handle) => T): Promise<Awaited<T>> {
  const single = connectionOf(db);
  if (!single) return own(db, marks, settings, work);
  // Drizzle would begin a second transaction on the same connection, and its commit would end the first.
  return exclusively(single, single.driver, async (): Promise<Awaited<T>> => {
    if (!["idle", "manual"].includes(await single.state())) throw inUse();
    return own(db, marks, settings, work);
  });
}

async function own<T>(db: Handle, marks: Marks, settings: unknown, work: (tx: Handle) => T): Promise<Awaited<T>> {
  let block: Promise<Awaited<T>> | undefined;
  let ended = false;
  const run = async (tx: Handle): Promise<Awaited<T>> => {
    closeWhen(scopeOf(tx), () => ended);
    // On a single connection, the database has the same session.
    const shared = !db.session || tx.session === db.session;
    try {
      const result = await runBlock(transactionOf(tx), "owner", marks, (state, isOutermost) =>
        // Inner blocks use this watcher, so it must last until they have ended.
        watch(tx, () => (isOutermost ? withCalls(state, () => work(tx)) : work(tx)), shared),
      );
      if (dialectOf(tx) === "postgres") await checkCommit(tx);
      return result;
    } finally {
      if (tx.session && !shared) close(tx.session);
    }
  };
  try {
    return await db.transaction((tx) => pendingIf(() => ended, (block = run(tx))), settings);
  } catch (error) {
    // Postgres.js rejects as soon as the connection closes, while the block may still run.
    ended = true;
    // If Drizzle's rollback fails, its error replaces that of the block.
    await block;
    throw error;
  } finally {
    ended = true;
  }
}

/** Refuses all but Drizzle's commit or rollback. The query of a task that outlives the block would commit by itself. */
function close(session: Session): void {
  const prepare = session.prepareQuery?.bind(session);
  session.prepareQuery = (query, ...rest) => {
    if (!controlsTransaction(query.sql)) throw afterBlock();
    return prepare?.(query, ...rest);
  };
}

/** After an error, PostgreSQL responds to the commit with a rollback, which Drizzle does not report. */
async function checkCommit(tx: Handle): Promise<void> {
  const state = await connectionOf(tx)?.state();
  if (state === "idle") throw endedInBlock();
  if (state === "failed") throw notCommitted();
  if (state) return;
  await transactionOf(tx)
    .run(command("SELECT 1"))
    .then(undefined, (cause) => Promise.reject(notCommitted(cause)));
}

/** The running blocks of each session that have joined its transaction. */
const guests = sharedByCopies("drizzle.guests", new WeakMap<object, Set<Promise<unknown>>>());

/** Like `watch`, for a block that joins. Overlapping blocks share the first one's watcher, so it leaves them a new one. */
function watchGuest<T>(tx: Handle, block: () => Promise<T>): Promise<T> {
  const running = guests.getOrInsert(tx.session ?? tx, new Set());
  const counted = (): Promise<T> => {
    const call = block().finally(() => running.delete(call));
    running.add(call);
    return call;
  };
  const watchOthers = (): void => {
    // The blocks themselves report a failure of their transaction.
    if (running.size > 0) watch(tx, () => Promise.allSettled(running), true, watchOthers).catch(() => {});
  };
  return watch(tx, counted, true, watchOthers);
}

/**
 * Runs `block` without the cache. With pg and mysql2, its queries go through a watcher. `onRemoved` is called as soon
 * as the session has lost that watcher.
 */
async function watch<T>(
  tx: Handle,
  block: (tx: Handle) => T,
  shared: boolean,
  onRemoved?: () => void,
): Promise<Awaited<T>> {
  const [connection, session] = [connectionOf(tx), tx.session];
  const work = () => withoutCache(session, () => block(tx));
  // An enclosing block has a watcher already.
  if (!session || !connection || session.client !== connection.driver) return await work();
  const withWatcher = async (watcher: object): Promise<Awaited<T>> => {
    session.client = watcher;
    try {
      return await work();
    } finally {
      session.client = connection.driver;
      onRemoved?.();
    }
  };
  return watching(connection, withWatcher, shared);
}

/** Runs `use` in the application's transaction, whose commit waits for it if the driver is known. */
async function join<T>(tx: Handle, use: (transaction: Transaction) => Promise<T>): Promise<T> {
  const transaction = transactionOf(tx);
  const scope = scopeOf(tx);
  if (tx.rollback && tx.session && hasKnownDriver(tx)) gateSession(tx.session, transaction.identity);
  if (scope && !isKnown(scope)) gateScope(scope, transaction.identity);
  return tracked(transaction, () => requireOpen(tx).then(() => use(transaction)));
}

function hasKnownDriver(tx: Handle): boolean {
  return Boolean(tx.session?.prepareQuery && (connectionOf(tx) || scopeOf(tx) || tx.session.tx?.rollback));
}

/** A handle outlives its transaction, and its statements then commit by themselves. */
async function requireOpen(tx: Handle): Promise<void> {
  if (!tx.rollback || (await connectionOf(tx)?.state()) === "idle") throw noTransaction();
}

function transactionOf(tx: Handle): Transaction {
  const [dialect, savepoints, connection] = [dialectOf(tx), savepointsOf(tx), connectionOf(tx)];
  if (tx.rollback && !hasKnownDriver(tx)) {
    warnMissing("a session of Drizzle with a known driver", "refuse queries after the transaction has ended");
  }
  const transaction: Transaction = {
    dialect,
    identity: connection?.identity ?? outermost(scopeOf(tx)) ?? tx.session ?? tx,
    emitter: connection?.emitter,
    nested: savepoints.length > 0,
    asksForWrites: scopeOf(tx) !== undefined,
    async run(statement) {
      const response = await send(tx, scopeOf(tx) ? inOneStep(statement) : statement);
      closeAtReconnect(scopeOf(tx), response);
      if (dialect === "mysql") return mysqlResult(statement, response);
      return Array.isArray(response) ? (response as unknown[]) : (response as { rows?: unknown } | undefined)?.rows;
    },
    abort(refusal) {
      if (connection) return connection.abort(refusal);
      if (tx.session?.tx?.rollback) return abortLibsql(tx.session, refusal.reason);
      return abortInSql(transaction, savepoints, refusal.undoesWrites);
    },
  };
  return transaction;
}

/** libSQL refuses all statements after its rollback. That would mask the reason when Drizzle leaves a savepoint. */
async function abortLibsql(session: Session, reason: Error): Promise<void> {
  session.run = () => Promise.reject(reason);
  await session.tx?.rollback?.();
}

/** Returns the single connection of pg or mysql2 that a handle uses. A pool and other drivers have none. */
function connectionOf(handle: Handle): Connection | undefined {
  const client = handle.session?.client;
  if (typeof client !== "object" || "totalCount" in client || "getConnection" in client) return undefined;
  if ("escapeLiteral" in client) return pgConnection(client as object as PgClient, savepointsOf(handle));
  if ("beginTransaction" in client && "unprepare" in client) {
    return mysqlConnection(client as object as MysqlConnection, savepointsOf(handle));
  }
  return undefined;
}
