// Transactions that raise several marks, and MySQL's check of the snapshot.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer, type AddressInfo } from "node:net";
import { test, type TestContext } from "node:test";

import { drizzle } from "drizzle-orm/mysql2";
import type { Dialect, Fence } from "fencepost/guard";
import * as onDrizzle from "fencepost/guard/drizzle";
import * as onKnex from "fencepost/guard/knex";
import * as onMysql from "fencepost/guard/mysql2";
import * as onPrisma from "fencepost/guard/prisma";
import type { Knex } from "knex";
import { createConnection } from "mysql2/promise";

import { drizzleStack } from "../programs/drizzle.js";
import type { Stack } from "../programs/interpreter.js";
import { knexStack } from "../programs/knex.js";
import { mysql2Stack } from "../programs/mysql2.js";
import { pgStack } from "../programs/pg.js";
import { prismaClient, prismaStack } from "../programs/prisma.js";
import { database, fence, stale, until, type Database } from "./support.js";

/** Otherwise the pool of Prisma's driver opens, checks and resets connections at any time. */
const QUIET_POOL = "?connectionLimit=1&noControlAfterUse=true&minDelayValidation=600000";
const nothing = async () => {};
const oldSnapshot = (resource: string) => ({ name: "OldSnapshotError", resource, isTemporary: true });
const group = (token: bigint, size: number, prefix = "r") =>
  Array.from({ length: size }, (_, n) => fence(token, prefix + String(n).padStart(5, "0")));

/** Returns a proxy that records what clients send, and counts how often they send after the server has answered. */
async function countingProxy(t: TestContext, target: string) {
  const url = new URL(target);
  const port = Number(url.port);
  const proxy = { url: "", roundTrips: 0, sent: "", rewrite: (packet: Buffer): Buffer => packet };
  const server = createServer({ noDelay: true }, (client) => {
    const upstream = connect({ host: url.hostname, port, noDelay: true });
    let isAnswered = true;
    upstream.on("data", () => (isAnswered = true)).on("error", () => client.destroy());
    client.on("error", () => upstream.destroy());
    client.on("end", () => upstream.end());
    client.on("data", (packet: Buffer) => {
      if (isAnswered) proxy.roundTrips += 1;
      isAnswered = false;
      proxy.sent += packet.toString("latin1");
      upstream.write(proxy.rewrite(packet));
    });
    upstream.pipe(client);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  url.port = String((server.address() as AddressInfo).port);
  return Object.assign(proxy, { url: url.href });
}

/** Imitates a MySQL server whose BEGIN takes the snapshot. A packet has a header of four bytes, and 3 means a query. */
function withSnapshotAtBegin(packet: Buffer): Buffer {
  if (!/^(begin|start transaction);?$/i.test(packet.toString("latin1", 5))) return packet;
  const query = "START TRANSACTION WITH CONSISTENT SNAPSHOT";
  return Buffer.concat([Buffer.from([query.length + 1, 0, 0, 0, 3]), Buffer.from(query)]);
}

/** Lets `begin` wait for a holder of the mark "a", and expects the refusal of its snapshot. */
async function assertRefusedAfterWaiting({ knex, admit }: Database, begin: () => Promise<unknown>): Promise<void> {
  await admit(1n);
  const waiting = async () => {
    const [[{ Status }]] = await knex.raw<[{ Status: string }[]]>("SHOW ENGINE INNODB STATUS");
    return /^TRANSACTIONS$.*^LOCK WAIT/ms.test(Status);
  };
  const { refused } = await onKnex.fenced(knex, fence(1n), async () => {
    const refused = assert.rejects(begin(), oldSnapshot("a"));
    await until(waiting);
    return { refused };
  });
  await refused;
}

async function marksOf({ knex }: Database): Promise<Record<string, number>> {
  const rows = await knex<{ resource: string | Buffer; token: string }>("fencing_marks");
  return Object.fromEntries(rows.map(({ resource, token }) => [String(resource), Number(token)]));
}

const stacks: [string, Dialect[], (url: string) => Stack<unknown>][] = [
  ["Prisma", ["postgres", "mysql"], prismaStack],
  ["Prisma with useTextProtocol", ["mysql"], (url) => prismaStack(url + QUIET_POOL, true)],
  ["Knex", ["postgres", "mysql"], knexStack],
  ["Drizzle", ["postgres", "mysql"], drizzleStack],
  ["Postgres.js", ["postgres"], (url) => drizzleStack(url, "postgres.js")],
  ["pg", ["postgres"], pgStack],
  ["mysql2", ["mysql"], mysql2Stack],
];

for (const [name, dialects, create] of stacks) {
  for (const dialect of dialects) {
    const open = async (t: TestContext) => {
      const observer = await database(t, dialect);
      const proxy = await countingProxy(t, observer.url);
      const stack = create(proxy.url);
      t.after(() => stack.close());
      const raise = (fences: Fence[]) => stack.fenced(stack.database, fences, nothing);
      return { observer, proxy, stack, raise };
    };

    // By default, Prisma's driver for MySQL prepares and closes each statement, in a varying number of round trips.
    if (name !== "Prisma" || dialect !== "mysql") {
      test(`${name} (${dialect}): 1,000 marks take as few round trips as one`, async (t) => {
        const { proxy, stack, raise } = await open(t);
        const count = async (run: () => Promise<unknown>) => {
          await run();
          proxy.roundTrips = 0;
          await run();
          return proxy.roundTrips;
        };
        const forMarks = dialect === "mysql" ? 3 : 1;
        // Besides BEGIN and COMMIT, Drizzle checks that a transaction of Postgres.js can commit.
        const expected = forMarks + (name === "Postgres.js" ? 3 : 2);
        for (const size of [1, 1000]) assert.equal(await count(() => raise(group(1n, size))), expected);
        assert.equal(await count(() => raise([...group(1n, 2), ...group(1n, 2)])), expected);
        let round = 0;
        const withNew = () => raise([...group(1n, 2), fence(1n, `new ${round++}`)]);
        assert.equal(await count(withNew), expected);
        const joined = (size: number) => () =>
          stack.begin(stack.database, (tx) => stack.raise(tx, group(1n, size)).then(nothing));
        // With mysql2, alone or in Drizzle, the guard first asks whether a transaction is open.
        const forState = dialect === "mysql" && ["mysql2", "Drizzle"].includes(name) ? 1 : 0;
        for (const size of [1, 1000]) assert.equal(await count(joined(size)), forMarks + forState + 2);
      });
    }

    test(`${name} (${dialect}): a group names its first refusal, and stores nothing`, async (t) => {
      const { observer, stack, raise } = await open(t);
      await raise([fence(1n, "a"), fence(8n, "c"), fence(9n, "e"), { ...fence(1n, "f"), issuer: "test" }]);
      const before = await marksOf(observer);
      const fences = [..."fedcba"].map((resource) => fence(5n, resource));
      const first = { ...stale, presented: 5n, required: 8n, resource: "c" };
      await assert.rejects(raise(fences), first);
      await assert.rejects(raise([fence(5n, "a"), fence(5n, "f")]), { name: "ForeignTokenError", expected: "test" });
      let joined: Promise<unknown> = Promise.resolve();
      await stack
        .begin(stack.database, (tx) => (joined = stack.raise(tx, fences)).then(nothing, nothing))
        .catch(nothing);
      await assert.rejects(joined, first);
      assert.deepEqual(await marksOf(observer), before);
    });

    test(`${name} (${dialect}): a resource with two tokens or issuers is presented twice`, async (t) => {
      const { observer, raise } = await open(t);
      await raise([fence(1n, "b"), fence(5n), fence(5n), fence(7n)]);
      await assert.rejects(raise([fence(8n), fence(9n), fence(8n)]), { ...stale, required: 9n });
      await assert.rejects(raise([fence(8n), { ...fence(8n), issuer: "test" }]), { name: "ForeignTokenError" });
      assert.deepEqual(await marksOf(observer), { a: 7, b: 1 });
    });

    test(`${name} (${dialect}): names stay text, and a group may exceed the limits of a statement`, async (t) => {
      const { observer, stack, raise } = await open(t);
      const names = ["'", "\\", "\\'; --", "?", "$1", "$&", '"{a,b}"', "NULL", ":name", "A", "a", "é🔒"];
      const odd = names.map((resource) => fence(2n, resource));
      await raise(odd);
      for (const one of odd) await assert.rejects(raise([{ ...one, token: 1n }]), stale);
      assert.deepEqual(Object.keys(await marksOf(observer)).sort(), names.sort());

      const large = group(3n, 2001, "🔒".repeat(155));
      await raise(large);
      await stack.begin(stack.database, (tx) => stack.raise(tx, large).then(nothing));
      await assert.rejects(raise(large.with(2000, { ...large[2000], token: 2n })), stale);
      assert.equal(Object.values(await marksOf(observer)).filter((token) => token === 3).length, large.length);
    });

    if (dialect !== "mysql") continue;

    // With several primaries, a savepoint after the mark can make the server forget that it has rolled back.
    test(`${name}: a block that begins its transaction sets no savepoint`, async (t) => {
      const { proxy, raise } = await open(t);
      await raise([fence(1n)]);
      assert.match(proxy.sent, /fencing_marks.*commit/is);
      assert.doesNotMatch(proxy.sent, /savepoint/i);
    });

    test(`${name}: an old snapshot is refused if BEGIN has taken it`, async (t) => {
      const { observer, proxy, raise } = await open(t);
      proxy.rewrite = withSnapshotAtBegin;
      await assertRefusedAfterWaiting(observer, () => raise([fence(1n)]));
    });

    for (const event of ["BEFORE INSERT", "AFTER UPDATE"]) {
      test(`${name}: no block runs with an old snapshot that a trigger has taken ${event}`, async (t) => {
        const { observer, raise } = await open(t);
        await observer.admit(1n, "0");
        await observer.knex.raw(`CREATE TRIGGER reading ${event} ON fencing_marks FOR EACH ROW
          SELECT COUNT(*) INTO @accounts FROM accounts`);
        await assertRefusedAfterWaiting(observer, () => raise([fence(1n, "0"), fence(1n)]));
      });
    }

    test(`${name}: a refused group with a new mark causes no deadlock`, async (t) => {
      const { observer, raise } = await open(t);
      const { knex, admit } = observer;
      await admit(5n, "b");
      const inserts = () => knex("information_schema.processlist").whereRaw("db = DATABASE() AND info LIKE 'INSERT%'");
      const outcomes = await onKnex.fenced(knex, fence(6n, "b"), async () => {
        const late = assert.rejects(raise([fence(5n, "a"), fence(5n, "b")]), stale);
        await until(async () => (await inserts()).length === 1);
        const valid = onKnex.fenced(knex, [fence(7n, "a"), fence(7n, "b")], nothing);
        await until(async () => (await inserts()).length === 2);
        return [late, valid];
      });
      await Promise.all(outcomes);
    });

    test(`${name}: a joined group names the first mark that is newer than its snapshot`, async (t) => {
      const { observer, stack, raise } = await open(t);
      await raise([fence(1n, "a"), fence(1n, "b")]);
      // The snapshot has an outdated row of the first, and no row of the second.
      for (const resource of ["b", "c"]) {
        const late = async (tx: unknown) => {
          await stack.read(tx);
          await observer.admit(1n, resource);
          const fences = [..."abcd"].map((resource) => fence(1n, resource));
          await stack.fenced(tx, fences, nothing);
        };
        await assert.rejects(stack.begin(stack.database, late), oldSnapshot(resource));
      }
    });
  }
}

for (const [name, ...changes] of [
  ["system versioning", "ALTER TABLE fencing_marks ADD SYSTEM VERSIONING"],
  [
    "a trigger that changes each row",
    "ALTER TABLE fencing_marks ADD changes INT NOT NULL DEFAULT 0",
    "CREATE TRIGGER counting BEFORE UPDATE ON fencing_marks FOR EACH ROW SET NEW.changes = OLD.changes + 1",
  ],
]) {
  test(`MySQL: a table of marks with ${name} is refused`, async (t) => {
    const { url, knex, admit } = await database(t, "mysql");
    await admit(5n, "a");
    for (const change of changes) await knex.raw(change);
    const withoutFoundRows = () => mysql2Stack(`${url}?flags=-FOUND_ROWS`);
    const creators = stacks.filter(([, dialects]) => dialects.includes("mysql")).map(([, , create]) => create);
    for (const create of [...creators, withoutFoundRows]) {
      const stack: Stack<unknown> = create(url);
      t.after(() => stack.close());
      for (const fences of [[fence(6n, "a")], [fence(6n, "a"), fence(6n, "b")]]) {
        const raised = stack.fenced(stack.database, fences, nothing);
        await assert.rejects(raised, /system versioning changes the rows of `fencing_marks`/);
      }
    }
    assert.deepEqual(await knex("fencing_marks").where("token", "<>", 5), []);
  });
}

for (const [name, ...changes] of [
  [
    "a timestamp of the last change",
    "ALTER TABLE fencing_marks ADD changed TIMESTAMP(6) NULL ON UPDATE CURRENT_TIMESTAMP(6)",
  ],
  ["an unsigned count", "ALTER TABLE fencing_marks MODIFY admissions BIGINT UNSIGNED NOT NULL"],
  ["no primary key", "ALTER TABLE fencing_marks DROP PRIMARY KEY, ADD UNIQUE (resource)"],
  [
    "the text columns of an ORM",
    "ALTER TABLE fencing_marks MODIFY resource VARCHAR(191) CHARSET utf8mb4, MODIFY issuer VARCHAR(191) NOT NULL",
  ],
]) {
  test(`MySQL: a table of marks with ${name} admits only valid tokens`, async (t) => {
    const { knex } = await database(t, "mysql");
    for (const change of changes) await knex.raw(change);
    const forms = [
      (fences: Fence[]) => onKnex.fenced(knex, fences, nothing),
      (fences: Fence[]) => knex.transaction((trx) => onKnex.raiseMark(trx, fences)),
    ];
    for (const raise of forms) {
      await raise([fence(5n, "a"), fence(5n, "é")]);
      await raise([fence(5n, "A"), fence(5n, "é")]);
      await assert.rejects(raise([fence(4n, "a")]), stale);
      await assert.rejects(raise([fence(6n, "a"), fence(4n, "é")]), stale);
    }
  });
}

test("MySQL: at SERIALIZABLE, a group locks no mark of another resource", async (t) => {
  const { knex, admit } = await database(t, "mysql");
  await admit(1n, "other");
  for (const size of [2, 1000]) {
    await onKnex.fenced(knex, group(1n, size), nothing);
    const work = async (trx: Knex.Transaction) => {
      await onKnex.raiseMark(trx, group(1n, size));
      await knex.raw("SELECT * FROM fencing_marks WHERE resource = 'other' FOR UPDATE NOWAIT");
    };
    await knex.transaction(work, { isolationLevel: "serializable" });
  }
});

test("MariaDB: the server's own refusal of a group's snapshot blames no single mark", async (t) => {
  const { knex, admit } = await database(t, "mysql");
  const [settings] = await knex.raw<[unknown[]]>("SHOW VARIABLES LIKE 'innodb_snapshot_isolation'");
  if (settings.length === 0) return t.skip("the server does not check snapshots");
  const late = async (trx: Knex.Transaction) => {
    await trx.raw("SET innodb_snapshot_isolation = ON");
    await trx("accounts");
    await admit(1n, "b");
    await onKnex.raiseMark(trx, [fence(1n, "a"), fence(1n, "b")]);
  };
  await assert.rejects(knex.transaction(late), { name: "OldSnapshotError", message: /of a or of a later resource/ });
});

/** Transactions that the guard begins, but that can have a snapshot before its first statement. */
const earlyReaders: Record<string, (t: TestContext, url: string) => Promise<unknown>> = {
  "Drizzle with a consistent snapshot"(t, url) {
    const db = drizzle(url);
    t.after(() => db.$client.end());
    const transaction = { isolationLevel: "repeatable read", withConsistentSnapshot: true } as const;
    return onDrizzle.fenced(db, fence(1n), { transaction }, nothing);
  },
  "an extension of Prisma that reads first"(t, url) {
    const base = prismaClient(url);
    t.after(() => base.$disconnect());
    const $transaction = (work: (tx: unknown) => Promise<void>) =>
      base.$transaction((tx) => tx.account.count().then(() => work(tx)));
    return onPrisma.fenced(base.$extends({ client: { $transaction } }), fence(1n), nothing);
  },
  async "a connection of mysql2 that another task uses"(t, url) {
    const connection = await createConnection(url);
    t.after(() => connection.end());
    const query = connection.query.bind(connection);
    t.mock.method(connection, "query", (text: string) =>
      query(text).finally(() => text === "BEGIN" && query("SELECT * FROM accounts")),
    );
    return onMysql.fenced(connection, fence(1n), nothing);
  },
};

for (const [name, begin] of Object.entries(earlyReaders)) {
  test(`${name} is refused if it has waited for the previous holder`, async (t) => {
    const observer = await database(t, "mysql");
    await assertRefusedAfterWaiting(observer, () => begin(t, observer.url));
  });
}
