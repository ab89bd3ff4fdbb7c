// A block that joins the transaction of an ORM. As in a nested transaction, an error undoes only the block's writes.
// Without a savepoint, a caught error would commit half of the block, or make PostgreSQL drop all writes at the commit.
// So if the block has no usable savepoint, its error fails the whole transaction.

import { AsyncLocalStorage } from "node:async_hooks";

import { sharedByCopies } from "../../copies.js";
import { TransactionError } from "../errors.js";
import type { Marks } from "./arguments.js";
import { hasFailed, isUnpreparable } from "./database-errors.js";
import { warnMissing } from "./missing.js";
import { command } from "./statement.js";
import { fail, notCommitted, raiseOrAbort, runBlock, tracked } from "./transaction.js";
import type { BlockState, Transaction } from "./transaction.js";

interface Savepoint {
  name: string;
  /** False if another task's block overlaps this one. A rollback would also undo its writes and marks. */
  usable: boolean;
}

const enclosing = sharedByCopies("joined-block.enclosing", new AsyncLocalStorage<Savepoint[]>());
const savepoints = sharedByCopies("joined-block.savepoints", new WeakMap<object, Set<Savepoint>>());
const names = sharedByCopies("joined-block.names", { count: 0 });

/** Raises the marks, and runs `work` in a savepoint. `watch` surrounds the savepoint with the adapter's checks. */
export async function joinBlock<T>(
  transaction: Transaction,
  marks: Marks,
  work: () => T,
  watch = (run: () => Promise<T>) => run(),
): Promise<Awaited<T>> {
  const open = savepoints.get(transaction.identity) ?? new Set();
  const savepoint = { name: `fencepost_${++names.count}`, usable: true };
  const own = [...(enclosing.getStore() ?? []).filter((outer) => open.has(outer)), savepoint];
  const others = () => [...open].filter((other) => !own.includes(other));
  for (const other of others()) other.usable = savepoint.usable = false;
  savepoints.set(transaction.identity, open.add(savepoint));
  try {
    const run = () => enclosing.run(own, async (): Promise<T> => await work());
    return await tracked(transaction, () =>
      runBlock(transaction, "guest", marks, (block) => watch(() => undoOnError(transaction, block, savepoint, run))),
    );
  } finally {
    open.delete(savepoint);
    // The savepoints of inner blocks that still run have ended with this one.
    for (const other of others()) other.usable = false;
  }
}

async function undoOnError<T>(
  transaction: Transaction,
  block: BlockState,
  savepoint: Savepoint,
  work: () => Promise<T>,
) {
  // Without a savepoint, any statement shows whether the transaction has failed.
  const send = async (verb: string) =>
    void (await transaction.run(command(savepoint.usable ? `${verb} ${savepoint.name}` : "SELECT 1")));
  await send("SAVEPOINT").catch((error) => {
    if (!isUnpreparable(error)) throw error;
    warnMissing("the setting useTextProtocol of Prisma's adapter", "undo a failed block without its whole transaction");
    savepoint.usable = false;
  });
  const earlier = block.raised.length;
  try {
    const result = await work();
    if (!block.failure) await send("RELEASE SAVEPOINT").catch(explainFailure);
    return result;
  } catch (error) {
    const isUndone = savepoint.usable;
    // Knex would take a rollback with `undefined` for a success.
    const reason = error instanceof Error ? error : notCommitted(error);
    try {
      await send("ROLLBACK TO SAVEPOINT");
    } catch (cause) {
      // Otherwise the transaction has ended, and its connection may belong to another one.
      if (hasFailed(cause)) await fail(transaction, reason);
      throw error;
    }
    if (!isUndone) {
      await fail(transaction, reason);
      throw error;
    }
    // Marks that were raised inside the block protect the rest of the transaction.
    for (const marks of block.raised.splice(earlier)) await raiseOrAbort(transaction, marks);
    throw error;
  }
}

function explainFailure(cause: unknown): never {
  const message = "the block was rolled back, because a statement in it has failed; let that error leave the block";
  throw hasFailed(cause) ? new TransactionError(message, { cause }) : cause;
}
