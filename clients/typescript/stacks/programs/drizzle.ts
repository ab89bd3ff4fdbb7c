import { createRequire } from "node:module";

import { eq } from "drizzle-orm";
import { drizzle as onLibsql } from "drizzle-orm/libsql";
import * as mysql from "drizzle-orm/mysql-core";
import { drizzle as onMysql2 } from "drizzle-orm/mysql2";
import { drizzle as onPg } from "drizzle-orm/node-postgres";
import * as pg from "drizzle-orm/pg-core";
import { drizzle } from "drizzle-orm/postgres-js";
import * as sqlite from "drizzle-orm/sqlite-core";
import { fenced, raiseMark } from "fencepost/guard/drizzle";

import { BUSY_TIMEOUT_MS, interpret, locate, type Stack } from "./interpreter.js";

/** Drizzle has other types for each dialect. These queries are the same in all, so PostgreSQL's serve for them. */
type Database = pg.PgDatabase<pg.PgQueryResultHKT>;

const number = { mode: "number" } as const;
export const pgTables = {
  accounts: pg.pgTable("accounts", { id: pg.bigint(number).primaryKey(), balance: pg.bigint(number).notNull() }),
  entries: pg.pgTable("entries", { id: pg.bigint(number).primaryKey() }),
};
export const mysqlTables = {
  accounts: mysql.mysqlTable("accounts", { id: mysql.bigint(number), balance: mysql.bigint(number).notNull() }),
  entries: mysql.mysqlTable("entries", { id: mysql.bigint(number) }),
};
export const sqliteTables = {
  accounts: sqlite.sqliteTable("accounts", { id: sqlite.integer(), balance: sqlite.integer().notNull() }),
  entries: sqlite.sqliteTable("entries", { id: sqlite.integer() }),
};

/** Postgres.js 4 is an ES module, whose client Drizzle's CommonJS build cannot create. */
export function onPostgresJs(url: string, options: object = {}): ReturnType<typeof drizzle<Record<string, never>>> {
  type Connect = (url: string, options: object) => ReturnType<typeof drizzle>["$client"];
  const postgres = createRequire(__filename)("postgres") as Connect & { default?: Connect };
  return drizzle({ client: (postgres.default ?? postgres)(url, options) });
}

export function drizzleStack(url?: string, postgresDriver: "pg" | "postgres.js" = "pg"): Stack<Database> {
  const { dialect, address } = locate(url);
  if (dialect === "sqlite") {
    // better-sqlite3 cannot wait for the next command inside a transaction.
    const db = onLibsql({ connection: { url: `file:${address}`, timeout: BUSY_TIMEOUT_MS } });
    return stackOf(db, sqliteTables, () => db.$client.close());
  }
  if (dialect === "postgres" && postgresDriver === "postgres.js") {
    const db = onPostgresJs(address);
    // Version 3 would wait forever for a query whose connection was lost.
    return stackOf(db, pgTables, () => db.$client.end({ timeout: 1 }));
  }
  const db = dialect === "mysql" ? onMysql2(address) : onPg(address);
  return stackOf(db, dialect === "mysql" ? mysqlTables : pgTables, () => db.$client.end());
}

function stackOf(database: unknown, tables: unknown, close: () => unknown): Stack<Database> {
  const { accounts, entries } = tables as typeof pgTables;
  const isFirst = eq(accounts.id, 1);
  return {
    database: database as Database,
    begin: (db, body) => db.transaction(body),
    savepoint: (tx, body) => tx.transaction(body),
    fenced: (handle, fences, body) => fenced(handle, fences, body),
    raise: raiseMark,
    read: async (tx) => BigInt((await tx.select().from(accounts).where(isFirst))[0].balance),
    save: (tx, balance) =>
      tx
        .update(accounts)
        .set({ balance: Number(balance) })
        .where(isFirst),
    insert: (tx, id) => tx.insert(entries).values({ id: Number(id) }),
    close,
  };
}

if (require.main === module) void interpret(drizzleStack());
