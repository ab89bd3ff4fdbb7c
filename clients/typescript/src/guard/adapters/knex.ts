// Fenced transactions of Knex.

import { promisify } from "node:util";

import type { Knex } from "knex";

import { sharedByCopies } from "../../copies.js";
import { InvalidArgumentError } from "../../errors.js";
import { parseBlock, parseMarks } from "../transactions/arguments.js";
import type { AnyFences, Block, BlockOptions, MarkOptions } from "../transactions/arguments.js";
import { inUse, pgConnection, type PgClient } from "../transactions/connection.js";
import { hasRolledBack } from "../transactions/database-errors.js";
import { surviveDisconnect } from "../transactions/disconnect.js";
import { inOrder } from "../transactions/gate.js";
import { joinBlock } from "../transactions/joined-block.js";
import { warnMissing } from "../transactions/missing.js";
import { drained, enqueue } from "../transactions/mysql-queue.js";
import { controlsTransaction, mysqlIsIdle, mysqlResult, type Dialect } from "../transactions/statement.js";
import { endedInBlock, fail, notCommitted, noTransaction, raiseOnly, runBlock } from "../transactions/transaction.js";
import { writesUndone, type Transaction } from "../transactions/transaction.js";

interface Route {
  isQueued: boolean;
}

const DIALECTS: Record<string, Dialect> = { postgresql: "postgres", mysql: "mysql", sqlite3: "sqlite" };
const routes = sharedByCopies("knex.routes", new WeakMap<Knex.Client, Route>());
const gated = sharedByCopies("knex.gated", new WeakSet<Knex.Transaction>());

/**
 * Raises the marks, and runs a function in the same transaction. It joins a transaction that you pass. Otherwise it
 * begins one, and commits unless the function throws. Only queries on the function's argument are fenced.
 */
export async function fenced<T>(
  knex: Knex,
  fences: AnyFences,
  ...block: Block<BlockOptions<Knex.TransactionConfig>, Knex.Transaction, T>
): Promise<Awaited<T>> {
  const { marks, settings, work } = parseBlock(fences, block, "transaction");
  const dialect = dialectOf(knex);
  if (knex.isTransaction) {
    const trx = knex as Knex.Transaction;
    return joinBlock(
      joined(trx),
      marks,
      () => work(trx),
      (run) => watching(trx, run),
    );
  }

  if (settings?.connection && (await isInTransaction(knex, settings.connection as object))) throw inUse();
  const trx = await knex.transaction(settings);
  try {
    // After a failed BEGIN, Knex returns a completed transaction. Only `executionPromise` has the error.
    if (trx.isCompleted()) await trx.executionPromise;
    const result = await runBlock(transactionOf(trx), "owner", marks, () => watching(trx, work));
    // `commit` hides its error, which only `executionPromise` has.
    const committed = (await trx.commit()) as { response?: { command?: string } } | undefined;
    if (!("executionPromise" in (trx as object))) warnMissing("executionPromise of Knex", "report a failed commit");
    await trx.executionPromise;
    if (dialect === "postgres" && !committed?.response?.command) {
      warnMissing("the response to Knex's commit", "report that PostgreSQL has rolled back");
    }
    if (committed?.response?.command === "ROLLBACK") throw notCommitted();
    return result;
  } catch (error) {
    if (!trx.isCompleted()) await trx.rollback();
    throw error;
  }
}

/** At Knex's BEGIN, MySQL would commit an open transaction, and PostgreSQL would continue it. SQLite refuses it. */
async function isInTransaction(knex: Knex, connection: object): Promise<boolean> {
  const dialect = dialectOf(knex);
  if (dialect === "postgres") return (await pgConnection(connection as PgClient).state()) !== "idle";
  if (dialect === "sqlite") return false;
  // The callback API is common to the drivers mysql and mysql2.
  const { query } = connection as { query: (text: string, done: (error: unknown, result: unknown) => void) => void };
  return !mysqlIsIdle([await promisify(query).call(connection, "DO 0")]);
}

/** Raises the marks for the rest of a transaction, which must not be a nested one. */
export async function raiseMark(trx: Knex.Transaction, fences: AnyFences, options?: MarkOptions): Promise<void> {
  const marks = parseMarks(fences, options);
  await raiseOnly(joined(trx), marks);
}

/** Returns an open transaction, whose statements and commit pass its gate from now on. */
function joined(trx: Knex.Transaction): Transaction {
  const transaction = transactionOf(trx);
  const outermost = transaction.identity as Knex.Transaction;
  for (const level of [trx, outermost]) routeOf(level, transaction);
  if (!gated.has(outermost)) gateCommit(outermost);
  return transaction;
}

/** Knex's `commit` never rejects, and a program that calls it seldom looks at `executionPromise`. */
function gateCommit(trx: Knex.Transaction): void {
  gated.add(trx);
  const commit = trx.commit.bind(trx) as (value: unknown) => PromiseLike<unknown>;
  const gatedCommit = (value: unknown) => {
    const committed = Promise.resolve(
      inOrder(trx, "commit", (refusal) => {
        if (refusal?.undoesWrites) throw writesUndone(refusal.reason);
        return commit(value);
      }),
    );
    // A program may ignore this promise, and take the error from that of the transaction.
    committed.catch(() => {});
    return committed;
  };
  Object.assign(trx, { commit: gatedCommit });
}

function transactionOf(trx: Knex.Transaction): Transaction {
  const dialect = dialectOf(trx);
  if (!trx.isTransaction || trx.isCompleted()) throw noTransaction();
  const levels = [trx];
  for (let outer = trx.parentTransaction; outer; outer = outer.parentTransaction) levels.push(outer);
  const outermost = levels.at(-1) ?? trx;
  // Without `parentTransaction`, only the source of its rollback shows that a transaction is nested.
  if (outermost.rollback.toString().includes("rollbackTo")) {
    warnMissing("parentTransaction of Knex", "refuse a mark in a nested transaction, or end the outer one");
  }
  const transaction: Transaction = {
    dialect,
    identity: outermost,
    nested: levels.length > 1,
    asksForWrites: true,
    async run(statement) {
      // The event has the driver's response, which the application's `postProcessResponse` may replace.
      let response: unknown;
      const keep = (_: unknown, query: { response?: unknown }) => (response = query.response);
      const processed: unknown = await trx.raw(statement.text, statement.values).on("query-response", keep);
      if (!response && dialect === "mysql") warnMissing("the response in Knex's events", "see a transaction end");
      response ??= processed;
      if (dialect === "mysql") return mysqlResult(statement, response);
      return dialect === "postgres" ? (response as { rows: unknown }).rows : response;
    },
    // This ends all levels at once. The outermost rejects with the reason, and Knex refuses further queries.
    async abort({ reason }) {
      if (outermost.isCompleted()) return;
      const rollback = outermost.rollback(reason);
      // A nested level rejects with the error of its own rollback, which would mask the reason.
      for (const level of levels.slice(0, -1)) (level.client as Knex.Client).query = () => Promise.reject(reason);
      await rollback;
    },
  };
  // The client of a transaction returns its one connection, which needs no release. A failure also fails each query.
  if (dialect !== "sqlite") {
    const acquired = (trx.client as Knex.Client).acquireConnection() as Promise<object>;
    acquired.then((connection) => surviveDisconnect((transaction.emitter = connection))).catch(() => {});
  }
  return transaction;
}

/** Runs `work`, and fails the transaction if it ends without Knex noticing, because later writes would not be fenced. */
async function watching<T>(trx: Knex.Transaction, work: (trx: Knex.Transaction) => T): Promise<Awaited<T>> {
  const transaction = transactionOf(trx);
  const mysql = transaction.dialect === "mysql";
  const onResponse = (_: unknown, query: { sql?: string; response?: unknown }) => {
    if (controlsTransaction(query.sql) || (mysql && mysqlIsIdle(query.response)))
      void fail(transaction, endedInBlock());
  };
  const onError = (error: unknown) => {
    if (mysql && hasRolledBack(error)) void fail(transaction, endedInBlock(error));
  };
  trx.on("query-response", onResponse).on("query-error", onError);
  if (mysql) routeOf(trx, transaction).isQueued = true;
  try {
    const result = await work(trx);
    await drained(transaction);
    if (trx.isCompleted()) await fail(transaction, endedInBlock());
    return result;
  } finally {
    trx.off("query-response", onResponse).off("query-error", onError);
  }
}

/**
 * Sends the statements of one level of a transaction through its gate, and then through MySQL's queue once that is
 * turned on. Each level has a client of its own, so this change ends with it.
 */
function routeOf(trx: Knex.Transaction, transaction: Transaction): Route {
  return routes.getOrInsertComputed(trx.client as Knex.Client, (client) => {
    const route = { isQueued: false };
    const query = client.query.bind(client) as (connection: unknown, query: unknown) => Promise<{ response?: unknown }>;
    const queue = async (connection: unknown, statement: unknown) => {
      let sent: { response?: unknown } | undefined;
      const probe = async () => (await query(connection, "DO 0")).response;
      await enqueue(transaction, async () => (sent = await query(connection, statement)).response, probe);
      return sent;
    };
    client.query = async (connection, statement) => {
      // Only Knex's own commit and rollback are strings. It would refuse them if they were delayed.
      if (typeof statement === "string") return query(connection, statement);
      return inOrder(transaction.identity, undefined, () => (route.isQueued ? queue : query)(connection, statement));
    };
    return route;
  });
}

function dialectOf(knex: Knex): Dialect {
  const dialect = DIALECTS[(knex?.client as Knex.Client | undefined)?.dialect ?? ""];
  if (dialect) return dialect;
  throw new InvalidArgumentError(
    "knex",
    "must be an instance or a transaction of Knex for PostgreSQL, MySQL or SQLite",
  );
}
