// What the savepoint of a joined block must not undo, and what happens without one. comparison.test.ts shows what it
// does undo.

import assert from "node:assert/strict";
import { test } from "node:test";

import { drizzle } from "drizzle-orm/better-sqlite3";
import { fenced, raiseMark } from "fencepost/guard/drizzle";
import * as onPrisma from "fencepost/guard/prisma";

import { drizzleStack, onPostgresJs } from "../programs/drizzle.js";
import type { Stack } from "../programs/interpreter.js";
import { knexStack } from "../programs/knex.js";
import { prismaClient, prismaStack } from "../programs/prisma.js";
import { ADD, database, DIALECTS, fence, stale, warnings } from "./support.js";

const failure = new Error("the block has failed");
const stacks: Record<string, (url: string) => Stack<unknown>> = {
  Prisma: prismaStack,
  Drizzle: drizzleStack,
  Knex: knexStack,
};

for (const [name, create] of Object.entries(stacks)) {
  for (const dialect of DIALECTS) {
    test(`${name} (${dialect}): a failed block keeps all marks`, async (t) => {
      const { url, admit, balance } = await database(t, dialect);
      const stack = create(url);
      t.after(() => stack.close());
      await stack.begin(stack.database, async (tx) => {
        const failing = (work: () => Promise<unknown>) =>
          assert.rejects(
            stack.fenced(tx, [fence(5n)], () => work().then(() => Promise.reject(failure))),
            failure,
          );
        await stack.fenced(tx, [fence(5n, "b")], async () => void (await stack.save(tx, 7n)));
        await failing(() => stack.raise(tx, [fence(5n, "c")]).then(() => stack.save(tx, 99n)));
      });
      assert.equal(await balance(), 7);
      for (const resource of ["a", "b", "c"]) await assert.rejects(admit(4n, resource), stale);
    });

    test(`${name} (${dialect}): a block that fails while another overlaps it fails the transaction`, async (t) => {
      const { url, balance } = await database(t, dialect);
      const stack = create(url);
      t.after(() => stack.close());
      const swallowing = async (tx: unknown) => {
        const written = Promise.withResolvers<void>();
        const concurrent = written.promise.then(() => stack.fenced(tx, [fence(5n, "b")], () => Promise.resolve()));
        const failing = stack.fenced(tx, [fence(5n)], async () => {
          await stack.save(tx, 7n);
          written.resolve();
          await concurrent;
          throw failure;
        });
        await failing.catch(() => {});
      };
      await assert.rejects(stack.begin(stack.database, swallowing));
      assert.equal(await balance(), 0);
    });
  }

  test(`${name}: the commit fails after an error of PostgreSQL in one of two concurrent blocks`, async (t) => {
    const stack = create((await database(t, "postgres")).url);
    t.after(() => stack.close());
    // The table of entries does not exist.
    const failing = (tx: unknown) => stack.fenced(tx, [fence(1n)], async () => void (await stack.insert(tx, 1n)));
    const swallowing = async (tx: unknown) => void (await Promise.allSettled([failing(tx), failing(tx)]));
    await assert.rejects(stack.begin(stack.database, swallowing));
  });
}

test("Postgres.js: a failed block keeps the mark of a nested transaction", async (t) => {
  const { url, admit } = await database(t, "postgres");
  const db = onPostgresJs(url, { max: 1 });
  t.after(() => db.$client.end({ timeout: 1 }));
  await db.transaction(async (tx) => {
    const failing = async () => {
      await tx.transaction((nested) => fenced(nested, fence(5n, "b"), () => Promise.resolve()));
      throw failure;
    };
    await assert.rejects(fenced(tx, fence(5n), failing), failure);
  });
  await assert.rejects(admit(4n, "b"), stale);
});

test("better-sqlite3: a failed block undoes its writes, and keeps all marks", async (t) => {
  const { file, admit, balance } = await database(t, "sqlite");
  const db = drizzle(file);
  t.after(() => db.$client.close());
  db.transaction((tx) => {
    const failing = () => {
      tx.run(ADD);
      fenced(tx, fence(5n), () => raiseMark(tx, fence(5n, "b")));
      throw failure;
    };
    tx.run(ADD);
    assert.throws(() => fenced(tx, fence(5n), failing), failure);
  });
  assert.equal(await balance(), 1);
  for (const resource of ["a", "b"]) await assert.rejects(admit(4n, resource), stale);
});

test("Prisma: without a savepoint, a block joins with a warning, and its error fails the transaction", async (t) => {
  const warned = warnings(t);
  const { url, balance } = await database(t, "mysql");
  // MariaDB can prepare a savepoint. For this other statement, it has MySQL's error.
  const prisma = prismaClient(url).$extends({
    query: { $executeRawUnsafe: ({ args, query }) => query(/SAVEPOINT/.test(args[0]) ? ["EXECUTE other"] : args) },
  });
  t.after(() => prisma.$disconnect());
  await prisma.$transaction((tx) => onPrisma.fenced(tx, fence(1n), () => tx.$executeRawUnsafe(ADD)));
  assert.equal(await balance(), 1);
  assert.match(warned.join(), /useTextProtocol/);
  const swallowing = prisma.$transaction(async (tx) => {
    const failing = onPrisma.fenced(tx, fence(1n), () => tx.$executeRawUnsafe(ADD).then(() => Promise.reject(failure)));
    await assert.rejects(failing, failure);
  });
  await assert.rejects(swallowing, { code: "P2028" });
  assert.equal(await balance(), 1);
});
