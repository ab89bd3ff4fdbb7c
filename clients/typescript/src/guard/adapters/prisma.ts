// Fenced transactions of Prisma. Its client is generated, so the types here only describe its shape.

import { InvalidArgumentError } from "../../errors.js";
import { TransactionError } from "../errors.js";
import { parseBlock, parseMarks } from "../transactions/arguments.js";
import type { AnyFences, Block, BlockOptions, MarkOptions } from "../transactions/arguments.js";
import { joinBlock } from "../transactions/joined-block.js";
import { warnMissing } from "../transactions/missing.js";
import { drained, enqueue } from "../transactions/mysql-queue.js";
import { controlsTransaction, numbered, type Dialect } from "../transactions/statement.js";
import { abortInSql, endedInBlock, fail, notCommitted, noTransaction } from "../transactions/transaction.js";
import { raiseOnly, runBlock, type Transaction } from "../transactions/transaction.js";
import { gateCommit, type Engine } from "./prisma-commit.js";
import { isRebatched, leftTransaction, SCOPE, watchRequests, type Internals, type Request } from "./prisma-requests.js";

/** A `PrismaClient`, with or without extensions, or the client of an interactive transaction. */
export interface PrismaHandle {
  $queryRawUnsafe(text: string, ...values: unknown[]): PromiseLike<unknown>;
  $executeRawUnsafe(text: string, ...values: unknown[]): PromiseLike<number>;
}

type TransactionArguments<Client> = Client extends { $transaction(...args: infer Args): unknown } ? Args : [];
type TransactionOf<Client> = TransactionArguments<Client>[0] extends (tx: infer Tx) => unknown ? Tx : Client;

interface Operation {
  args: unknown;
  __internalParams?: Request;
  query: (args: unknown) => Promise<unknown>;
}

interface Client extends PrismaHandle, Internals {
  /** Only a client without extensions has it. */
  $on?: unknown;
  /** A transaction does not have it. */
  $extends?(extension: { query: { $allOperations(operation: Operation): Promise<unknown> } }): Client;
  $transaction<T>(work: (tx: Client) => Promise<T>, settings: unknown): Promise<T>;
  // These are private. Without the provider, the client is refused. Without the others, the guard warns and aborts in SQL,
  // and SQLite is refused: SQL alone cannot stop its commit and leave Prisma's connection usable.
  _activeProvider?: string;
  _engine?: Engine;
  /** Releases without nested transactions have this instead. */
  [ID]?: string;
}

const ID = Symbol.for("prisma.client.transaction.id");
const DIALECTS: Record<string, Dialect> = { postgresql: "postgres", mysql: "mysql", sqlite: "sqlite" };

/**
 * Raises the marks, and runs a function in the same transaction. It joins a transaction that you pass. Otherwise it
 * begins one, and commits unless the function throws. Only queries on the function's argument are fenced.
 */
export async function fenced<Prisma extends PrismaHandle, T>(
  prisma: Prisma,
  fences: AnyFences,
  ...block: Block<BlockOptions<TransactionArguments<Prisma>[1]>, TransactionOf<Prisma>, T>
): Promise<Awaited<T>> {
  const { marks, settings, work } = parseBlock(fences, block, "transaction");
  const client = prisma as PrismaHandle as Client;
  const dialect = dialectOf(client);
  if (!client.$extends) return joinBlock(joined(client), marks, () => work(client as never));

  // Prisma does not notice if the database ends its transaction, so an extension watches the block's queries.
  let transaction: Transaction | undefined;
  let firstError: unknown;
  const extended = !client.$on;
  async function $allOperations({ args, query, __internalParams: request }: Operation): Promise<unknown> {
    if (!request?.transaction) warnMissing("__internalParams of Prisma", "see the batch of an extension");
    // `query` would run in the transaction, but without the rest of the batch, such as the setting of a tenant.
    if (extended && request && isRebatched(request)) {
      if (transaction) await fail(transaction, leftTransaction());
      throw leftTransaction();
    }
    const controls = controlsTransaction(Array.isArray(args) ? args[0] : (args as { sql?: unknown } | undefined)?.sql);
    try {
      if (transaction && dialect === "mysql" && !controls) return await enqueue(transaction, () => query(args));
      const result = await query(args);
      if (transaction && controls) await fail(transaction, endedInBlock());
      return result;
    } catch (error) {
      firstError ??= error;
      throw error;
    }
  }

  return client.$extends({ query: { $allOperations } }).$transaction(async (tx): Promise<Awaited<T>> => {
    const owned = transactionOf(tx, extended);
    const result = await runBlock(owned, "owner", marks, async () => {
      transaction = owned;
      const returned = await work(tx as never);
      await drained(owned);
      return returned;
    });
    // Unless a savepoint has undone the error, PostgreSQL would respond to the commit with a silent rollback.
    if (firstError && dialect === "postgres") {
      await tx.$executeRawUnsafe("SELECT 1").then(undefined, () => Promise.reject(notCommitted(firstError)));
    }
    return result;
  }, settings);
}

/** Raises the marks for the rest of an interactive transaction, which must not be a nested one. */
export async function raiseMark(tx: PrismaHandle, fences: AnyFences, options?: MarkOptions): Promise<void> {
  const marks = parseMarks(fences, options);
  await raiseOnly(joined(tx as Client), marks);
}

/** Returns an open transaction, whose commit passes its gate from now on. */
function joined(tx: Client): Transaction {
  const transaction = transactionOf(tx);
  const id = idOf(tx);
  if (id && tx._engine?.transaction) gateCommit(tx._engine, id, transaction.identity, () => depthOf(tx) <= 1);
  return transaction;
}

const idOf = (tx: Client) => tx[SCOPE]?.txId ?? tx[ID];
const depthOf = (tx: Client) => tx[SCOPE]?.scopeState?.stack?.length ?? 1;

/** `watched` can be false if only the guard's extension sees the queries. */
function transactionOf(tx: Client, watched = true): Transaction {
  const dialect = dialectOf(tx);
  const scope = tx[SCOPE];
  if (tx.$extends || depthOf(tx) === 0) throw noTransaction();
  const id = idOf(tx);
  if (dialect === "sqlite" && !(id && tx._engine?.transaction)) {
    throw new TransactionError("the guard cannot roll back this SQLite transaction; pass the unwrapped tx of Prisma 7");
  }
  if (!id || !tx._engine?.transaction) warnMissing("Prisma's engine or transaction id", "fail a refused commit");
  if (!scope?.scopeState?.stack && !tx[ID]) warnMissing("Prisma's stack of scopes", "see a nested transaction");
  const transaction: Transaction = {
    dialect,
    identity: scope?.scopeState ?? tx,
    nested: depthOf(tx) > 1,
    async run({ text, values, returns }) {
      const sql = dialect === "postgres" ? numbered(text) : text;
      const before = watch?.sent;
      const result = await tx[returns === "rows" ? "$queryRawUnsafe" : "$executeRawUnsafe"](sql, ...values);
      // A result from a cache or another client would admit a token without locking its mark.
      if (watch && watch.sent === before) throw leftTransaction();
      return result;
    },
    // After the engine's rollback, Prisma refuses further queries and the commit. Each call ends one level.
    async abort() {
      const rollBack = async () => tx._engine!.transaction("rollback", {}, { id: id! });
      for (let level = depthOf(tx); level > 1; level--) await rollBack().catch(() => {});
      await rollBack().catch(() => abortInSql(transaction));
    },
  };
  const watch = watched ? watchRequests(tx, transaction) : undefined;
  return transaction;
}

function dialectOf(client: Client): Dialect {
  const dialect = DIALECTS[client?._activeProvider ?? ""];
  if (dialect) return dialect;
  throw new InvalidArgumentError(
    "prisma",
    "must be a client or a transaction of Prisma for PostgreSQL, MySQL or SQLite",
  );
}
