// Drizzle's `tx` after its connection has passed to another task.

import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { sql } from "drizzle-orm";
import type { PgDatabase, PgQueryResultHKT } from "drizzle-orm/pg-core";
import { fenced, raiseMark } from "fencepost/guard/drizzle";

import { drizzleStack, onPostgresJs, pgTables } from "../programs/drizzle.js";
import { ADD, database, fence } from "./support.js";

type Handle = PgDatabase<PgQueryResultHKT>;
type Form = (db: Handle, work: (tx: Handle) => Promise<unknown>) => Promise<unknown>;

const prepare = (tx: Handle) => tx.update(pgTables.accounts).set({ balance: 99 }).prepare("late");
const owners: Record<string, Form> = {
  "a block": (db, work) => fenced(db, fence(1n), work),
  "a savepoint in a block": (db, work) => fenced(db, fence(1n), (tx) => tx.transaction(work)),
  "a nested block": (db, work) => fenced(db, fence(1n), (tx) => fenced(tx, fence(1n), work)),
};
const guests: Record<string, Form> = {
  "a joined block": (db, work) => db.transaction((tx) => fenced(tx, fence(1n), work)),
  raiseMark: (db, work) => db.transaction((tx) => raiseMark(tx, fence(1n)).then(() => work(tx))),
};

for (const [name, form] of Object.entries({ ...owners, ...guests })) {
  test(`Postgres.js: ${name} sends no query after a reconnect`, { timeout: 60_000 }, async (t) => {
    const { url, admit, balance } = await database(t, "postgres");
    const events = new EventEmitter();
    const db = onPostgresJs(url, { max: 1, onclose: () => events.emit("closed"), onnotice() {} });
    t.after(() => db.$client.end({ timeout: 1 }));
    const paused = assert.rejects(
      form(db, async (tx) => {
        const prepared = prepare(tx);
        await tx.execute("SET LOCAL idle_in_transaction_session_timeout = 50");
        await once(events, "resume");
        const late = [tx.execute(ADD), prepared.execute(), tx.transaction((inner) => inner.execute(ADD))];
        events.emit("tried", ...(await Promise.allSettled(late)).map(({ status }) => status));
      }),
    );
    await once(events, "closed");
    await admit(2n);
    // Postgres.js may report the old connection's error to the next query.
    await db.execute(sql`SELECT 1`).catch(() => {});
    const resume = async (current: Handle) => {
      await current.execute(ADD);
      events.emit("resume");
      assert.deepEqual(await once(events, "tried"), ["rejected", "rejected", "rejected"]);
      await paused;
      await setImmediate();
      await current.execute(ADD);
    };
    // A late rollback would end this transaction. Only a block that has begun its own can prevent that.
    await (name in owners ? fenced(db, fence(2n), resume) : resume(db));
    assert.equal(await balance(), 2);
  });
}

for (const driver of ["pg", "postgres.js"] as const) {
  test(`${driver}: a query that was prepared in a block does not run after it`, async (t) => {
    const { url, balance } = await database(t, "postgres");
    const stack = drizzleStack(url, driver);
    t.after(() => stack.close());
    const prepared = await fenced(stack.database, fence(1n), prepare);
    await assert.rejects(prepared.execute(), (error: Error) => /has ended/.test(String(error.cause)));
    assert.equal(await balance(), 0);
  });
}
