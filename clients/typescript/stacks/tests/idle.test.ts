// The server ends an idle transaction. The shared scenario has only pools, and its event loop sees the end before the
// next statement. An uncaught error, which would end an application, fails these tests.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { inspect } from "node:util";

import { sql } from "drizzle-orm";
import { fenced as onMysql2 } from "fencepost/guard/mysql2";
import { fenced as onPg } from "fencepost/guard/pg";
import { createConnection } from "mysql2/promise";
import { Client } from "pg";

import { drizzleStack } from "../programs/drizzle.js";
import type { Body, Stack } from "../programs/interpreter.js";
import { knexStack } from "../programs/knex.js";
import { mysql2Stack } from "../programs/mysql2.js";
import { pgStack } from "../programs/pg.js";
import { prismaStack } from "../programs/prisma.js";
import { database, directory, examples, fence, ROOT, run, warnings } from "./support.js";

const LIMITS = {
  postgres: "SET LOCAL idle_in_transaction_session_timeout = 50",
  mysql: "SET SESSION idle_transaction_timeout = 1",
};
const OPTIONS = { timeout: 60_000 };
/** How pg reports a statement on a connection that the server has ended. Prisma turns ECONNRESET into P1017. */
const DEAD_CONNECTION = /is not queryable|Connection terminated unexpectedly|EPIPE|ECONNRESET|P1017|25P03/;

/** Blocks the event loop until the server has ended the transaction that has written an account. */
function freeze(url: string): void {
  const { protocol, port, pathname } = new URL(url);
  const wait = "SELECT * FROM accounts FOR UPDATE";
  const server = ["--no-defaults", "--host=127.0.0.1", `--port=${port}`, "--user=root", pathname.slice(1)];
  if (protocol === "postgres:") execFileSync("psql", ["-X", "-c", wait, url], OPTIONS);
  else execFileSync("mariadb", [...server, "-e", wait], OPTIONS);
}

function cases<Handle>(
  name: string,
  dialect: keyof typeof LIMITS,
  open: (url: string) => Stack<Handle>,
  execute: (tx: Handle, text: string) => PromiseLike<unknown>,
  forms = ["fenced", "raiseMark"],
): void {
  for (const form of forms) {
    for (const step of ["write", "commit", "event"]) {
      test(`${name}, ${dialect}, ${form}: the next ${step} finds the transaction ended`, OPTIONS, async (t) => {
        const { url, admit, balance } = await database(t, dialect);
        const stack = open(url);
        t.after(() => stack.close());
        const warned = warnings(t);
        const work: Body<Handle> = async (tx) => {
          await stack.save(tx, 1n);
          await execute(tx, LIMITS[dialect]);
          if (step === "event") await admit(2n);
          else freeze(url);
          if (step !== "commit") await stack.save(tx, 2n);
        };
        const paused =
          form === "fenced"
            ? stack.fenced(stack.database, [fence(1n)], work)
            : stack.begin(stack.database, (tx) => stack.raise(tx, [fence(1n)]).then(() => work(tx)));
        const error = inspect(
          await paused.then(
            () => assert.fail("it has committed"),
            (error: unknown) => error,
          ),
        );
        if (dialect === "postgres" && step === "event" && ["pg", "Drizzle", "Knex"].includes(name)) {
          if (form === "fenced") assert.match(error, /25P03/);
          else if (name !== "Knex") assert.match(warned.join(), /idle-in-transaction timeout/);
        }
        assert.equal(await balance(), 0);
        const next = () => stack.fenced(stack.database, [fence(3n)], async (tx) => void (await stack.save(tx, 3n)));
        // These two hand out a connection of pg until its socket has closed, even after the server's fatal error.
        const mayGetDeadConnection = dialect === "postgres" && ["Knex", "Prisma"].includes(name);
        await next().catch((failure: unknown) => {
          if (!mayGetDeadConnection || !DEAD_CONNECTION.test(inspect(failure, { depth: null }))) throw failure;
          return next();
        });
        assert.equal(await balance(), 3);
      });
    }
  }
}

cases("pg", "postgres", pgStack, (tx, text) => tx.query(text));
cases("mysql2", "mysql", mysql2Stack, (tx, text) => tx.query(text));
for (const dialect of ["postgres", "mysql"] as const) {
  cases("Drizzle", dialect, drizzleStack, (tx, text) => tx.execute(sql.raw(text)));
  cases("Knex", dialect, knexStack, (trx, text) => trx.raw(text));
  cases("Prisma", dialect, prismaStack, (tx, text) => tx.$executeRawUnsafe(text));
}
const postgresJsStack = (url: string) => drizzleStack(url, "postgres.js");
// In a transaction of the application, version 3 crashes the process, also without the guard.
const isVersion3 = readFileSync(`${ROOT}/node_modules/postgres/package.json`, "utf8").includes('"version": "3.');
cases("Postgres.js", "postgres", postgresJsStack, (tx, text) => tx.execute(text), isVersion3 ? ["fenced"] : undefined);

test("a single client of pg needs no listener, and gets only one", OPTIONS, async (t) => {
  const { url, admit } = await database(t, "postgres");
  const client = new Client(url);
  await client.connect();
  t.after(() => client.end());
  await onPg(client, fence(1n), () => {});
  const paused = onPg(client, fence(1n), (tx) => tx.query(LIMITS.postgres).then(() => admit(2n)));
  await assert.rejects(paused, { code: "25P03" });
  assert.equal(client.listenerCount("error"), 1);
});

test("a single connection of mysql2 needs no listener", OPTIONS, async (t) => {
  const { url, admit } = await database(t, "mysql");
  const connection = await createConnection(url);
  t.after(() => connection.destroy());
  const paused = onMysql2(connection, fence(1n), (tx) => tx.query(LIMITS.mysql).then(() => admit(2n)));
  await assert.rejects(paused, { code: /ECONNRESET|PROTOCOL_CONNECTION_LOST/ });
});

test("the documented settings reach the connections of each pool", async (t) => {
  const { url } = await database(t, "mysql");
  const program = `
    import { PrismaMariaDb } from "@prisma/adapter-mariadb";
    import Knex from "knex";
    import { createPool } from "mysql2/promise";
    const { hostname: host, port, pathname } = new URL("${url}");
    const server = { host, port: Number(port), user: "root", database: pathname.slice(1) };
    ${examples("MariaDB and MySQL", "orms.md")[0]}
    const sql = "SELECT @@idle_transaction_timeout AS idle";
    const { rows } = await (await adapter.connect()).queryRaw({ sql, args: [], argTypes: [] });
    console.log([(await pool.query(sql))[0][0].idle, (await knex.raw(sql))[0][0].idle, rows[0][0]].join());
    process.exit();`;
  assert.equal(await run(process.execPath, ["example.mjs"], directory({ "example.mjs": program })), "30,30,30\n");
});
