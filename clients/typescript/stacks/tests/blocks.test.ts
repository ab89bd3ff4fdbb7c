// What all stacks promise beyond the shared scenario.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";

import { sql } from "drizzle-orm";
import type { Dialect } from "fencepost/guard";
import { MemoryCluster } from "fencepost/testing";
import type { Knex } from "knex";

import { drizzleStack } from "../programs/drizzle.js";
import type { Stack } from "../programs/interpreter.js";
import { knexStack } from "../programs/knex.js";
import { mysql2Stack } from "../programs/mysql2.js";
import { pgStack } from "../programs/pg.js";
import { prismaStack } from "../programs/prisma.js";
import { ADD, database, DIALECTS, fence, stale, wrongUse } from "./support.js";

const ignore = () => {};

suite("prisma", DIALECTS, prismaStack, (tx, text) => tx.$executeRawUnsafe(text));
suite("knex", DIALECTS, knexStack, (trx, text) => trx.raw(text));
suite("drizzle", ["postgres", "mysql"], drizzleStack, (tx, text) => tx.execute(sql.raw(text)));
suite("drizzle, libSQL", ["sqlite"], drizzleStack);
suite("drizzle, Postgres.js", ["postgres"], (url) => drizzleStack(url, "postgres.js"));
suite("pg", ["postgres"], pgStack, (tx, text) => tx.query(text));
suite("mysql2", ["mysql"], mysql2Stack, (tx, text) => tx.query(text));

/**
 * Locks account 2 in another transaction of MySQL. The returned function lets it write account 1, and then rolls it back.
 * A block that has written account 1, and waits for account 2, is the victim of that deadlock.
 */
async function prepareDeadlock(knex: Knex): Promise<() => Promise<unknown>> {
  const other = await knex.transaction();
  // InnoDB rolls back the transaction that has written less.
  await other("accounts").insert(Array.from({ length: 50 }, (_, index) => ({ id: index + 3, balance: 0 })));
  await other("accounts").where({ id: 2 }).update({ balance: 1 });
  return () => other.raw(ADD).then(() => other.rollback());
}

/** `raw` sends a statement, in the stacks where the guard watches them. */
function suite<Handle>(
  name: string,
  dialects: readonly Dialect[],
  create: (url: string) => Stack<Handle>,
  raw?: (tx: Handle, text: string) => PromiseLike<unknown>,
): void {
  for (const dialect of dialects) {
    const open = async (t: TestContext) => {
      const observer = await database(t, dialect);
      const stack = create(observer.url);
      t.after(() => stack.close());
      const save = async (tx: Handle) => void (await stack.save(tx, 7n));
      return { ...observer, stack, db: stack.database, save };
    };

    test(`${name} (${dialect}): a refusal in a nested transaction ends the outer one, and is not masked`, async (t) => {
      const { stack, db, save, admit, balance } = await open(t);
      await admit(6n);
      const nested = (tx: Handle) =>
        stack.savepoint(tx, (inner) => stack.fenced(inner, [fence(5n)], save).then(ignore));
      const propagating = async (tx: Handle) => void (await save(tx), await nested(tx));
      const swallowing = async (tx: Handle) => {
        await propagating(tx).catch(ignore);
        await save(tx).catch(ignore);
      };
      // These limits are in docs/reference/orms.md.
      const postgresJs = name.includes("Postgres.js");
      const masked = postgresJs || stack.limits?.includes("hidden-savepoints");
      await assert.rejects(stack.fenced(db, [fence(1n, "outer")], propagating), stale);
      await assert.rejects(stack.fenced(db, [fence(1n, "outer")], swallowing), stale);
      await assert.rejects(stack.begin(db, propagating), masked ? /savepoint/i : stale);
      await assert.rejects(stack.begin(db, swallowing));
      assert.equal(await balance(), 0);
      await stack.fenced(db, [fence(6n)], save);
      assert.equal(await balance(), 7);
    });

    test(`${name} (${dialect}): a block waits for the calls in it that are not awaited`, async (t) => {
      const { stack, db, save, admit, balance } = await open(t);
      await admit(6n);
      // The refused mark comes second, so that MySQL and SQLite need several statements to reach it.
      const fences = (token: bigint) => [fence(1n, "A"), fence(token)];
      const forgetting = (call: (tx: Handle) => Promise<unknown>) =>
        stack.fenced(db, [fence(1n, "outer")], async (tx) => (await save(tx), void call(tx).catch(ignore)));
      const raise = (tx: Handle) => stack.raise(tx, fences(5n));
      const block = (tx: Handle) => stack.fenced(tx, fences(5n), save);
      for (const call of [raise, block]) {
        await assert.rejects(forgetting(call), stale);
        assert.equal(await balance(), 0);
      }
      await forgetting((tx) => stack.fenced(tx, fences(6n), async (inner) => void (await stack.save(inner, 8n))));
      assert.equal(await balance(), 8);
    });

    test(`${name} (${dialect}): the outer handle works until an inner block that is not awaited has ended`, async (t) => {
      const { stack, db, save, balance } = await open(t);
      await stack.fenced(db, [fence(1n)], (tx) => {
        const inner = async (own: Handle) => void (await save(own), await stack.save(tx, 8n));
        return Promise.resolve(void stack.fenced(tx, [fence(1n, "b")], inner).catch(ignore));
      });
      assert.equal(await balance(), 8);
    });

    test(`${name} (${dialect}): an inner block commits nothing after the outer one has failed`, async (t) => {
      const { stack, db, save, balance } = await open(t);
      const failure = new Error("another task has failed");
      let inner: Promise<unknown> | undefined;
      const outer = stack.fenced(db, [fence(1n)], async (tx) => {
        await new Promise<void>((entered) => {
          // The delay gives a rollback the time to overtake the write.
          inner = stack.fenced(tx, [fence(1n, "b")], (own) => (entered(), setTimeout(200).then(() => save(own))));
          inner = inner.catch(ignore);
        });
        throw failure;
      });
      await assert.rejects(outer, failure);
      await inner;
      assert.equal(await balance(), 0);
    });

    test(`${name} (${dialect}): a test's transaction undoes both forms, with leases of a MemoryCluster`, async (t) => {
      const { stack, db, save, knex, balance } = await open(t);
      const rollback = new Error("the end of the test");
      const undone = stack.begin(db, async (tx) => {
        await MemoryCluster.isolated()
          .client()
          .holdAll(["a", "b"], async ({ leases }) => {
            await stack.fenced(tx, [leases[0]], save);
            await stack.raise(tx, [leases[1]]);
          });
        assert.equal(await stack.read(tx), 7n);
        throw rollback;
      });
      await assert.rejects(undone, rollback);
      assert.deepEqual([await balance(), await knex("fencing_marks")], [0, []]);
    });

    test(`${name} (${dialect}): nothing commits after a swallowed missing table`, async (t) => {
      const { stack, db, save, knex, balance } = await open(t);
      await knex.raw("DROP TABLE fencing_marks");
      const swallowing = async (tx: Handle) => {
        await save(tx);
        const refusal = await stack.raise(tx, [fence(1n)]).catch((error: Error) => error.name);
        await save(tx).catch(ignore);
        return refusal;
      };
      // Knex rejects before the function has ended.
      let refusal: Promise<unknown> | undefined;
      await assert.rejects(stack.begin(db, (tx) => (refusal = swallowing(tx)).then(ignore)));
      assert.deepEqual([await refusal, await balance()], ["MissingTableError", 0]);
    });

    test(`${name} (${dialect}): a task that outlives its block writes nothing`, async (t) => {
      const { stack, db, save, balance } = await open(t);
      const failure = new Error("another task has failed");
      let late: Promise<unknown> | undefined;
      const block: Promise<unknown> = stack.fenced(db, [fence(1n)], (tx) => {
        late = block.catch(() => save(tx)).catch(ignore);
        return Promise.reject(failure);
      });
      await assert.rejects(block, failure);
      await late;
      assert.equal(await balance(), 0);
    });

    if (dialect === "postgres") {
      test(`${name}: a block rejects after a swallowed error, unless a savepoint has undone it`, async (t) => {
        const { stack, db, save, balance } = await open(t);
        // The table of entries does not exist.
        const failing = async (tx: Handle) => void (await stack.insert(tx, 1n));
        const swallowing = stack.fenced(db, [fence(1n)], (tx) => save(tx).then(() => failing(tx).catch(ignore)));
        await assert.rejects(swallowing, wrongUse(/rolled back/));
        await stack.fenced(db, [fence(1n)], (tx) => stack.savepoint(tx, failing).then(ignore, () => save(tx)));
        assert.equal(await balance(), 7);
      });
    }

    if (!raw) continue;
    const send = async (tx: Handle, text: string) => void (await raw(tx, text));

    const endings = [
      "COMMIT",
      "ROLLBACK",
      ...(dialect === "mysql" && name !== "prisma" ? ["CREATE TABLE t (a INT)", "DROP TABLE absent"] : []),
    ];
    for (const ending of endings) {
      test(`${name} (${dialect}): no write passes after ${ending} inside the block`, async (t) => {
        const { stack, db, save, balance } = await open(t);
        const block = stack.fenced(db, [fence(1n)], async (tx) => {
          await send(tx, ending).catch(ignore);
          await save(tx).catch(ignore);
        });
        await assert.rejects(block, wrongUse(/has ended inside/));
        assert.equal(await balance(), 0);
        await stack.fenced(db, [fence(1n)], save);
        assert.equal(await balance(), 7);
      });
    }

    if (dialect !== "mysql") continue;
    for (const queued of [false, true]) {
      test(`${name}: no write passes ${queued ? "that is queued behind a" : "after a swallowed"} deadlock`, async (t) => {
        const { stack, db, knex, balance } = await open(t);
        const deadlock = await prepareDeadlock(knex);
        const block = stack.fenced(db, [fence(1n)], async (tx) => {
          await send(tx, ADD);
          const victim = send(tx, "UPDATE accounts SET balance = 2 WHERE id = 2").catch(ignore);
          // Prisma would put the statements of one tick into a batch.
          await setImmediate();
          await Promise.allSettled([victim, queued && send(tx, ADD), deadlock()]);
          await send(tx, ADD).catch(ignore);
        });
        await assert.rejects(block, wrongUse(/deadlock/));
        assert.equal(await balance(), 0);
      });
    }

    test(`${name}: a deadlock in an inner block that is not awaited fails the outer one`, async (t) => {
      const { stack, db, knex, balance } = await open(t);
      const deadlock = await prepareDeadlock(knex);
      const entered = Promise.withResolvers<void>();
      const inner = async (tx: Handle) => {
        entered.resolve();
        // The outer function returns meanwhile.
        await setImmediate();
        const victim = send(tx, "UPDATE accounts SET balance = 2 WHERE id = 2");
        await Promise.allSettled([victim, deadlock()]);
        await send(tx, ADD);
      };
      const outer = stack.fenced(db, [fence(1n)], async (tx) => {
        await send(tx, ADD);
        stack.fenced(tx, [fence(1n, "b")], inner).catch(ignore);
        await entered.promise;
      });
      await assert.rejects(outer, wrongUse(/deadlock/));
      assert.equal(await balance(), 0);
    });

    test(`${name}: concurrent statements commit, also after an error that leaves the transaction open`, async (t) => {
      const { stack, db, balance } = await open(t);
      await stack.fenced(db, [fence(1n)], async (tx) => {
        const nested = stack.fenced(tx, [fence(1n, "b")], (inner) => send(inner, ADD));
        await Promise.all([send(tx, "INSERT INTO accounts VALUES (1, 0)").catch(ignore), send(tx, ADD), nested]);
      });
      assert.equal(await balance(), 2);
    });

    // mysql2 refuses blocks that overlap, and Prisma hides a deadlock in the application's own transaction.
    if (name === "mysql2" || name === "prisma") continue;
    test(`${name}: a block that outlives an overlapping one commits nothing after a deadlock`, async (t) => {
      const { stack, db, knex, balance } = await open(t);
      const deadlock = await prepareDeadlock(knex);
      const [inFirst, inSecond] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
      const transaction = stack.begin(db, async (tx) => {
        const first = stack.fenced(tx, [fence(1n)], () => (inFirst.resolve(), inSecond.promise));
        await inFirst.promise;
        await stack.fenced(tx, [fence(1n, "b")], async (own) => {
          inSecond.resolve();
          await first;
          await send(own, ADD);
          const victim = send(own, "UPDATE accounts SET balance = 2 WHERE id = 2");
          await Promise.allSettled([victim, deadlock()]);
          await send(own, ADD).catch(ignore);
        });
      });
      await assert.rejects(transaction, wrongUse(/deadlock/));
      assert.equal(await balance(), 0);
    });
  }
}
