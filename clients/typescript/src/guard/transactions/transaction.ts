// What the guard does in an open transaction of any stack: raise the marks, run a block, and stop after a refusal.

import { sharedByCopies } from "../../copies.js";
import { TransactionError } from "../errors.js";
import type { Marks } from "./arguments.js";
import { isDisconnected, isMissingSavepoint } from "./database-errors.js";
import { disconnectOf } from "./disconnect.js";
import { asGuard, forgetRefusal, inTurn, marksRaised, phaseOf, recordRefusal, refusalOf } from "./gate.js";
import type { Refusal } from "./gate.js";
import { raiseAll, writesQuery } from "./marks.js";
import { command, firstValue, type Dialect, type Statement } from "./statement.js";

/** An adapter's view of an open transaction. */
export interface Transaction {
  dialect: Dialect;
  /** The same object for all handles of the transaction, nested ones too. */
  identity: object;
  /** The connection of pg or mysql2 that `surviveDisconnect` has got. */
  emitter?: object | undefined;
  /** Whether the handle is known to be inside a savepoint. */
  nested: boolean;
  /** Whether the owner's commit may succeed after a refusal, if PostgreSQL says that nothing was written. */
  asksForWrites?: boolean;
  run(statement: Statement): PromiseLike<unknown>;
  /** Rolls back the whole transaction, and keeps later statements from committing. Its owner still ends it. */
  abort(refusal: Refusal): Promise<unknown>;
}

export interface BlockState {
  /** Whether the guard has begun the transaction. */
  isOwned?: boolean;
  /** Why the transaction must not commit. */
  failure?: Error;
  aborted?: Promise<unknown>;
  /** The marks of the calls that have joined the transaction. */
  raised: Marks[];
  /** The calls of `fenced` and `raiseMark` that have begun inside the block, and still run. */
  calls?: Set<Promise<unknown>>;
  /** With pg and mysql2: the error of the inner blocks, once the outermost block has failed. */
  interruption?: Error;
  /** With pg and mysql2: ends each inner block whose function still runs. */
  interrupts?: Set<(reason: Error) => void>;
}

/** An entry ends with the blocks that use it, because connections are reused. */
const blocks = sharedByCopies("transaction.blocks", new WeakMap<object, BlockState>());

export const noTransaction = () =>
  new TransactionError("there is no open transaction; pass the handle of one, or let fenced() begin it");

export const endedInBlock = (cause?: unknown) =>
  new TransactionError(
    "the transaction has ended inside the fenced block; leave commit and rollback to fenced(), and do not swallow a deadlock",
    cause === undefined ? {} : { cause },
  );

export const afterBlock = () => new TransactionError("the fenced block has ended; await each statement inside it");

export const notCommitted = (cause?: unknown) =>
  new TransactionError(
    "the transaction was rolled back, because a statement in it has failed; let that error leave the block",
    cause === undefined ? {} : { cause },
  );

export const writesUndone = (cause: Error) =>
  new TransactionError(
    "nothing was committed, because the guard has rolled the transaction back; after its error, roll back instead",
    { cause },
  );

/**
 * Returns the result of `call`, and lets an enclosing block and the gate wait for it. The application may not await the call, and
 * its refusal or its writes would then come after the end of the transaction.
 */
export function tracked<T>(transaction: Transaction, call: () => Promise<T>): Promise<T> {
  // Another block may begin while the call waits for its turn.
  return trackedByBlock(transaction, () => inTurn(transaction.identity, () => trackedByBlock(transaction, call)));
}

async function trackedByBlock<T>(transaction: Transaction, call: () => Promise<T>): Promise<T> {
  const block = blocks.get(transaction.identity);
  if (!block) return call();
  const running = call();
  const calls = (block.calls ??= new Set()).add(running);
  return running.finally(() => calls.delete(running));
}

/** Waits for the tracked calls, which may begin further ones. An inner block must not wait, because it is one of them. */
export async function callsEnded(block: BlockState): Promise<void> {
  while (block.calls?.size) await Promise.allSettled(block.calls);
}

/** Runs `work`, and waits for the tracked calls if it succeeds. A watcher around this also sees their statements. */
export async function withCalls<T>(block: BlockState, work: () => T): Promise<Awaited<T>> {
  const result = await work();
  await callsEnded(block);
  return result;
}

/** Raises the marks for the rest of the transaction. */
export async function raiseOnly(transaction: Transaction, marks: Marks): Promise<void> {
  refuseNested(transaction.nested);
  await tracked(transaction, () => raiseOrAbort(transaction, marks));
}

export function refuseNested(nested: boolean): void {
  if (!nested) return;
  throw new TransactionError(
    "a rollback of this nested transaction would undo the mark; use fenced(), or raise the mark in the outermost transaction",
  );
}

/**
 * Raises the marks and runs `work`. It rejects if the transaction must not commit, even if `work` has swallowed the
 * reason. An `owner` has begun the transaction, and rolls it back after any error.
 */
export async function runBlock<T>(
  transaction: Transaction,
  role: "owner" | "guest",
  marks: Marks,
  work: (block: BlockState, outermost: boolean) => T,
): Promise<Awaited<T>> {
  const outer = blocks.get(transaction.identity);
  const block = outer ?? { raised: [], isOwned: role === "owner" };
  blocks.set(transaction.identity, block);
  if (role === "owner") forgetRefusal(transaction.identity);
  try {
    await (role === "owner" ? raise : raiseOrAbort)(transaction, marks);
    marksRaised(transaction.identity);
    const result = await work(block, !outer);
    // A guest does not wait: the other calls may be those of another task, which waits for this block.
    if (role === "owner" && !outer) await callsEnded(block);
    const failure = block.failure ?? disconnectOf(transaction.emitter);
    if (failure) throw failure;
    return result;
  } catch (error) {
    if (isDisconnected(error)) throw disconnectOf(transaction.emitter) ?? error;
    // The abort has removed the savepoints, so a rollback to one fails.
    throw block.failure && isMissingSavepoint(error) ? block.failure : error;
  } finally {
    await block.aborted;
    if (!outer) forget(transaction, block, role);
  }
}

/** A guest leaves the entry to the blocks that overlap it, so that they still learn of a failure. */
function forget(transaction: Transaction, block: BlockState, role: "owner" | "guest"): void {
  const remove = () => blocks.delete(transaction.identity);
  if (role === "guest" && block.calls?.size && !block.interruption) void callsEnded(block).then(remove);
  else remove();
}

/** Aborts the transaction once, and makes its open blocks reject. It never rejects, so that `reason` is not masked. */
export async function fail(transaction: Transaction, reason: Error, undoesWrites = true): Promise<void> {
  const { identity } = transaction;
  const block = blocks.get(identity) ?? { raised: [] };
  // After the owner's rollback, the connection may belong to another transaction.
  if (block.failure || phaseOf(identity) === "outlived") return;
  block.failure = reason;
  const refusal = { reason, undoesWrites };
  if (!block.isOwned) recordRefusal(identity, refusal);
  block.aborted = asGuard(identity, () => transaction.abort(refusal)).catch(() => {});
  await block.aborted;
}

/**
 * Aborts with SQL alone. The rollback frees the marks. Another transaction takes the place of the old one, and commits
 * nothing when the owner ends it. It gets the owner's `savepoints` again, whose absence would mask the refusal.
 */
export async function abortInSql(
  transaction: Transaction,
  savepoints: string[] = [],
  undoesWrites = true,
): Promise<void> {
  for (const text of abortStatements(transaction.dialect, savepoints, undoesWrites))
    await transaction.run(command(text));
}

/**
 * SQLite has no transaction that refuses writes, but it refuses the commit of a broken foreign key. PostgreSQL runs the
 * query of a held cursor at the commit, which then fails. If no writes are lost, a statement fails on purpose instead,
 * which turns the commit into a rollback without an error.
 */
export function abortStatements(dialect: Dialect, savepoints: string[], undoesWrites = true): string[] {
  const restore = savepoints.map((name) => `SAVEPOINT ${name}`);
  if (dialect === "sqlite") {
    const table =
      "fencepost_refusal (id PRIMARY KEY, parent REFERENCES fencepost_refusal DEFERRABLE INITIALLY DEFERRED)";
    return [
      "ROLLBACK",
      "BEGIN",
      `CREATE TEMP TABLE ${table}`,
      "INSERT INTO fencepost_refusal VALUES (1, 2)",
      ...restore,
    ];
  }
  if (dialect === "mysql") return ["ROLLBACK", "START TRANSACTION READ ONLY", ...restore];
  const failing = "DO 'BEGIN RAISE EXCEPTION ''fencepost: this transaction must not commit''; END'";
  // `random` keeps the planner from evaluating the cast at once.
  const cursor = `DECLARE fencepost_refused CURSOR WITH HOLD FOR SELECT
    CAST('fencepost: a refusal has undone the writes of this transaction' || left(CAST(random() AS TEXT), 0) AS BIGINT)`;
  const rest = undoesWrites ? [cursor, ...restore] : [...restore, failing];
  return ["ROLLBACK AND CHAIN", "SET TRANSACTION READ ONLY", ...rest];
}

export async function raiseOrAbort(transaction: Transaction, marks: Marks): Promise<void> {
  const block = blocks.get(transaction.identity);
  if (block?.failure) throw block.failure;
  // The question costs planning time in each transaction.
  const asks = transaction.asksForWrites && transaction.dialect === "postgres" && !block?.isOwned;
  let wrote: boolean | undefined;
  try {
    await raise(transaction, marks, asks ? (reported) => (wrote = reported) : undefined);
    blocks.get(transaction.identity)?.raised.push(marks);
  } catch (error) {
    if (asks) wrote ??= refusalOf(transaction.identity)?.undoesWrites ?? (await mayHaveWritten(transaction, marks));
    await fail(transaction, error as Error, wrote);
    throw error;
  }
}

/** Asks PostgreSQL, which answers only if no statement has failed. */
function mayHaveWritten(transaction: Transaction, { table }: Marks): PromiseLike<boolean> {
  return transaction.run(writesQuery(table)).then(
    (rows) => firstValue(rows) !== "false",
    () => true,
  );
}

async function raise(transaction: Transaction, marks: Marks, onWrites?: (wrote?: boolean) => void): Promise<void> {
  const steps = raiseAll(transaction.dialect, marks, onWrites);
  const run = async (statement: Statement) => await transaction.run(statement);
  for (let step = steps.next(); !step.done;) {
    step = await run(step.value).then(
      (result) => steps.next(result),
      (error) => steps.throw(error),
    );
  }
}
