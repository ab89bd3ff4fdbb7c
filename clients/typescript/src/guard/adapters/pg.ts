// Fenced transactions of pg.

import type { ClientBase, Pool, PoolClient } from "pg";

import { InvalidArgumentError } from "../../errors.js";
import { parseBlock, parseMarks, type AnyFences, type Block, type MarkOptions } from "../transactions/arguments.js";
import { exclusively, pgConnection, type PgClient } from "../transactions/connection.js";
import { begin, beginOrJoin, raiseOn } from "../transactions/driver-block.js";
import { endedInBlock, notCommitted, noTransaction } from "../transactions/transaction.js";

/**
 * Raises the marks, and runs a function in the same transaction. It joins the open transaction of a client. Otherwise
 * it begins one, and commits unless the function throws. Only statements on the function's argument are fenced.
 */
export async function fenced<Database extends Pool | ClientBase, T>(
  database: Database,
  fences: AnyFences,
  ...block: Block<MarkOptions, Database extends Pool ? PoolClient : Database, T>
): Promise<Awaited<T>> {
  const { marks, work } = parseBlock(fences, block);
  const on = (client: ClientBase) => ({ connection: pgConnection(client), marks, work, commit: () => commit(client) });
  if (!isPool(database)) return beginOrJoin(database, on(database));

  const client = await database.connect();
  let broken = false;
  const discard = () => (broken = true);
  try {
    const owned = { ...on(client), discard };
    return await exclusively(owned.connection, client, () => begin(owned));
  } finally {
    client.release(broken);
  }
}

/** Raises the marks for the rest of the client's open transaction. */
export async function raiseMark(client: ClientBase, fences: AnyFences, options?: MarkOptions): Promise<void> {
  const marks = parseMarks(fences, options);
  if (isPool(client)) throw noTransaction();
  await raiseOn(client, pgConnection(client), marks);
}

async function commit(client: PgClient): Promise<void> {
  if (client.getTransactionStatus?.() === "I") throw endedInBlock();
  if ((await client.query("COMMIT")).command === "ROLLBACK") throw notCommitted();
}

function isPool(database: Pool | ClientBase): database is Pool {
  if (typeof database?.query !== "function" || typeof database.connect !== "function") {
    throw new InvalidArgumentError("database", "must be a pool or a client of pg");
  }
  return "totalCount" in database;
}
