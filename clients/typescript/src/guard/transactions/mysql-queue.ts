// MySQL ends a transaction after a deadlock or a schema change, and each later statement commits by itself. A driver
// sends its next queued statement before the guard could react, so the statements of a block wait here instead.

import { sharedByCopies } from "../../copies.js";
import { hasRolledBack } from "./database-errors.js";
import { phaseOf } from "./gate.js";
import { mysqlIsIdle } from "./statement.js";
import { endedInBlock, fail, type Transaction } from "./transaction.js";

/** Resolves when the last queued statement of a transaction has ended. */
const queues = sharedByCopies("mysql-queue.queues", new WeakMap<object, Promise<unknown>>());

/**
 * Calls `send` after all earlier statements have ended. If its statement ends the transaction, that is aborted before the
 * next one is sent. Pass `probe` if `send` returns the driver's response, which has the server's status. It sends a
 * statement that does nothing, because an error has no status.
 */
export async function enqueue<T>(transaction: Transaction, send: () => T, probe?: () => Promise<unknown>) {
  // The queued statements may be waiting for those of the guard.
  if (phaseOf(transaction.identity) === "guard") return await send();
  const result = drained(transaction).then(async () => {
    try {
      const response = await send();
      if (probe && mysqlIsIdle(response)) await fail(transaction, endedInBlock());
      return response;
    } catch (error) {
      const ended = hasRolledBack(error) || mysqlIsIdle(await probe?.().catch(() => {}));
      if (ended) await fail(transaction, endedInBlock(error));
      throw error;
    }
  });
  queues.set(
    transaction.identity,
    result.catch(() => {}),
  );
  return await result;
}

/** Waits for the statements that are queued now. The commit or rollback must not overtake them. */
export function drained(transaction: Transaction): Promise<unknown> {
  return queues.get(transaction.identity) ?? Promise.resolve();
}
