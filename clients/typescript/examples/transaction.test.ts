// Both forms of a fenced transaction. Set DATABASE_URL to a PostgreSQL database, and run
// `npm run build && npx tsc && node --test build/examples/transaction.test.js`.

import assert from "node:assert/strict";
import { test } from "node:test";

import { marksTableSql, StaleTokenError, type Fences } from "fencepost/guard";
import { fenced, raiseMark } from "fencepost/guard/pg";
import { MemoryCluster } from "fencepost/testing";
import { Client as Connection } from "pg";

const DEPOSIT = "UPDATE accounts SET balance = balance + 10 WHERE id = 1";
const issuer = "memory"; // in production, the issuer of your cluster

/** Lets the guard begin and commit the transaction. */
async function depositInBlock(connection: Connection, lease: Fences): Promise<void> {
  await fenced(connection, lease, { issuer }, (tx) => tx.query(DEPOSIT));
}

/** Raises the mark before its first read or write. */
async function depositInOwnTransaction(connection: Connection, lease: Fences): Promise<void> {
  await connection.query("BEGIN");
  try {
    await raiseMark(connection, lease, { issuer });
    await connection.query(DEPOSIT);
    await connection.query("COMMIT");
  } catch (error) {
    await connection.query("ROLLBACK");
    throw error;
  }
}

for (const deposit of [depositInBlock, depositInOwnTransaction]) {
  test(`${deposit.name} refuses an earlier holder`, async (t) => {
    const client = MemoryCluster.isolated().client();
    const connection = new Connection(process.env.DATABASE_URL);
    await connection.connect();
    t.after(() => Promise.all([client.close(), connection.end()]));
    // These tables disappear with the connection.
    await connection.query("SET search_path = pg_temp; CREATE TABLE accounts AS SELECT 1 AS id, 0 AS balance");
    await connection.query(marksTableSql("postgres"));

    const old = await client.acquire("accounts/1");
    await old.release();
    await client.hold("accounts/1", (lease) => deposit(connection, lease));
    await assert.rejects(deposit(connection, old), StaleTokenError);
    assert.deepEqual((await connection.query("SELECT balance FROM accounts")).rows, [{ balance: 10 }]);
  });
}
