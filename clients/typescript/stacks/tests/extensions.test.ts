// Extensions and batches of Prisma that run a query of `tx` elsewhere.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { fenced, raiseMark } from "fencepost/guard/prisma";

import type { Prisma, PrismaClient } from "../generated/postgresql/client.js";
import { prismaClient } from "../programs/prisma.js";
import { audit, cache, ownTransaction, rewriting, softDelete, tenant, tenantEverywhere } from "./extensions.js";
import { ADD, database, fence, wrongUse } from "./support.js";

type Work = (tx: Prisma.TransactionClient) => Promise<unknown>;

const outside = wrongUse(/an extension or a batch/);
const remove: Work = (tx) => tx.account.deleteMany({ where: { id: 1 } });
const forms: Record<string, (prisma: PrismaClient, work: Work) => Promise<unknown>> = {
  "a block": (prisma, work) => fenced(prisma, fence(1n), work),
  "a joined block": (prisma, work) => prisma.$transaction((tx) => fenced(tx, fence(1n), work)),
  raiseMark: (prisma, work) => prisma.$transaction((tx) => raiseMark(tx, fence(1n)).then(() => work(tx))),
};

async function open(t: TestContext) {
  const observer = await database(t, "postgres");
  const base = prismaClient(observer.url);
  t.after(() => base.$disconnect());
  return { ...observer, base, untouched: () => base.account.count({ where: { balance: 0 } }) };
}

for (const [form, run] of Object.entries(forms)) {
  for (const [name, extend] of Object.entries({ tenant, tenantEverywhere, softDelete, ownTransaction })) {
    test(`${form} refuses the extension ${name}, even if the error is swallowed`, async (t) => {
      const { base, untouched } = await open(t);
      const prisma = extend(base);
      await assert.rejects(run(prisma, remove), outside);
      const swallowing: Work = async (tx) => (await tx.$transaction(remove).catch(() => {}), tx.$executeRawUnsafe(ADD));
      await assert.rejects(run(prisma, swallowing));
      assert.equal(await untouched(), 2);
      await prisma.$transaction(remove);
      assert.equal(await untouched(), 1);
    });
  }

  test(`${form} allows an extension's own reads and its writes to other models`, async (t) => {
    const { base, knex, untouched } = await open(t);
    await knex.raw("CREATE TABLE entries (id BIGINT PRIMARY KEY)");
    await run(audit(base), remove);
    assert.deepEqual([await untouched(), await base.entry.count()], [1, 1]);
  });

  test(`${form} does not take an admission from a cache`, async (t) => {
    const { base, admit, untouched } = await open(t);
    const prisma = cache(base);
    await run(prisma, () => Promise.resolve());
    await admit(2n);
    await assert.rejects(run(prisma, remove), outside);
    assert.equal(await untouched(), 2);
  });
}

test("an extension may send its own raw queries elsewhere, but not those of the block", async (t) => {
  const { base, balance } = await open(t);
  const logging = base.$extends({
    query: { $allOperations: ({ args, query }) => base.$queryRaw`SELECT 1`.then(() => query(args)) },
  });
  await fenced(logging, fence(1n), (tx) => tx.$executeRawUnsafe(ADD));
  const moving = base.$extends({ query: { $executeRawUnsafe: ({ args }) => base.$executeRawUnsafe(...args) } });
  await assert.rejects(
    fenced(moving, fence(1n), (tx) => tx.$executeRawUnsafe(ADD)),
    outside,
  );
  assert.equal(await balance(), 1);
});

test("a paused holder writes nothing through an extension after its timeout", async (t) => {
  const { base, admit, untouched } = await open(t);
  const paused: Work = (tx) => admit(2n).then(() => remove(tx));
  await assert.rejects(fenced(softDelete(base), fence(1n), { transaction: { timeout: 1000 } }, paused));
  assert.equal(await untouched(), 2);
});

test("a batch of the application writes only inside the transaction", async (t) => {
  const { base, balance } = await open(t);
  const batch: Work = (tx) => tx.$transaction([tx.account.count(), tx.$executeRawUnsafe(ADD)]);
  await assert.rejects(forms.raiseMark(base, batch), outside);
  assert.deepEqual(await forms.raiseMark(base, (tx) => tx.$transaction([tx.account.count()])), [2]);
  for (const prisma of [base, rewriting(base)]) {
    await fenced(prisma, fence(1n), batch);
    await fenced(prisma, fence(1n), (tx) => fenced(tx, fence(1n), batch));
  }
  assert.equal(await balance(), 4);
});
