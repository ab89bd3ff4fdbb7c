// Single connections of pg and mysql2, and settings of these drivers.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { marksTableSql } from "fencepost/guard";
import * as onMysql from "fencepost/guard/mysql2";
import * as onPg from "fencepost/guard/pg";
import { createPool as createCallbackPool } from "mysql2";
import { createConnection, createPool, type ConnectionOptions } from "mysql2/promise";
import { Client, Pool } from "pg";

import { ADD, database, fence, stale, undone, until, wrongUse } from "./support.js";

async function pgClient(t: TestContext) {
  const observer = await database(t, "postgres");
  const client = new Client(observer.url);
  await client.connect();
  t.after(() => client.end());
  return { ...observer, client };
}

async function mysqlConnection(t: TestContext, options: ConnectionOptions = {}) {
  const observer = await database(t, "mysql");
  const client = await createConnection({ uri: observer.url, ...options });
  t.after(() => client.end());
  return { ...observer, client };
}

const connections = {
  pg: pgClient,
  "pg without getTransactionStatus": async (t: TestContext) => {
    const opened = await pgClient(t);
    Object.assign(opened.client, { getTransactionStatus: undefined });
    return opened;
  },
  mysql2: mysqlConnection as unknown as typeof pgClient,
};

for (const [name, open] of Object.entries(connections)) {
  const { fenced, raiseMark } = (name === "mysql2" ? onMysql : onPg) as typeof onPg;

  test(`${name}: the block begins a transaction on an idle connection, and joins an open one`, async (t) => {
    const { client, balance } = await open(t);
    await assert.rejects(raiseMark(client, fence(1n)), wrongUse(/no open transaction/));
    await fenced(client, fence(1n), (tx) => fenced(tx, fence(1n, "b"), (inner) => inner.query(ADD)));
    assert.equal(await balance(), 1);
    await client.query("BEGIN");
    await fenced(client, fence(1n), (tx) => tx.query(ADD));
    await client.query("ROLLBACK");
    assert.equal(await balance(), 1);
  });

  test(`${name}: a concurrent block, and a statement after the block, are refused`, async (t) => {
    const { client, balance } = await open(t);
    const first = fenced(client, fence(1n), (tx) => ({ tx }));
    await assert.rejects(
      fenced(client, fence(1n, "b"), (tx) => tx.query(ADD)),
      wrongUse(/use a pool/),
    );
    const { tx } = await first;
    assert.throws(() => tx.query(ADD), wrongUse(/block has ended/));
    assert.equal(await balance(), 0);
  });

  for (const joined of [false, true]) {
    test(`${name}: a failed block does not wait for the function of an inner one (joined: ${joined})`, async (t) => {
      const { client, admit, balance } = await open(t);
      const failure = new Error("another task has failed");
      const [entered, signal] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
      const errors: { outer?: unknown; inner?: unknown } = {};
      const waiting = async (own: Client) => {
        await own.query(ADD);
        entered.resolve();
        await signal.promise;
        await own.query(ADD);
      };
      let inner = Promise.resolve();
      if (joined) await client.query("BEGIN");
      fenced(client, fence(1n), async (tx) => {
        inner = fenced(tx, fence(1n, "b"), waiting);
        inner.catch((error: unknown) => (errors.inner = error));
        await entered.promise;
        throw failure;
      }).catch((error: unknown) => (errors.outer = error));
      await until(() => Promise.resolve(errors.outer));
      if (joined) await client.query("ROLLBACK");
      await admit(2n, "b");
      assert.deepEqual(errors, { outer: failure });

      // The late function must not disturb the next transaction of the connection.
      await fenced(client, fence(1n), async (tx) => {
        signal.resolve();
        await assert.rejects(inner, { ...wrongUse(/enclosing/), cause: failure });
        await tx.query(ADD);
      });
      assert.equal(await balance(), 1);
    });
  }

  test(`${name}: an inner block that is still raising its marks leaves nothing after the outer one fails`, async (t) => {
    const { client, knex } = await open(t);
    const failure = new Error("another task has failed");
    const work = t.mock.fn();
    let inner: Promise<unknown> = Promise.resolve();
    const outer = fenced(client, fence(1n), (tx) => {
      inner = fenced(tx, [fence(1n, "b"), fence(1n, "c")], work);
      return Promise.all([inner, Promise.reject(failure)]);
    });
    await assert.rejects(outer, failure);
    await assert.rejects(inner, wrongUse(/enclosing/));
    assert.deepEqual([work.mock.callCount(), await knex("fencing_marks")], [0, []]);
  });
}

test("pg: an admitted token costs one statement, in a table of another schema", async (t) => {
  const { url, knex } = await database(t, "postgres");
  await knex.raw(`CREATE SCHEMA "Locks"; ${marksTableSql("postgres", "Locks.marks")}`);
  const settings = { connectionString: url, binary: true };
  const pool = new Pool(settings);
  t.after(() => pool.end());
  const query = t.mock.method(Client.prototype, "query");
  const options = { table: "Locks.marks", issuer: "prod" };
  const { rows } = await onPg.fenced(pool, { token: 2n, resource: "a" }, options, (tx) => tx.query("SELECT 'x' AS x"));
  assert.deepEqual(rows, [{ x: "x" }]);
  const verbs = query.mock.calls.map((call) => call.arguments[0].split(" ")[0]);
  assert.deepEqual(verbs, ["BEGIN", "INSERT", "SELECT", "COMMIT"]);
  await assert.rejects(
    onPg.fenced(pool, fence(1n), options, () => {}),
    stale,
  );
  assert.equal(pool.idleCount, pool.totalCount);
});

test("pg: release() inside the block does not return an open transaction to the pool", async (t) => {
  const { url, balance } = await database(t, "postgres");
  const pool = new Pool({ connectionString: url, max: 1 });
  t.after(() => pool.end());
  const releasing = onPg.fenced(pool, fence(1n), (tx) => tx.query(ADD).then(() => tx.release()));
  await assert.rejects(releasing, wrongUse(/has ended inside/));
  await pool.query(ADD);
  assert.equal(await balance(), 1);
});

test("mysql2: a concurrent task writes nothing while a refusal ends the transaction", async (t) => {
  const { client, admit, balance } = await mysqlConnection(t);
  await admit(6n);
  await client.beginTransaction();
  const write = async () => {
    for (let writes = 0; writes < 20; writes++) await client.query(ADD);
  };
  await Promise.all([assert.rejects(onMysql.raiseMark(client, fence(5n)), stale), assert.rejects(write, /READ ONLY/)]);
  await assert.rejects(client.commit(), undone);
  assert.equal(await balance(), 0);
});

test("pg: nothing commits after a swallowed lock timeout", async (t) => {
  const { client, knex, balance } = await pgClient(t);
  const holder = await knex.transaction();
  await holder("fencing_marks").insert({ resource: "a", issuer: "prod", token: 1 });
  await client.query(`BEGIN; SET LOCAL lock_timeout = 50; ${ADD}; SAVEPOINT before`);
  await assert.rejects(onPg.raiseMark(client, fence(2n)), { code: "55P03" });
  await assert.rejects(client.query("ROLLBACK TO before"));
  await assert.rejects(client.query("COMMIT"), undone);
  await holder.rollback();
  assert.equal(await balance(), 0);
});

test("mysql2: row shapes, row counts and the character set do not matter", async (t) => {
  const odd = { flags: ["-FOUND_ROWS"], charset: "latin1", supportBigNumbers: false, namedPlaceholders: true };
  for (const shape of [{ rowsAsArray: true }, { nestTables: true }]) {
    const { client, admit } = await mysqlConnection(t, { ...odd, ...shape });
    const [resource, required] = ["é🔒", 2n ** 63n - 1n];
    await admit(required, resource);
    await onMysql.fenced(client, fence(required, resource), () => {});
    await assert.rejects(
      onMysql.fenced(client, fence(required - 1n, resource), () => {}),
      { required },
    );
  }
});

test("mysql2: without autocommit, the block commits, unless a transaction is open", async (t) => {
  const { client, balance } = await mysqlConnection(t);
  await client.query("SET autocommit = 0");
  await onMysql.fenced(client, fence(1n), (tx) => onMysql.fenced(tx, fence(1n, "b"), (inner) => inner.query(ADD)));
  assert.equal(await balance(), 1);
  await client.query(ADD);
  await assert.rejects(
    onMysql.fenced(client, fence(1n), () => {}),
    wrongUse(/raiseMark/),
  );
  await onMysql.raiseMark(client, fence(1n));
  await client.commit();
  assert.equal(await balance(), 2);
});

test("mysql2: both kinds of old snapshot can be retried", async (t) => {
  const { client, admit } = await mysqlConnection(t);
  for (const serverChecks of ["OFF", "ON"]) {
    await client.query(`SET innodb_snapshot_isolation = ${serverChecks}`);
    await client.beginTransaction();
    await client.query("SELECT * FROM accounts");
    await admit(1n);
    await assert.rejects(onMysql.raiseMark(client, fence(1n)), { name: "OldSnapshotError", resource: "a" });
    await client.rollback();
    await onMysql.fenced(client, fence(1n), () => {});
  }
});

test("mysql2: commit() inside the block, and the callback API, are refused", async (t) => {
  const { url, balance } = await database(t, "mysql");
  const [pool, callbacks] = [createPool({ uri: url, connectionLimit: 1 }), createCallbackPool(url)];
  t.after(() => Promise.all([pool.end(), callbacks.promise().end()]));
  const committing = onMysql.fenced(pool, fence(1n), (tx) => tx.query(ADD).then(() => tx.commit()));
  await assert.rejects(committing, wrongUse(/leave commit and rollback/));
  await pool.query(ADD);
  await assert.rejects(
    onMysql.fenced(callbacks as never, fence(1n), () => {}),
    /mysql2\/promise/,
  );
  await onMysql.fenced(callbacks.promise(), fence(1n), (tx) => tx.execute(ADD));
  assert.equal(await balance(), 2);
});
