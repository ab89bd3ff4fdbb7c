// The application commits by itself, although it has swallowed a refusal, or has not awaited the guard's call.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";

import type { Dialect } from "fencepost/guard";
import * as onKnex from "fencepost/guard/knex";
import * as onMysql from "fencepost/guard/mysql2";
import * as onPg from "fencepost/guard/pg";
import type { Knex } from "knex";
import { createConnection } from "mysql2";
import { Client, Query } from "pg";

import { drizzleStack } from "../programs/drizzle.js";
import type { Body, Stack } from "../programs/interpreter.js";
import { knexStack } from "../programs/knex.js";
import { mysql2Stack } from "../programs/mysql2.js";
import { pgStack } from "../programs/pg.js";
import { prismaStack } from "../programs/prisma.js";
import { ADD, database, DIALECTS, fence, stale, undone, wrongUse } from "./support.js";

const OPTIONS = { timeout: 60_000 };
const ignore = () => {};
const nothing = async () => {};
/** The second mark needs a second statement in SQLite, and the same resource with another token does in all. */
const late = [fence(1n, "A"), fence(6n), fence(5n)];
const foreign = { ...fence(7n), issuer: "test" };

const stacks: [string, readonly Dialect[], (url: string) => Stack<unknown>][] = [
  ["Prisma", DIALECTS, prismaStack],
  ["Knex", DIALECTS, knexStack],
  ["Drizzle", DIALECTS, drizzleStack],
  // With one connection, the next transaction begins as soon as the commit has ended.
  ["Postgres.js", ["postgres"], (url) => drizzleStack(`${url}?max=1`, "postgres.js")],
  ["pg", ["postgres"], pgStack],
  ["mysql2", ["mysql"], (url) => mysql2Stack(`${url}?connectionLimit=1`)],
];

for (const [name, dialects, create] of stacks) {
  for (const dialect of dialects) {
    const open = async (t: TestContext) => {
      const observer = await database(t, dialect);
      const stack = create(observer.url);
      t.after(() => stack.close());
      await observer.admit(6n);
      const save = async (tx: unknown, balance = 7n) => void (await stack.save(tx, balance));
      const begin = (body: Body<unknown>) => stack.begin(stack.database, body);
      const refusedCalls = [
        (tx: unknown) => stack.raise(tx, [fence(5n)]).catch(ignore),
        (tx: unknown) => stack.raise(tx, late).catch(ignore),
        (tx: unknown) => stack.fenced(tx, [foreign], save).catch(ignore),
      ];
      return { ...observer, stack, save, begin, refusedCalls };
    };

    test(`${name} (${dialect}): a refusal that is not awaited fails the commit, and no other`, OPTIONS, async (t) => {
      const { stack, save, begin, refusedCalls, balance } = await open(t);
      let valid = 0n;
      for (const call of refusedCalls) {
        const mistakes: Body<unknown>[] = [
          async (tx) => (void call(tx), await save(tx, 99n)),
          async (tx) => (await save(tx, 99n), void call(tx)),
        ];
        for (const mistake of mistakes) {
          await assert.rejects(begin(mistake));
          assert.equal(await balance(), Number(valid));
          const next = () => begin((tx) => stack.raise(tx, [fence(6n)]).then(() => save(tx, ++valid)));
          if (name === "Postgres.js" || name === "mysql2") await Promise.all([assert.rejects(begin(mistake)), next()]);
          else await next();
          assert.equal(await balance(), Number(valid));
        }
      }
    });

    test(
      `${name} (${dialect}): a refusal that outlives its nested transaction fails the commit`,
      OPTIONS,
      async (t) => {
        const { stack, save, begin, balance } = await open(t);
        const forgetting = (inner: unknown) => Promise.resolve(void stack.fenced(inner, late, save).catch(ignore));
        await assert.rejects(
          begin(async (tx) => (await save(tx), await stack.savepoint(tx, forgetting).then(ignore, ignore))),
        );
        assert.equal(await balance(), 0);
      },
    );

    test(`${name} (${dialect}): the commit waits for a valid call that is not awaited`, OPTIONS, async (t) => {
      const { stack, save, begin, admit, balance } = await open(t);
      await begin((tx) => Promise.resolve(void stack.raise(tx, [fence(8n)])));
      await assert.rejects(admit(7n), stale);
      const slow = (tx: unknown) => setTimeout(50).then(() => save(tx));
      await begin((tx) => Promise.resolve(void stack.fenced(tx, [fence(8n)], slow)));
      assert.equal(await balance(), 7);
    });

    test(`${name} (${dialect}): a block writes nothing after its owner has rolled back`, OPTIONS, async (t) => {
      const { stack, save, begin, balance } = await open(t);
      const failure = new Error("another task has failed");
      const [entered, resume] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
      let block: Promise<unknown> = Promise.resolve();
      const owner = begin(async (tx) => {
        const work = (own: unknown) => (entered.resolve(), resume.promise.then(() => save(own, 99n)));
        block = assert.rejects(stack.fenced(tx, [fence(6n)], work));
        await entered.promise;
        throw failure;
      });
      await assert.rejects(owner, failure);
      await begin(async (tx) => (await save(tx), resume.resolve(), void (await block)));
      assert.equal(await balance(), 7);
    });

    test(`${name} (${dialect}): a swallowed refusal fails the commit of earlier writes`, OPTIONS, async (t) => {
      const { stack, save, begin, refusedCalls, balance } = await open(t);
      const [refused] = refusedCalls;
      const endings: ((tx: unknown) => Promise<unknown>)[] = [
        ...refusedCalls,
        (tx) => refused(tx).then(() => refused(tx)),
        (tx) => refused(tx).then(() => save(tx).catch(ignore)),
        (tx) => stack.savepoint(tx, (inner) => stack.fenced(inner, late, save).then(ignore)).catch(ignore),
      ];
      for (const ending of endings) await assert.rejects(begin((tx) => save(tx).then(() => ending(tx).then(ignore))));
      assert.equal(await balance(), 0);
      await begin(save);
      assert.equal(await balance(), 7);
    });

    if (dialect === "sqlite") continue;
    test(`${name} (${dialect}): a read waits for the mark of a call that is not awaited`, OPTIONS, async (t) => {
      const { stack, begin, knex } = await open(t);
      const called = Promise.withResolvers<void>();
      const { reader } = await onKnex.fenced(knex, fence(6n), async (trx) => {
        await trx.raw(ADD);
        const reader = begin(async (tx) => {
          const raised = stack.raise(tx, [fence(7n)]);
          called.resolve();
          assert.equal(await stack.read(tx), 1n);
          await raised;
        });
        // The delay gives the read the time to overtake the mark.
        await called.promise.then(() => setTimeout(100));
        return { reader };
      });
      await reader;
    });
  }
}

async function pgClient(t: TestContext) {
  const observer = await database(t, "postgres");
  const client = new Client(observer.url);
  await client.connect();
  t.after(() => client.end());
  await observer.admit(6n);
  return { ...observer, client };
}

test("pg: a transaction without writes can commit after refusals, but cannot write", OPTIONS, async (t) => {
  const { client, balance } = await pgClient(t);
  const refusals = [
    () => assert.rejects(onPg.raiseMark(client, late), stale),
    () => assert.rejects(onPg.raiseMark(client, foreign, { issuer: "prod" }), { name: "ForeignTokenError" }),
  ];
  for (const refuse of refusals) {
    await client.query("BEGIN; SELECT * FROM accounts FOR UPDATE");
    await onPg.raiseMark(client, fence(1n, "b"));
    await refuse();
    await assert.rejects(onPg.raiseMark(client, fence(5n)));
    await assert.rejects(client.query(ADD));
    await client.query("COMMIT");

    await client.query(`BEGIN; ${ADD}`);
    await refuse();
    await assert.rejects(client.query("COMMIT"), undone);
  }
  assert.deepEqual([await balance(), Object.hasOwn(client, "query")], [0, false]);
});

test("pg: a refusal does not wait for another session's change of the schema", OPTIONS, async (t) => {
  const { client, knex } = await pgClient(t);
  await knex.transaction(async (migration) => {
    await migration.raw("REINDEX TABLE accounts; LOCK TABLE accounts");
    await client.query("BEGIN; SET LOCAL lock_timeout = '1s'");
    await assert.rejects(onPg.raiseMark(client, fence(5n)), stale);
    await client.query("COMMIT");
  });
});

test("pg: the server itself fails a commit that the guard does not recognize", OPTIONS, async (t) => {
  const { client, balance } = await pgClient(t);
  await client.query(`BEGIN; ${ADD}`);
  await assert.rejects(onPg.raiseMark(client, fence(5n)), stale);
  await assert.rejects(client.query("/* traced */ COMMIT"), /a refusal has undone the writes/);
  await client.query(`/* traced */ BEGIN; ${ADD}`);
  await client.query("COMMIT");
  assert.equal(await balance(), 1);
});

test("Postgres.js: a transaction without writes can commit after a refusal in a savepoint", OPTIONS, async (t) => {
  const { url, admit } = await database(t, "postgres");
  const stack = drizzleStack(url, "postgres.js");
  t.after(() => stack.close());
  await admit(6n);
  await stack.begin(stack.database, (tx) =>
    assert.rejects(stack.savepoint(tx, (inner) => stack.fenced(inner, late, nothing).then(ignore))),
  );
});

test("pg: callbacks and query objects keep their place behind the mark", OPTIONS, async (t) => {
  const { client, balance } = await pgClient(t);
  await client.query(`BEGIN; ${ADD}`);
  const refused = assert.rejects(onPg.raiseMark(client, fence(5n)), stale);
  const write = new Query(ADD);
  assert.equal(client.query(write), write);
  const failed = new Promise((resolve) => write.on("error", resolve));
  const committed = new Promise((resolve) => client.query("COMMIT", resolve));
  await refused;
  assert.match(String(await failed), /read-only/);
  assert.match(String(await committed), undone.message);
  assert.equal(await balance(), 0);
});

test("mysql2: the callback API waits for the guard, and a refusal ends with its transaction", OPTIONS, async (t) => {
  const { url, admit, balance } = await database(t, "mysql");
  const connection = createConnection(url);
  const client = connection.promise();
  t.after(() => client.end());
  await admit(6n);
  await client.beginTransaction();
  const refused = assert.rejects(onMysql.raiseMark(connection.promise(), fence(5n)), stale);
  const emitted = new Promise((resolve) => connection.query(ADD).on("error", resolve));
  const executed = assert.rejects(client.execute(ADD), /READ ONLY/);
  await assert.rejects(promisify(connection.commit.bind(connection))(), undone);
  await Promise.all([refused, executed]);
  assert.match(String(await emitted), /READ ONLY/);
  assert.deepEqual([await balance(), Object.hasOwn(connection, "query")], [0, false]);

  await client.beginTransaction();
  await assert.rejects(onMysql.raiseMark(client, fence(5n)), stale);
  await client.reset();
  for (const text of ["SET autocommit = 0", ADD, "COMMIT"]) await client.query(text);
  assert.equal(await balance(), 1);
});

for (const dialect of DIALECTS) {
  test(`Knex (${dialect}): commit() reports a refusal, and does not wait for its own block`, OPTIONS, async (t) => {
    const { knex, admit, balance } = await database(t, dialect);
    await admit(6n);
    const refused = async (writes: boolean) => {
      const trx = await knex.transaction();
      if (writes) await trx.raw(ADD);
      onKnex.raiseMark(trx, fence(5n)).catch(ignore);
      await trx.commit();
    };
    await assert.rejects(refused(true), undone);
    // Only PostgreSQL can tell that nothing was written.
    if (dialect === "postgres") await refused(false);
    assert.equal(await balance(), 0);

    const trx = await knex.transaction();
    await assert.rejects(
      onKnex.fenced(trx, fence(6n), () => trx.commit().then(nothing)),
      /already complete/,
    );
  });
}

for (const dialect of ["postgres", "mysql"] as const) {
  test(`Knex (${dialect}): a connection in a transaction is refused, and keeps it`, OPTIONS, async (t) => {
    const { knex, admit, balance } = await database(t, dialect);
    await admit(6n);
    const pool = knex.client as Knex.Client;
    const connection: unknown = await pool.acquireConnection();
    const send = (text: string) => knex.raw(text).connection(connection);
    const add = (token: bigint) =>
      onKnex.fenced(knex, fence(token), { transaction: { connection } }, (trx) => trx.raw(ADD).then(ignore));
    try {
      for (const text of ["BEGIN", ADD]) await send(text);
      for (const token of [5n, 6n]) await assert.rejects(add(token), wrongUse(/in a transaction already/));
      await send("ROLLBACK");
      await add(6n);
    } finally {
      await pool.releaseConnection(connection);
    }
    assert.equal(await balance(), 1);
  });
}
