// Both forms of the guard on a connection of pg or mysql2.

import { TransactionError } from "../errors.js";
import type { Marks } from "./arguments.js";
import { exclusively, watching, type Connection } from "./connection.js";
import { command } from "./statement.js";
import { noTransaction, raiseOnly, runBlock } from "./transaction.js";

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
    const result = await runBlock(connection, "owner", marks, () => watching(connection, work));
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
  return exclusively(connection, handle, async (): Promise<Awaited<T>> => {
    const state = await connection.state();
    if (state === "idle" || state === "manual") return begin(block);
    if (state === "implicit" && handle === connection.driver) {
      throw new TransactionError(
        "autocommit is off and a transaction is open, which may never be committed; use raiseMark(), and commit yourself",
      );
    }
    return runBlock(connection, "guest", marks, () => watching(connection, work));
  });
}

export function raiseOn(handle: object, connection: Connection, marks: Marks): Promise<void> {
  return exclusively(connection, handle, async () => {
    if ((await connection.state()) === "idle") throw noTransaction();
    await raiseOnly(connection, marks);
  });
}
