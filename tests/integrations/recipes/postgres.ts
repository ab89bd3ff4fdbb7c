// Databases on the PostgreSQL server of .ci/databases.
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import type { TestContext } from "node:test";
import { Client } from "pg";
import type { Lease } from "./lease.js";
import { withMistake } from "./mistakes.js";

export const server = { host: "127.0.0.1", port: Number(process.env.POSTGRES_PORT) };

/** Runs a script as the superuser. */
export function psql(database: string, input: string): void {
  const url = `postgres://postgres@${server.host}:${server.port}/${database}`;
  execFileSync("psql", ["-X", "-v", "ON_ERROR_STOP=1", url], { input, stdio: "pipe" });
}

/** Returns the name of a new database with the page's migration. The role of this name has only the documented privileges. */
export function newDatabase(migration = "migration.sh"): string {
  const name = `bank_${randomBytes(8).toString("hex")}`;
  psql("postgres", `CREATE DATABASE ${name}; CREATE USER ${name}; ALTER ROLE ${name} SET lock_timeout = '50s'`);
  psql(
    name,
    `CREATE TABLE accounts (id integer PRIMARY KEY, balance integer NOT NULL);
     INSERT INTO accounts VALUES (1, 0);
     ${execFileSync("sh", ["-e", migration], { encoding: "utf8" })}
     GRANT SELECT, INSERT, UPDATE ON accounts, fencing_marks TO ${name};`,
  );
  return name;
}

/** Applies the page's migration again, with an idle timeout for which a test can wait. */
export function shortenIdleTimeout(database: string): void {
  const migration = withMistake("migration.sh", "--idle-timeout 30s", "--idle-timeout 3s");
  psql(database, execFileSync("sh", ["-e", migration], { encoding: "utf8" }));
}

export async function connect(t: TestContext, database: string, port = server.port): Promise<Client> {
  const client = new Client({ ...server, port, database, user: database });
  await client.connect();
  t.after(() => client.end());
  return client;
}

export async function value<T>(client: Client, text: string, values: unknown[] = []): Promise<T | undefined> {
  return (await client.query<[T]>({ text, values, rowMode: "array" })).rows[0]?.[0];
}

export function fence(client: Client, lease: Partial<Lease>): Promise<string | undefined> {
  return value(client, "SELECT fencepost_fence($1, $2, $3)", [lease.resource, lease.issuer, lease.token]);
}

export async function increment(client: Client): Promise<void> {
  await client.query("UPDATE accounts SET balance = balance + 1");
}

export function balance(client: Client): Promise<number | undefined> {
  return value(client, "SELECT balance FROM accounts");
}
