// Fenced transactions of mysql2's promise API.

import type { Connection, Pool, PoolConnection } from "mysql2/promise";

import { InvalidArgumentError } from "../../errors.js";
import { parseBlock, parseMarks, type AnyFences, type Block, type MarkOptions } from "../transactions/arguments.js";
import { exclusively, mysqlConnection } from "../transactions/connection.js";
import { begin, beginOrJoin, raiseOn } from "../transactions/driver-block.js";
import { noTransaction } from "../transactions/transaction.js";

/**
 * Raises the marks, and runs a function in the same transaction. It joins the open transaction of a connection. Otherwise
 * it begins one, and commits unless the function throws. Only statements on the function's argument are fenced.
 */
export async function fenced<Database extends Pool | Connection, T>(
  database: Database,
  fences: AnyFences,
  ...block: Block<MarkOptions, Database extends Pool ? PoolConnection : Database, T>
): Promise<Awaited<T>> {
  const { marks, work } = parseBlock(fences, block);
  const on = (client: Connection) => ({
    connection: mysqlConnection(client),
    marks,
    work,
    commit: () => client.commit(),
  });
  if (!isPool(database)) return beginOrJoin(database, on(database));

  const client = await database.getConnection();
  try {
    const owned = { ...on(client), discard: () => client.destroy() };
    return await exclusively(owned.connection, client, () => begin(owned));
  } finally {
    client.release();
  }
}

/** Raises the marks for the rest of the connection's open transaction. */
export async function raiseMark(connection: Connection, fences: AnyFences, options?: MarkOptions): Promise<void> {
  const marks = parseMarks(fences, options);
  if (isPool(connection)) throw noTransaction();
  await raiseOn(connection, mysqlConnection(connection), marks);
}

function isPool(database: Pool | Connection): database is Pool {
  if (typeof database?.execute !== "function" || typeof database.query !== "function" || "promise" in database) {
    throw new InvalidArgumentError("database", "must be a pool or a connection of mysql2/promise; see its promise()");
  }
  return "getConnection" in database;
}
