// Both forms of the guard on a connection of pg or mysql2.

import { TransactionError } from "../errors.js";
import type { Marks } from "./arguments.js";
import { exclusively, watching, type Connection } from "./connection.js";
import { gateDriver } from "./driver-gate.js";
import { command } from "./statement.js";
import { callsEnded, noTransaction, raiseOnly, runBlock, tracked, withCalls, type BlockState } from "./transaction.js";

export interface DriverBlock<T> {
  connection: Connection;
  marks: Marks;
  work: (tx: never) => T;
  commit: () => Promise<unknown>;
  /** Called if the rollback fails, so that the transaction may still be open. */
  discard?: () => void;
}

/** Begins a transaction, runs the block, and commits. */
export async function begin<T>({ connection, marks, work, commit, discard }: DriverBlock<T>): Promise<Awaited<T>> {
  try {
    await connection.run(command("BEGIN"));
    const result = await runWatched(connection, "owner", marks, work);
    await commit();
    return result;
  } catch (error) {
    await connection.run(command("ROLLBACK")).then(undefined, () => discard?.());
    throw error;
  }
}

/** Runs the block on the application's connection, which it has passed as `handle`. */
export async function beginOrJoin<T>(handle: object, block: DriverBlock<T>): Promise<Awaited<T>> {
  const { connection, marks } = block;
  let running: Promise<T> | undefined;
  const work = (tx: never) => (running = (async (): Promise<T> => await block.work(tx))());
  try {
    return await callOn(connection, handle, async (): Promise<T> => {
      const state = await connection.state();
      if (state === "idle" || state === "manual") return begin({ ...block, work });
      if (state === "implicit" && handle === connection.driver) {
        throw new TransactionError(
          "autocommit is off and a transaction is open, which may never be committed; use raiseMark(), and commit yourself",
        );
      }
      return runWatched(connection, "guest", marks, work);
    });
  } finally {
    // The function of an interrupted block may still run. Only its caller waits for it, and not the transaction.
    await running?.catch(() => {});
  }
}

export function raiseOn(handle: object, connection: Connection, marks: Marks): Promise<void> {
  return callOn(connection, handle, async () => {
    if ((await connection.state()) === "idle") throw noTransaction();
    await raiseOnly(connection, marks);
  });
}

/** Tracks the call before it asks for the connection's state, which can take a round trip. */
function callOn<T>(connection: Connection, handle: object, use: () => Promise<T>): Promise<T> {
  gateDriver(connection);
  return tracked(connection, () => exclusively(connection, handle, use));
}

/**
 * The outermost block waits for the calls inside it; `exclusively` ensures that all other calls are inside it.
 *
 * After an error, it must still wait for their statements, which these drivers would run after the rollback. It must
 * not wait for their functions, which may in turn wait for the error. So it interrupts them, which closes their watchers.
 */
function runWatched<T>(
  connection: Connection,
  role: "owner" | "guest",
  marks: Marks,
  work: (tx: never) => T,
): Promise<Awaited<T>> {
  return runBlock(connection, role, marks, async (block, outermost): Promise<T> => {
    if (!outermost) return watching(connection, (tx) => interruptible(block, () => work(tx)));
    try {
      return await watching(connection, (tx) => withCalls(block, () => work(tx)));
    } catch (cause) {
      block.interruption = new TransactionError("the enclosing fenced block has failed before this one ended", {
        cause,
      });
      for (const interrupt of block.interrupts ?? []) interrupt(block.interruption);
      throw cause;
    } finally {
      await callsEnded(block);
    }
  });
}

/** Returns the result of `work`, but rejects as soon as the outermost block has failed. */
async function interruptible<T>(block: BlockState, work: () => T): Promise<Awaited<T>> {
  if (block.interruption) throw block.interruption;
  const { promise: interrupted, reject } = Promise.withResolvers<never>();
  const interrupts = (block.interrupts ??= new Set()).add(reject);
  try {
    return await Promise.race([work(), interrupted]);
  } finally {
    interrupts.delete(reject);
  }
}
