// A program stores the same rows with `fenced` as with the ORM's own transaction, or gets an error that names the cause.
// FENCEPOST_SEEDS sets the number of programs.

import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";

import { eq } from "drizzle-orm";
import { drizzle as onPg } from "drizzle-orm/node-postgres";
import * as pg from "drizzle-orm/pg-core";
import type { Dialect } from "fencepost/guard";
import * as onDrizzle from "fencepost/guard/drizzle";
import * as onKnex from "fencepost/guard/knex";
import * as onPrisma from "fencepost/guard/prisma";
import type { Knex } from "knex";
import { Client } from "pg";

import type { Prisma, PrismaClient } from "../generated/postgresql/client.js";
import { drizzleStack, mysqlTables, pgTables, sqliteTables } from "../programs/drizzle.js";
import { knexStack } from "../programs/knex.js";
import { prismaClient } from "../programs/prisma.js";
import { MemoryCache } from "./drizzle-cache.js";
import { rewriting, tenant } from "./extensions.js";
import { execute, generate, type Orm } from "./seeded.js";
import { database, DIALECTS, fence, warnings, type Database } from "./support.js";

const SEEDS = Number(process.env.FENCEPOST_SEEDS ?? 40);
/** After a nested transaction has swallowed an error of PostgreSQL, Prisma and Knex also lose the enclosing one. */
const SWALLOWED = /the block was rolled back/;

/** After a swallowed error of PostgreSQL, no mark can be raised, and the guard ends the whole transaction. */
const cannotRaise = (error: Error) => /(fencing_marks|queryRawUnsafe).*transaction is aborted/s.test(inspect(error));

/** The rows may differ only if the fenced run has caught an error that matches `refusal`. */
function compare<Handle>(
  name: string,
  dialect: Dialect,
  open: (observer: Database) => Orm<Handle> | Promise<Orm<Handle>>,
  refusal?: RegExp,
): void {
  test(`${name} (${dialect}): fenced stores what the own transaction does`, async (t) => {
    const warned = warnings(t);
    const observer = await database(t, dialect);
    const orm = await open(observer);
    t.after(() => orm.close());
    const outcomes = new Set<string>();
    for (let seed = 1; seed <= SEEDS; seed++) {
      const program = generate(seed);
      const run = async (block: "fenced" | "own") => {
        await observer.knex.raw("DELETE FROM accounts");
        await observer.knex.raw("INSERT INTO accounts VALUES (1, 10), (2, 20)");
        const { caught: errors, rejected } = await execute(orm, program, block);
        const refused = errors.some((error) => refusal?.test(String(error)) || (rejected && cannotRaise(error)));
        return {
          errors: errors.map(({ message }) => message.slice(-100)),
          refused,
          rows: inspect(await observer.knex("accounts").orderBy("id")),
        };
      };
      const [own, fenced] = [await run("own"), await run("fenced")];
      outcomes.add(own.rows);
      if (fenced.refused) continue;
      assert.equal(fenced.rows, own.rows, inspect({ seed, program: JSON.stringify(program), own, fenced }));
    }
    assert.ok(outcomes.size > 5, "the programs hardly write");
    assert.deepEqual(warned, []);
  });
}

function prisma(client: PrismaClient): Orm<Prisma.TransactionClient> {
  return {
    database: client,
    own: (handle, body) => handle.$transaction(body),
    fenced: (handle, body) => onPrisma.fenced(handle, fence(1n), body),
    load: async (tx, id) => Number((await tx.account.findUnique({ where: { id } }))?.balance ?? 0),
    save: (tx, id, balance) => tx.account.updateMany({ where: { id }, data: { balance } }),
    insert: (tx, id) => tx.account.create({ data: { id, balance: 5 } }),
    remove: (tx, id) => tx.account.deleteMany({ where: { id } }),
    close: () => client.$disconnect(),
  };
}

type Drizzle = pg.PgDatabase<pg.PgQueryResultHKT>;

function drizzle(stack: { database: Drizzle; close(): unknown }, table: unknown = pgTables.accounts): Orm<Drizzle> {
  const accounts = table as typeof pgTables.accounts;
  return {
    ...stack,
    own: (handle, body) => handle.transaction(body),
    fenced: (handle, body) => onDrizzle.fenced(handle, fence(1n), body),
    load: async (tx, id) => (await tx.select().from(accounts).where(eq(accounts.id, id)))[0]?.balance ?? 0,
    save: (tx, id, balance) => tx.update(accounts).set({ balance }).where(eq(accounts.id, id)),
    insert: (tx, id) => tx.insert(accounts).values({ id, balance: 5 }),
    remove: (tx, id) => tx.delete(accounts).where(eq(accounts.id, id)),
  };
}

function knex(root: Knex, table = "accounts", transaction?: Knex.TransactionConfig): Orm<Knex> {
  return {
    database: root,
    own: (handle, body) => handle.transaction(body, transaction),
    fenced: (handle, body) => onKnex.fenced(handle, fence(1n), { transaction }, body),
    load: async (trx, id) => Number((await trx<{ balance: string }>(table).where("id", id))[0]?.balance ?? 0),
    save: (trx, id, balance) => trx(table).where({ id }).update({ balance }),
    insert: (trx, id) => trx(table).insert({ id, balance: 5 }),
    remove: (trx, id) => trx(table).where({ id }).delete(),
    close: () => root.destroy(),
  };
}

for (const dialect of DIALECTS) {
  const { accounts } = { postgres: pgTables, mysql: mysqlTables, sqlite: sqliteTables }[dialect];
  compare("Prisma", dialect, ({ url }) => prisma(prismaClient(url)), SWALLOWED);
  compare("Prisma with extensions", dialect, ({ url }) => prisma(rewriting(prismaClient(url))), SWALLOWED);
  compare("Drizzle", dialect, ({ url }) => drizzle(drizzleStack(url), accounts));
  compare("Knex", dialect, ({ url }) => knex(knexStack(url).database), SWALLOWED);
  compare(
    "Knex with hooks",
    dialect,
    ({ url }) => {
      const root = knexStack(url).database;
      const { config } = root.client as Knex.Client;
      config.wrapIdentifier = (name, quote) => quote(name === "Account" ? "accounts" : name);
      // This hook gives a raw query the same shape in all dialects.
      config.postProcessResponse = (result?: { rows?: unknown; 0?: unknown }) =>
        result?.rows ?? (Array.isArray(result?.[0]) ? result[0] : result);
      return knex(root, "Account");
    },
    SWALLOWED,
  );
}

compare("Prisma with a tenant", "postgres", ({ url }) => prisma(tenant(prismaClient(url))), /an extension or a batch/);

// Postgres.js rejects a transaction with any error of the database that was not in one of its own savepoints.
compare(
  "Drizzle on Postgres.js",
  "postgres",
  ({ url }) => drizzle(drizzleStack(url, "postgres.js")),
  /^PostgresError: duplicate key/,
);

compare("Drizzle with a cache, a replica and a custom type", "postgres", ({ url }) => {
  const db = onPg(url, { cache: new MemoryCache() });
  const balance = pg.customType<{ data: number; driverData: string }>({
    dataType: () => "bigint",
    toDriver: (value) => String(value * 3),
    fromDriver: (value) => Number(value) + 1,
  })();
  const accounts = pg.pgTable("accounts", { id: pg.integer(), balance });
  return drizzle({ database: pg.withReplicas(db, [db]), close: () => db.$client.end() }, accounts);
});

compare("Drizzle on an open connection", "postgres", async ({ url }) => {
  const client = new Client(url);
  await client.connect();
  return drizzle({ database: onPg(client), close: () => client.end() });
});

compare(
  "Knex on an open connection",
  "postgres",
  async (observer) => {
    const connection = new Client(observer.url);
    await connection.connect();
    return { ...knex(observer.knex, "accounts", { connection }), close: () => connection.end() };
  },
  SWALLOWED,
);
