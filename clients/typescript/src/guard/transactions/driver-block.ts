// Both forms of the guard on a connection of pg or mysql2.

import { TransactionError } from "../errors.js";
import type { Marks } from "./arguments.js";
import { exclusively, watching, type Connection } from "./connection.js";
import { command } from "./statement.js";
import { callsEnded, noTransaction, raiseOnly, runBlock, tracked } from "./transaction.js";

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
export function beginOrJoin<T>(handle: object, block: DriverBlock<T>): Promise<Awaited<T>> {
  const { connection, marks, work } = block;
  return callOn(connection, handle, async (): Promise<Awaited<T>> => {
    const state = await connection.state();
    if (state === "idle" || state === "manual") return begin(block);
    if (state === "implicit" && handle === connection.driver) {
      throw new TransactionError(
        "autocommit is off and a transaction is open, which may never be committed; use raiseMark(), and commit yourself",
      );
    }
    return runWatched(connection, "guest", marks, work);
  });
}

export function raiseOn(handle: object, connection: Connection, marks: Marks): Promise<void> {
  return callOn(connection, handle, async () => {
    if ((await connection.state()) === "idle") throw noTransaction();
    await raiseOnly(connection, marks);
  });
}

/** Tracks the call before it asks for the connection's state, which can take a round trip. */
function callOn<T>(connection: Connection, handle: object, use: () => Promise<T>): Promise<T> {
  return tracked(connection, () => exclusively(connection, handle, use));
}

/**
 * The outermost block waits for the calls inside it even after an error, because these drivers would run their
 * statements after the rollback. `exclusively` ensures that all other calls are inside it.
 */
function runWatched<T>(
  connection: Connection,
  role: "owner" | "guest",
  marks: Marks,
  work: (tx: never) => T,
): Promise<Awaited<T>> {
  return runBlock(connection, role, marks, async (block, outermost): Promise<T> => {
    try {
      return await watching(connection, work);
    } finally {
      if (outermost) await callsEnded(block);
    }
  });
}
