// The routing of reads to replicas in Prisma and Drizzle. A second database plays a replica that is behind.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { readReplicas } from "@prisma/extension-read-replicas";
import * as mysql from "drizzle-orm/mysql-core";
import * as pg from "drizzle-orm/pg-core";
import type { Dialect } from "fencepost/guard";
import { fenced } from "fencepost/guard/prisma";

import { drizzleStack } from "../programs/drizzle.js";
import type { Stack } from "../programs/interpreter.js";
import { prismaClient, prismaStack } from "../programs/prisma.js";
import { ADD, database, fence, stale } from "./support.js";

function routedPrisma(t: TestContext, primary: string, replica: string) {
  const prisma = prismaClient(primary, true).$extends(readReplicas({ replicas: [prismaClient(replica)] }));
  t.after(() => prisma.$disconnect());
  return prisma;
}

type Open = (t: TestContext, primary: string, replica: string) => Stack<unknown>;

const openPrisma: Open = (t, primary, replica) => {
  const prisma = routedPrisma(t, primary, replica);
  return { ...prismaStack(primary), database: prisma, begin: (_, body) => prisma.$transaction(body) };
};

function openDrizzle(withReplicas: (primary: never, replicas: [never]) => unknown, driver?: "postgres.js"): Open {
  return (t, ...urls) => {
    const [primary, replica] = urls.map((url) => drizzleStack(url, driver));
    t.after(() => Promise.all([primary.close(), replica.close()]));
    return { ...primary, database: withReplicas(primary.database as never, [replica.database as never]) };
  };
}

const stacks: [string, Dialect, Open][] = [
  ["Prisma", "postgres", openPrisma],
  ["Prisma", "mysql", openPrisma],
  ["Drizzle", "postgres", openDrizzle(pg.withReplicas)],
  ["Drizzle with Postgres.js", "postgres", openDrizzle(pg.withReplicas, "postgres.js")],
  ["Drizzle", "mysql", openDrizzle(mysql.withReplicas)],
];

for (const [name, dialect, open] of stacks) {
  test(`${name} (${dialect}): tx reads from the primary, and the outer handle from the replica`, async (t) => {
    const [primary, replica] = [await database(t, dialect), await database(t, dialect)];
    await primary.knex.raw(ADD);
    const stack = open(t, primary.url, replica.url);
    const deposit = async (tx: unknown) => {
      assert.equal(await stack.read(stack.database), 0n);
      await stack.save(tx, (await stack.read(tx)) + 1n);
    };
    await stack.fenced(stack.database, [fence(1n)], deposit);
    await stack.fenced(stack.database, [fence(2n)], async (tx) => void (await stack.savepoint(tx, deposit)));
    await stack.begin(stack.database, async (tx) => void (await stack.fenced(tx, [fence(3n)], deposit)));
    await stack.begin(stack.database, (tx) => stack.raise(tx, [fence(4n)]).then(() => deposit(tx)));
    await assert.rejects(stack.fenced(stack.database, [fence(3n)], deposit), stale);
    assert.deepEqual([await primary.balance(), await replica.balance()], [5, 0]);
    assert.deepEqual(await replica.knex("fencing_marks"), []);
  });
}

// The README states this limit. The extension expects a transaction to lack `$transaction`, but transactions can nest.
test("Prisma: $primary() and $replica() leave a transaction, with or without the guard", async (t) => {
  const [primary, replica] = [await database(t, "postgres"), await database(t, "postgres")];
  const prisma = routedPrisma(t, primary.url, replica.url);
  const work = async (handle: unknown) => {
    const tx = handle as typeof prisma;
    await tx.$primary().$executeRawUnsafe(ADD);
    assert.equal(await tx.$replica().account.count({ where: { balance: 0 } }), 2);
    throw new Error("roll back");
  };
  await assert.rejects(prisma.$transaction(work), /^Error: roll back$/);
  await assert.rejects(fenced(prisma, fence(1n), work), /^Error: roll back$/);
  assert.equal(await primary.balance(), 2);
});
