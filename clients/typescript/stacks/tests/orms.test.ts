// What only Prisma or Knex has.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";

import { GuardedTable } from "fencepost/guard";
import * as onKnex from "fencepost/guard/knex";
import { fenced, raiseMark } from "fencepost/guard/prisma";
import { Pool } from "pg";

import { prismaClient } from "../programs/prisma.js";
import { ADD, database, DIALECTS, fence, ROOT, stale, until, wrongUse } from "./support.js";

async function open(t: TestContext) {
  const observer = await database(t, "postgres");
  const prisma = prismaClient(observer.url);
  t.after(() => prisma.$disconnect());
  return { ...observer, prisma };
}

test("Prisma: the transaction keeps the client's extensions and their types", async (t) => {
  const { prisma } = await open(t);
  const next = { needs: { balance: true }, compute: (account: { balance: bigint }) => account.balance + 1n } as const;
  const extended = prisma.$extends({ result: { account: { next } } });
  const options = { transaction: { isolationLevel: "Serializable" } } as const;
  const account: { next: bigint } = await fenced(extended, fence(1n), options, async (tx) => {
    assert.deepEqual(await tx.$queryRaw`SHOW transaction_isolation`, [{ transaction_isolation: "serializable" }]);
    // @ts-expect-error The schema has no such model.
    assert.equal(tx.absent, undefined);
    return fenced(tx, fence(1n, "b"), (inner) => inner.account.findFirstOrThrow());
  });
  assert.equal(account.next, 1n);
  await assert.rejects(raiseMark(extended, fence(1n)), wrongUse(/no open transaction/));
});

test("Prisma: a batch inside the block is part of its transaction, and a column is no status", async (t) => {
  const { url, balance } = await database(t, "mysql");
  const prisma = prismaClient(url);
  t.after(() => prisma.$disconnect());
  const failure = new Error("the block has failed");
  const block = fenced(prisma, fence(1n), async (tx) => {
    await tx.$queryRaw`SELECT 0e0 AS serverStatus`;
    await tx.$transaction([tx.$executeRawUnsafe(ADD), tx.$executeRawUnsafe(ADD)]);
    throw failure;
  });
  await assert.rejects(block, failure);
  assert.equal(await balance(), 0);
});

test("Prisma: its timeout frees the mark of a paused holder, which then writes nothing", async (t) => {
  const { prisma, knex, balance } = await open(t);
  const paused = fenced(prisma, fence(1n), { transaction: { timeout: 500 } }, async (tx) => {
    await onKnex.fenced(knex, fence(2n), () => {});
    await tx.$executeRawUnsafe(ADD);
  });
  await assert.rejects(paused, { code: "P2028" });
  assert.equal(await balance(), 0);
});

for (const dialect of DIALECTS) {
  test(`Prisma: without its private members, no stale write passes (${dialect})`, async (t) => {
    const { url, admit, balance } = await database(t, dialect);
    const prisma = prismaClient(url);
    t.after(() => prisma.$disconnect());
    await admit(6n);
    await prisma.$transaction(async (tx) => {
      const reduced = {
        _activeProvider: dialect === "postgres" ? "postgresql" : dialect,
        $queryRawUnsafe: tx.$queryRawUnsafe.bind(tx),
        $executeRawUnsafe: tx.$executeRawUnsafe.bind(tx),
      };
      if (dialect === "sqlite") return assert.rejects(raiseMark(reduced, fence(6n)), wrongUse(/cannot roll back/));
      await tx.$executeRawUnsafe(ADD);
      await assert.rejects(raiseMark(reduced, fence(5n)), stale);
      await assert.rejects(tx.$executeRawUnsafe(ADD));
    });
    await fenced(prisma, fence(6n), (tx) => tx.$executeRawUnsafe(ADD));
    assert.equal(await balance(), 1);
  });
}

test("saving a loaded row keeps the mark in the row, if the token column is ignored or not named", async (t) => {
  const { prisma, knex, url } = await open(t);
  const [, mapping] = /`fencing_token (.*?)`/.exec(readFileSync(join(ROOT, "orms.md"), "utf8")) ?? [];
  assert.ok(readFileSync(join(ROOT, "schema.prisma"), "utf8").includes(`fencing_token ${mapping}`));
  await knex.raw("CREATE TABLE documents (id INT PRIMARY KEY, title TEXT, fencing_token BIGINT NOT NULL DEFAULT 0)");
  const pool = new Pool({ connectionString: url });
  t.after(() => pool.end());
  const present = (token: bigint) =>
    new GuardedTable("documents", { unmappedColumn: true }).update(pool, { token, key: { id: 1 } });

  const loaded = await prisma.document.create({ data: { id: 1, title: "old" } });
  await present(6n);
  await prisma.document.update({ where: { id: 1 }, data: { ...loaded, title: "new" } });
  await knex("documents").update({ title: "newer" });
  await assert.rejects(present(5n), stale);
});

test("Knex: commit() and rollback() inside the block are reported, and close the handle", async (t) => {
  const { knex, balance } = await database(t, "postgres");
  for (const end of ["commit", "rollback"] as const) {
    const block = onKnex.fenced(knex, fence(1n), async (trx) => {
      await trx[end]();
      await assert.rejects(trx.raw(ADD), /already complete/);
    });
    await assert.rejects(block, wrongUse(/has ended inside/));
  }
  assert.equal(await balance(), 0);
});

test("Knex: a transaction that fails to begin reports the database's error", async (t) => {
  const { knex } = await database(t, "sqlite");
  // The pool's only connection stays in this transaction.
  await knex.raw("BEGIN");
  await assert.rejects(
    onKnex.fenced(knex, fence(1n), () => {}),
    /cannot start a transaction within a transaction/,
  );
  const postgres = await database(t, "postgres");
  const unsupported = { transaction: { isolationLevel: "snapshot" } } as const;
  await assert.rejects(
    onKnex.fenced(postgres.knex, fence(1n), unsupported, () => {}),
    { code: "42601" },
  );
});

test("Knex: a failed commit is reported, and the options reach the transaction", async (t) => {
  const { knex } = await database(t, "postgres");
  await knex.raw("CREATE TABLE deferred (id INT UNIQUE DEFERRABLE INITIALLY DEFERRED)");
  const insert = (...ids: number[]) => ids.map((id) => ({ id }));
  await assert.rejects(
    onKnex.fenced(knex, fence(1n), (trx) => trx("deferred").insert(insert(1, 1))),
    { code: "23505" },
  );
  await assert.rejects(
    onKnex.fenced(knex, fence(1n), { transaction: { readOnly: true } }, () => {}),
    { code: "25006" },
  );
  const { pool } = knex.client as { pool: { numUsed(): number } };
  await until(() => Promise.resolve(pool.numUsed() === 0));
});

for (const dialect of DIALECTS) {
  test(`Knex (${dialect}): the statement that refuses a token fails in the database`, async (t) => {
    const { knex, admit } = await database(t, dialect);
    await admit(6n);
    const errors: Error[] = [];
    knex.on("query-error", (error: Error) => errors.push(error));
    await assert.rejects(admit(5n), { ...stale, presented: 5n, required: 6n, resource: "a" });
    assert.match(errors.join(), dialect === "mysql" ? /out of range/ : /fencepost refuses: 6/);
  });

  test(`Knex (${dialect}): a token or a name in a refusal is not taken for an error of the database`, async (t) => {
    const { knex, admit } = await database(t, dialect);
    // With a trigger, the refusal is an error, in which Knex quotes the statement's parameters.
    if (dialect === "sqlite") {
      await knex.raw(`CREATE TRIGGER refusing BEFORE INSERT ON fencing_marks WHEN NEW.token < 40001
        BEGIN SELECT json_extract('{}', 'fencepost: stale fencing token: presented ' || NEW.token); END`);
    }
    for (const resource of ["1213", "42P01", "no such table: fencing_marks", "fencepost refuses: 9 61 61 f"]) {
      await admit(40001n, resource);
      for (const token of [1020n, 1146n, 1213n, 1305n, 1690n]) await assert.rejects(admit(token, resource), stale);
    }
  });
}
