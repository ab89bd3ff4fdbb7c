// With a required fence, PostgreSQL refuses the writes that the guard cannot see.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { inspect } from "node:util";

import * as onKnex from "fencepost/guard/knex";
import * as onPrisma from "fencepost/guard/prisma";

import { drizzleStack } from "../programs/drizzle.js";
import type { Stack } from "../programs/interpreter.js";
import { prismaClient, prismaStack } from "../programs/prisma.js";
import { ADD, BINARY, database, fence, run } from "./support.js";

const COMMAND = "guard sql --dialect postgres --guard-table fencing_marks --require-fence accounts --resource";
const script = (resource: string, ...flags: string[]) => run(BINARY, [...COMMAND.split(" "), resource, ...flags]);
const unfenced = (error: unknown) => /ZF006/.test(inspect(error, { depth: 5 }));
const lease = fence(1n, "accounts/1");

async function open(t: TestContext) {
  const observer = await database(t, "postgres");
  await observer.knex.raw(await script("accounts/{id}"));
  return observer;
}

// Knex takes `?` and `:name` for parameters.
for (const prefix of ["accounts/", "what? :name 100%/"]) {
  test(`Knex: raw runs the scripts as they are, for ${prefix}{id}`, async (t) => {
    const { knex, balance } = await database(t, "postgres");
    const migrate = (...flags: string[]) =>
      knex.transaction(async (trx) => void (await trx.raw(await script(`${prefix}{id}`, ...flags))));
    await migrate("--observe");
    await knex.raw(ADD);
    await migrate();
    await assert.rejects(knex.raw(ADD), { code: "ZF006", message: /write without a fence/ });
    await onKnex.fenced(knex, fence(1n, `${prefix}1`), (trx) => trx.raw(ADD));
    await migrate("--undo");
    await knex.raw(ADD);
    assert.equal(await balance(), 3);
  });
}

for (const [name, create] of Object.entries<(url: string) => Stack<unknown>>({
  Prisma: prismaStack,
  Drizzle: drizzleStack,
  "Drizzle on Postgres.js": (url) => drizzleStack(url, "postgres.js"),
})) {
  test(`${name}: a write through the outer handle is refused, and one in a nested block is stored`, async (t) => {
    const { url, balance } = await open(t);
    const stack = create(url);
    t.after(() => stack.close());
    const save = async (handle: unknown) => void (await stack.save(handle, 7n));
    await assert.rejects(
      stack.fenced(stack.database, [lease], () => save(stack.database)),
      unfenced,
    );
    assert.equal(await balance(), 0);
    await stack.fenced(stack.database, [fence(1n)], async (tx) => void (await stack.fenced(tx, [lease], save)));
    assert.equal(await balance(), 7);
  });
}

test("Drizzle: a write on tx after the application's transaction is refused", async (t) => {
  const { url, balance } = await open(t);
  const stack = drizzleStack(url);
  t.after(() => stack.close());
  const ended = await stack.database.transaction((tx) => stack.raise(tx, [lease]).then(() => tx));
  await assert.rejects(ended.execute(ADD), unfenced);
  assert.equal(await balance(), 0);
});

test("Prisma: a method of an extension that writes through the outer client is refused", async (t) => {
  const { url, balance } = await open(t);
  const base = prismaClient(url);
  t.after(() => base.$disconnect());
  const prisma = base.$extends({ model: { account: { deposit: () => base.$executeRawUnsafe(ADD) } } });
  await assert.rejects(
    onPrisma.fenced(prisma, lease, (tx) => tx.account.deposit()),
    unfenced,
  );
  assert.equal(await balance(), 0);
});
