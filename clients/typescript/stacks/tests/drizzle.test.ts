// The drivers of Drizzle that differ from a pool.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { sql } from "drizzle-orm";
import { drizzle as onBetterSqlite } from "drizzle-orm/better-sqlite3";
import { drizzle as onMysql2 } from "drizzle-orm/mysql2";
import { drizzle as onPg } from "drizzle-orm/node-postgres";
import { drizzle as onProxy } from "drizzle-orm/pg-proxy";
import { GuardedTable } from "fencepost/guard";
import { fenced, raiseMark } from "fencepost/guard/drizzle";
import { createConnection } from "mysql2/promise";
import { Client } from "pg";

import { pgTables } from "../programs/drizzle.js";
import { MemoryCache } from "./drizzle-cache.js";
import { ADD, database, fence, stale, wrongUse } from "./support.js";

const add = sql.raw(ADD);

async function synchronous(t: TestContext) {
  const observer = await database(t, "sqlite");
  const db = onBetterSqlite(observer.file);
  t.after(() => db.$client.close());
  return { ...observer, db };
}

test("better-sqlite3: both forms are synchronous", async (t) => {
  const { db, balance } = await synchronous(t);
  const changes: number = fenced(db, fence(5n), (tx) => tx.run(add).changes);
  db.transaction((tx) => (raiseMark(tx, fence(6n)), fenced(tx, fence(1n, "b"), (inner) => inner.run(add))));
  assert.throws(() => fenced(db, fence(5n), (tx) => tx.run(add)), stale);
  assert.throws(() => fenced(db, fence(6n), { table: "absent" }, () => {}), { name: "MissingTableError" });
  assert.throws(() => raiseMark(db, fence(6n)), wrongUse(/no open transaction/));
  assert.throws(
    () => db.transaction((tx) => tx.transaction((inner) => raiseMark(inner, fence(6n)))),
    wrongUse(/nested/),
  );
  assert.deepEqual([changes, await balance()], [1, 2]);
});

test("better-sqlite3: a function that waits writes nothing", async (t) => {
  const { db, balance } = await synchronous(t);
  const refused = wrongUse(/synchronous/);
  assert.throws(() => fenced(db, fence(1n), async (tx) => tx.run(await Promise.resolve(add))), refused);
  let late: Promise<unknown> = Promise.resolve();
  assert.throws(() => fenced(db, fence(1n), (tx) => (tx.run(add), (late = late.then(() => tx.run(add))))), refused);
  await assert.rejects(late, refused);
  const { ended } = db.transaction((tx) => ({ ended: tx }));
  assert.throws(() => raiseMark(ended, fence(1n)), wrongUse(/no open transaction/));
  assert.equal(await balance(), 0);
});

test("better-sqlite3: after a refusal, no handle commits a write", async (t) => {
  const { db, admit, balance } = await synchronous(t);
  await admit(6n);
  const swallowing = (tx: Parameters<Parameters<typeof db.transaction>[0]>[0]) => {
    tx.run(add);
    assert.throws(() => raiseMark(tx, fence(5n)), stale);
    assert.throws(() => tx.run(add), stale);
    db.run(add);
  };
  assert.throws(() => fenced(db, fence(1n, "b"), swallowing), stale);
  assert.throws(() => db.transaction(swallowing), /FOREIGN KEY/);
  const swallowingOutside: typeof swallowing = (tx) => {
    assert.throws(() => tx.transaction((inner) => fenced(inner, fence(5n), () => {})), stale);
    tx.run(add);
  };
  assert.throws(() => db.transaction(swallowingOutside), /FOREIGN KEY/);
  assert.throws(
    () => db.transaction((tx) => (tx.run(add), tx.transaction((inner) => fenced(inner, fence(5n), () => {})))),
    stale,
  );
  assert.throws(() => db.transaction((tx) => (tx.run(add), fenced(db, fence(5n), () => {}))), stale);
  assert.deepEqual([await balance(), db.$client.inTransaction], [0, false]);
  fenced(db, fence(6n), (tx) => tx.run(add));
  assert.equal(await balance(), 1);
});

for (const dialect of ["postgres", "mysql"] as const) {
  test(`a single connection has one transaction at a time (${dialect})`, async (t) => {
    const { url, balance } = await database(t, dialect);
    const client = dialect === "mysql" ? await createConnection(url) : new Client(url);
    if (client instanceof Client) await client.connect();
    t.after(() => client.end());
    const db = client instanceof Client ? onPg(client) : (onMysql2(client) as never);

    const first = fenced(db, fence(1n), (tx) => tx.execute(add));
    await assert.rejects(
      fenced(db, fence(1n, "b"), () => {}),
      wrongUse(/use a pool/),
    );
    await first;
    await assert.rejects(
      db.transaction(() => fenced(db, fence(1n), () => {})),
      wrongUse(/pass the tx/),
    );
    // The commit of Drizzle's second transaction would end the first.
    await assert.rejects(fenced(db, fence(1n), () => db.transaction((tx) => tx.execute(add))));
    const { ended } = await db.transaction((tx) => Promise.resolve({ ended: tx }));
    await assert.rejects(raiseMark(ended, fence(1n)), wrongUse(/no open transaction/));
    await db.execute(add);
    assert.equal(await balance(), 2);
  });

  for (const single of [false, true]) {
    test(`a refusal that is swallowed or not awaited fails the commit (${dialect}, single: ${single})`, async (t) => {
      const { url, admit, balance } = await database(t, dialect);
      const pool = dialect === "mysql" ? (onMysql2(url) as never) : onPg(url);
      const client = dialect === "mysql" ? await createConnection(url) : new Client(url);
      if (client instanceof Client) await client.connect();
      t.after(() => Promise.all([pool.$client.end(), client.end()]));
      const db = !single ? pool : client instanceof Client ? onPg(client) : (onMysql2(client) as never);
      await admit(6n);

      type Tx = Parameters<Parameters<typeof db.transaction>[0]>[0];
      const ignore = () => {};
      const calls = [
        (tx: Tx, token: bigint) => raiseMark(tx, [fence(token), fence(1n, "A")]).catch(ignore),
        (tx: Tx, token: bigint) => fenced(tx, fence(token), ignore).catch(ignore),
      ];
      for (const call of calls) {
        const mistakes = [
          async (tx: Tx) => (void call(tx, 5n), await tx.execute(add).catch(ignore)),
          async (tx: Tx) => (await tx.execute(add), void call(tx, 5n)),
          async (tx: Tx) => (await tx.execute(add), await call(tx, 5n)),
        ];
        for (const mistake of mistakes) await assert.rejects(db.transaction<unknown>(mistake), stale);
        await db.transaction(async (tx) => (await tx.execute(add), void call(tx, 6n)));
      }
      assert.equal(await balance(), calls.length);
    });
  }

  test(`the owner's rollback ends a block that has joined, and frees the connection (${dialect})`, async (t) => {
    const { url, balance } = await database(t, dialect);
    const db = dialect === "mysql" ? (onMysql2(url) as never) : onPg(url);
    t.after(() => db.$client.end());
    const failure = new Error("another task has failed");
    let block: Promise<unknown> = Promise.resolve();
    const owner: Promise<unknown> = db.transaction(
      (tx) =>
        new Promise((_, reject) => {
          block = fenced(tx, fence(1n), () => (reject(failure), owner.catch(() => tx.execute(add))));
        }),
    );
    await assert.rejects(owner, failure);
    await assert.rejects(block);
    await db.execute(add);
    assert.equal(await balance(), 1);
  });
}

test("a nested block on the outer handle waits for the outer block", async (t) => {
  const db = onPg({ connection: { connectionString: (await database(t, "postgres")).url, lock_timeout: 100 } });
  t.after(() => db.$client.end());
  await assert.rejects(
    fenced(db, fence(1n), () => fenced(db, fence(1n), () => {})),
    (error: Error) => /lock timeout/.test(String(error.cause)),
  );
});

test("a driver without transactions runs nothing", async () => {
  const db = onProxy(() => assert.fail("a statement was sent"));
  await assert.rejects(
    fenced(db, fence(1n), () => assert.fail("the block has run")),
    /Transactions are not supported/,
  );
});

test("the transaction has its type and options, and the guard in the row points to fenced()", async (t) => {
  const db = onPg((await database(t, "postgres")).url, { schema: pgTables });
  t.after(() => db.$client.end());
  const balance: number | undefined = await fenced(
    db,
    fence(1n),
    { transaction: { isolationLevel: "serializable" } },
    async (tx) => {
      assert.deepEqual((await tx.execute("SHOW transaction_isolation")).rows, [
        { transaction_isolation: "serializable" },
      ]);
      // @ts-expect-error The schema has no such table.
      assert.equal(tx.query.absent, undefined);
      const write = new GuardedTable("accounts").update(tx as never, { token: 1n, key: { id: 1 } });
      await assert.rejects(write, /use fenced\(\) of fencepost\/guard\/drizzle/);
      return (await tx.query.accounts.findFirst())?.balance;
    },
  );
  assert.equal(balance, 0);
});

test("a block reads past the cache, and its writes still invalidate it", async (t) => {
  const { url, balance } = await database(t, "postgres");
  const client = new Client(url);
  await client.connect();
  const cache = new MemoryCache();
  const [pooled, single] = [onPg(url, { cache }), onPg(client, { cache })];
  const { accounts } = pgTables;
  const read = async (db: Pick<typeof pooled, "select">) =>
    Number((await db.select().from(accounts).orderBy(accounts.id))[0].balance);
  try {
    for (const db of [pooled, single]) {
      const cached = await read(db);
      await client.query(ADD);
      assert.equal(await read(db), cached);
      await db.transaction((tx) => fenced(tx, fence(5n), async () => assert.equal(await read(tx), cached + 1)));
      await fenced(db, fence(5n), async (tx) => {
        await fenced(tx, fence(5n), () => read(tx));
        await tx.update(accounts).set({ balance: sql`${(await read(tx)) + 1}` });
      });
      assert.deepEqual([await read(db), await balance()], [cached + 2, cached + 2]);
      assert.equal(cache.results.size, 1);
    }
  } finally {
    await Promise.all([pooled.$client.end(), client.end()]);
  }
});
