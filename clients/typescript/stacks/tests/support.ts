// Each test gets a new database on the servers of .ci/databases.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";

import { marksTableSql, type Dialect } from "fencepost/guard";
import { fenced } from "fencepost/guard/knex";

import { knexStack } from "../programs/knex.js";

export const ROOT = join(__dirname, "../..");
export const DIALECTS = ["postgres", "mysql", "sqlite"] as const;
export const BINARY = process.env.FENCEPOST_BINARY ?? assert.fail("set FENCEPOST_BINARY to the fencepost program");
const SERVERS = {
  postgres: `postgres://postgres@127.0.0.1:${process.env.POSTGRES_PORT}/`,
  mysql: `mysql://root@127.0.0.1:${process.env.MYSQL_PORT}/`,
};

export const fence = (token: bigint, resource = "a") => ({ token, resource, issuer: "prod" });
export const stale = { name: "StaleTokenError" };
export const wrongUse = (message: RegExp) => ({ name: "TransactionError", message });
export const undone = wrongUse(/nothing was committed/);
export const ADD = "UPDATE accounts SET balance = balance + 1 WHERE id = 1";

export type Database = Awaited<ReturnType<typeof emptyDatabase>>;

export async function emptyDatabase(t: TestContext, dialect: Dialect) {
  const name = `t${randomUUID().replaceAll("-", "")}`;
  const file = join(directory({}), "data.db");
  const url = dialect === "sqlite" ? `sqlite://${file}` : SERVERS[dialect] + name;
  if (dialect !== "sqlite") {
    const server = knexStack(SERVERS[dialect] + dialect).database;
    await server.raw(`CREATE DATABASE ${name}`);
    await server.destroy();
  }
  const knex = knexStack(url).database;
  t.after(() => knex.destroy());
  if (dialect === "sqlite") await knex.raw("PRAGMA journal_mode = WAL");
  return {
    url,
    file,
    knex,
    balance: async () => Number((await knex<{ balance: string }>("accounts").orderBy("id"))[0].balance),
    admit: (token: bigint, resource?: string) => fenced(knex, fence(token, resource), () => {}),
  };
}

/** Returns a database with the table of marks, and with accounts 1 and 2, whose balances are 0. */
export async function database(t: TestContext, dialect: Dialect): Promise<Database> {
  const created = await emptyDatabase(t, dialect);
  await created.knex.raw(marksTableSql(dialect));
  await created.knex.raw("CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL)");
  await created.knex.raw("INSERT INTO accounts VALUES (1, 0), (2, 0)");
  return created;
}

/** Writes files to a new directory, from which the installed packages can be imported. The next build removes it. */
export function directory(files: Record<string, string>): string {
  const path = mkdtempSync(join(ROOT, "build/test-"));
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(path, name)), { recursive: true });
    writeFileSync(join(path, name), text);
  }
  return path;
}

/** Returns the output of a program, which must succeed. */
export async function run(file: string, args: string[], cwd = ROOT, variables = {}): Promise<string> {
  const env = { ...process.env, ...variables, NODE_TEST_CONTEXT: undefined };
  try {
    return (await promisify(execFile)(file, args, { cwd, env, timeout: 300_000 })).stdout;
  } catch (cause) {
    throw new Error(`${String(cause)}\n${(cause as { stdout: string }).stdout}`, { cause });
  }
}

/** Returns a page's examples between a heading and the next one. */
export function examples(heading: string, page = "README.md"): string[] {
  const sections = readFileSync(join(ROOT, page), "utf8").split(/^#+ /m);
  const section = sections.find((text) => text.startsWith(`${heading}\n`)) ?? assert.fail(heading);
  return [...section.matchAll(/^```js\n(.*?)^```/gms)].map((match) => match[1]);
}

/** Returns the output of the README's command for the migration. */
export function migrationSql(dialect: Dialect, withTimeout = dialect === "postgres"): Promise<string> {
  const [, command] = /^ {4}fencepost (guard sql .*)/m.exec(readFileSync(join(ROOT, "README.md"), "utf8")) ?? [];
  const chosen = withTimeout ? command : command.replace(" --idle-timeout 30s", "");
  return run(BINARY, chosen.replace("postgres", dialect).split(" "));
}

/** Returns the output of the README's command that requires the fence. */
export function requiredFenceSql(): Promise<string> {
  const readme = readFileSync(join(ROOT, "README.md"), "utf8");
  const [, command] = /^ {4}fencepost (.* --require-fence .*)/m.exec(readme) ?? assert.fail("no fence is required");
  return run(BINARY, command.replaceAll("'", "").split(" "));
}

/** Returns the script of `guard sql --table` for PostgreSQL. */
export function triggersSql(table: string, ...flags: string[]): Promise<string> {
  return run(BINARY, ["guard", "sql", "--dialect", "postgres", "--table", table, ...flags]);
}

export async function until(condition: () => Promise<unknown>): Promise<void> {
  for (let polls = 0; !(await condition()); polls++) {
    assert.ok(polls < 3000, `timed out: ${String(condition)}`);
    await setTimeout(20);
  }
}

/** Returns a list that collects the guard's warnings until the test ends. */
export function warnings(t: TestContext): string[] {
  const messages: string[] = [];
  t.mock.method(process, "emitWarning", (message: string, type: unknown) => {
    if (type === "FencepostWarning") messages.push(message);
  });
  return messages;
}
