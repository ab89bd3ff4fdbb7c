// One connection of pg or mysql2. These drivers have no object for a transaction, so the guard asks the connection
// whether one is open, and watches what a block sends.

import { sharedByCopies } from "../../copies.js";
import { TransactionError } from "../errors.js";
import { surviveDisconnect } from "./disconnect.js";
import { warnMissing } from "./missing.js";
import { drained, enqueue } from "./mysql-queue.js";
import { controlsTransaction, firstValue, inlined, mysqlIsIdle, mysqlResult, numbered, textOf } from "./statement.js";
import { abortInSql, abortStatements, afterBlock, endedInBlock, fail, type Transaction } from "./transaction.js";

export interface PgClient {
  query(text: string, values?: unknown[]): Promise<{ command: string; rows: unknown[] }>;
  /** Older releases do not have it. */
  getTransactionStatus?(): string | null;
  readyForQuery?: boolean;
}

export interface MysqlConnection {
  query(text: string): Promise<unknown>;
  /** The connection that this promise wrapper belongs to. */
  connection?: object;
}

export interface Connection extends Transaction {
  /** The driver's object, without a watcher. */
  driver: object;
  /** `implicit`: autocommit is off, and a statement has begun a transaction. `manual`: the next one would. */
  state(): Promise<"idle" | "open" | "failed" | "implicit" | "manual">;
  /** False in the transaction that `abort` leaves behind. */
  isWritable(): Promise<boolean>;
}

const MYSQL_AUTOCOMMIT = 2;
const MYSQL_READ_ONLY = 0x2000;
const PG_STATES = { I: "idle", T: "open", E: "failed" } as const;
const PG_ERRORS = { "25P01": "idle", "25P02": "failed" } as const;
const WATCHED_METHODS = [
  "query",
  "execute",
  "beginTransaction",
  "commit",
  "rollback",
  "release",
  "reset",
  "changeUser",
];

/** The driver's object behind each watcher whose block is open. */
const watched = sharedByCopies("connection.watched", new WeakMap<object, object>());
const busy = sharedByCopies("connection.busy", new WeakSet<object>());

export function pgConnection(handle: PgClient, savepoints: string[] = []): Connection {
  const client = (watched.get(handle) ?? handle) as PgClient;
  if (!client.getTransactionStatus) warnMissing("getTransactionStatus of pg", "see each end of a transaction");
  const connection: Connection = {
    dialect: "postgres",
    driver: client,
    identity: client,
    emitter: client,
    nested: savepoints.length > 0,
    run: async ({ text, values }) => (await client.query(numbered(text), values)).rows,
    asksForWrites: true,
    abort: (refusal) => abortInSql(connection, savepoints, refusal.undoesWrites),
    isWritable: () =>
      client.query("SHOW transaction_read_only").then(
        ({ rows }) => firstValue(rows) === "off",
        () => false,
      ),
    async state() {
      // pg reports an error before it knows the status that follows it.
      const status = client.readyForQuery ? client.getTransactionStatus?.() : undefined;
      if (status) return PG_STATES[status as keyof typeof PG_STATES];
      try {
        await client.query("SAVEPOINT fencepost; RELEASE SAVEPOINT fencepost");
        return "open";
      } catch (error) {
        const { code = "" } = error as { code?: string };
        if (code in PG_ERRORS) return PG_ERRORS[code as keyof typeof PG_ERRORS];
        throw error;
      }
    },
  };
  surviveDisconnect(connection.identity);
  return connection;
}

export function mysqlConnection(handle: MysqlConnection, savepoints: string[] = []): Connection {
  const client = (watched.get(handle) ?? handle) as MysqlConnection;
  const status = async () => (await client.query("DO 0")) as [{ serverStatus: number }];
  const connection: Connection = {
    dialect: "mysql",
    driver: client,
    identity: client.connection ?? client,
    emitter: client.connection ?? client,
    nested: savepoints.length > 0,
    // `execute` would keep a prepared statement for each number of marks.
    run: async (statement) => mysqlResult(statement, await client.query(inlined(statement, mysqlLiteral))),
    // These are queued together, because a statement of another task would commit between them.
    abort: () => Promise.all(abortStatements("mysql", savepoints).map((text) => client.query(text))),
    isWritable: async () => !((await status())[0].serverStatus & MYSQL_READ_ONLY),
    async state() {
      const response = await status();
      if (response[0].serverStatus & MYSQL_AUTOCOMMIT) return mysqlIsIdle(response) ? "idle" : "open";
      return mysqlIsIdle(response) ? "manual" : "implicit";
    },
  };
  surviveDisconnect(connection.identity);
  return connection;
}

/** Bytes are names, and text is a number. Neither literal needs escaping, so no setting of the session changes it. */
function mysqlLiteral(value: string | Buffer): string {
  return typeof value === "string" ? String(BigInt(value)) : `X'${value.toString("hex")}'`;
}

/** Runs `use`, unless another task is using the connection: the first to commit would end the transaction of both. */
export async function exclusively<T>(connection: Connection, handle: object, use: () => Promise<T>): Promise<T> {
  if (watched.has(handle)) return use();
  if (busy.has(connection.identity)) throw inUse();
  busy.add(connection.identity);
  try {
    return await use();
  } finally {
    busy.delete(connection.identity);
  }
}

export const inUse = () =>
  new TransactionError(
    "this connection is in a transaction already; pass the tx of that block, or use a pool for concurrent transactions",
  );

/**
 * Runs `work` with a watcher: a view of the connection that fails the transaction if the block ends it, because later
 * writes would not be fenced. After the block, the watcher refuses statements.
 *
 * A `shared` watcher also gets the statements of the transaction's owner. It passes them on after the block, and lets
 * the owner roll back and release the connection at any time.
 */
export async function watching<T>(connection: Connection, work: (watcher: never) => T, shared = false) {
  type Method = (...args: unknown[]) => unknown;
  const driver = connection.driver as PgClient & Record<string, Method>;
  let ended: Error | undefined;
  let aborted: Promise<void> | undefined;

  const send = (method: string, args: unknown[]) => {
    const forward = () => driver[method]?.(...args);
    const open = watched.has(watcher);
    if (shared && (!open || method === "release")) return forward();
    if (!open) throw afterBlock();
    const text = textOf(args[0]);
    if (shared && text === "rollback") {
      ended ??= endedInBlock();
      return Promise.all([aborted, drained(connection)]).then(forward);
    }
    const controls = !["query", "execute"].includes(method) || controlsTransaction(text);
    if (!ended && (controls || driver.getTransactionStatus?.() === "I")) {
      aborted = fail(connection, (ended = endedInBlock()));
    }
    if (ended) throw ended;
    return connection.dialect === "mysql" ? enqueue(connection, forward, () => driver.query("DO 0")) : forward();
  };

  const watcher: object = new Proxy(driver, {
    get: (target, key: string): unknown =>
      WATCHED_METHODS.includes(key) && key in target ? (...args: unknown[]) => send(key, args) : target[key],
  });
  watched.set(watcher, driver);
  try {
    const result = await work(watcher as never);
    if (ended) throw ended;
    return result;
  } finally {
    watched.delete(watcher);
    await drained(connection);
  }
}
