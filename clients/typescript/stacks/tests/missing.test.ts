// If a library lacks a member that a safety check needs, the guard warns once. comparison.test.ts shows that the installed
// releases have them all.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { drizzle as onBetterSqlite } from "drizzle-orm/better-sqlite3";
import type { Dialect } from "fencepost/guard";
import * as onDrizzle from "fencepost/guard/drizzle";
import * as onKnex from "fencepost/guard/knex";
import * as onPg from "fencepost/guard/pg";
import * as onPrisma from "fencepost/guard/prisma";
import type { Knex } from "knex";
import { Client } from "pg";

import { drizzleStack } from "../programs/drizzle.js";
import { prismaClient } from "../programs/prisma.js";
import { database, fence, warnings, type Database } from "./support.js";

const SCOPE = Symbol.for("prisma.client.transaction.scope_context");
const nothing = () => {};

function warnsOnce(member: string, dialect: Dialect, use: (observer: Database, t: TestContext) => unknown): void {
  test(`one warning without ${member}`, async (t) => {
    const warned = warnings(t);
    const observer = await database(t, dialect);
    await use(observer, t);
    await use(observer, t);
    assert.equal(warned.length, 1, warned.join("\n"));
    assert.ok(warned[0].includes(member), warned[0]);
  });
}

/** Returns a view without the member at the path. The library's own methods still see it. */
function without<T extends object>(object: T, ...[first, ...rest]: PropertyKey[]): T {
  return new Proxy(object, {
    get(target, key): unknown {
      const value: unknown = Reflect.get(target, key);
      if (key === first) return rest.length > 0 ? without(value as object, ...rest) : undefined;
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}

function prisma(url: string, t: TestContext) {
  const client = prismaClient(url);
  t.after(() => client.$disconnect());
  return client;
}

for (const [member, path] of Object.entries({
  "Prisma's engine": ["_engine"],
  "Prisma's request methods": ["_originalClient", "_executeRequest"],
})) {
  warnsOnce(member, "postgres", ({ url }, t) =>
    prisma(url, t).$transaction((tx) => onPrisma.raiseMark(without(tx, ...path), fence(1n))),
  );
}

warnsOnce("Prisma's stack", "postgres", ({ url }, t) =>
  prisma(url, t).$transaction((tx) => {
    delete (Reflect.get(tx as object, SCOPE) as { scopeState: { stack?: unknown } }).scopeState.stack;
    return onPrisma.raiseMark(tx, fence(1n));
  }),
);

warnsOnce("__internalParams", "postgres", ({ url }, t) => {
  const client = prisma(url, t);
  const extend = client.$extends.bind(client);
  const $extends = ({ query: guard }: { query: { $allOperations(operation: object): Promise<unknown> } }) =>
    extend({ query: { $allOperations: (operation) => guard.$allOperations(without(operation, "__internalParams")) } });
  return onPrisma.fenced(Object.create(client, { $extends: { value: $extends } }) as typeof client, fence(1n), nothing);
});

for (const [member, path] of Object.entries({
  nestedIndex: ["nestedIndex"],
  "a session of Drizzle": ["session", "client"],
})) {
  warnsOnce(member, "postgres", ({ url }, t) => {
    const stack = drizzleStack(url);
    t.after(() => stack.close());
    return stack.database.transaction((tx) => onDrizzle.raiseMark(without(tx, ...path), fence(1n)));
  });
}

warnsOnce("inTransaction", "sqlite", ({ file }, t) => {
  const db = onBetterSqlite(file);
  t.after(() => db.$client.close());
  db.transaction((tx) => onDrizzle.raiseMark(without(tx, "session", "client"), fence(1n)));
});

warnsOnce("the state of a result", "postgres", ({ url }, t) => {
  const stack = drizzleStack(url, "postgres.js");
  t.after(() => stack.close());
  return stack.database.transaction((tx) => {
    const execute = tx.execute.bind(tx);
    t.mock.method(tx, "execute", async (query: string) => [...((await execute(query)) as unknown[])]);
    return onDrizzle.raiseMark(tx, fence(1n));
  });
});

warnsOnce("the connection of Postgres.js", "postgres", ({ url }, t) => {
  const stack = drizzleStack(url, "postgres.js");
  t.after(() => stack.close());
  return stack.database.transaction((tx) => {
    const { client } = Reflect.get(tx, "session") as { client: { unsafe: (text: string, values: unknown) => unknown } };
    const { unsafe } = client;
    client.unsafe = (text, values) => unsafe(text, values);
    return onDrizzle.raiseMark(tx, fence(1n));
  });
});

warnsOnce("parentTransaction", "postgres", ({ knex }) =>
  knex.transaction((trx) =>
    trx.transaction((inner) => (delete inner.parentTransaction, onKnex.raiseMark(inner, fence(1n)))),
  ),
);

warnsOnce("executionPromise", "postgres", ({ knex }) =>
  onKnex.fenced(knex, fence(1n), (trx) => Reflect.deleteProperty(trx, "executionPromise")),
);

warnsOnce("the response to Knex's commit", "postgres", ({ knex }) =>
  onKnex.fenced(knex, fence(1n), (trx) => {
    const commit = trx.commit.bind(trx);
    Object.assign(trx, { commit: () => commit().then(nothing) });
  }),
);

for (const [member, remove] of Object.entries<(query: { response?: { serverStatus?: number }[] }) => unknown>({
  "the response in Knex's events": (query) => delete query.response,
  serverStatus: (query) => delete query.response?.[0].serverStatus,
})) {
  warnsOnce(member, "mysql", ({ knex }) =>
    knex.transaction((trx) => {
      trx.on("start", (builder: Knex) =>
        builder.prependListener("query-response", (_, query: object) => remove(query)),
      );
      return onKnex.raiseMark(trx, fence(1n));
    }),
  );
}

warnsOnce("the driver's error", "mysql", ({ url }, t) => {
  const client = prisma(url, t);
  const bare = Object.assign(new Error("a deadlock"), { code: "P2034" });
  const block = onPrisma.fenced(client, fence(1n), (tx) => {
    t.mock.method(Reflect.get(client, "_requestHandler") as { request(): unknown }, "request", () =>
      Promise.reject(bare),
    );
    return tx.account.count();
  });
  return assert.rejects(block, bare);
});

warnsOnce("getTransactionStatus", "postgres", async ({ url }, t) => {
  const client = new Client(url);
  await client.connect();
  t.after(() => client.end());
  await onPg.fenced(without(client, "getTransactionStatus"), fence(1n), nothing);
});
