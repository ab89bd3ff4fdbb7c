// The recipes for PostgreSQL. Each stack has a program that loads the recipe in its argument, reads a lease from each
// line, and prints the result of `Writer` in one line. The programs enable their stack's cache and replica.
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { resolve } from "node:path";
import { createInterface } from "node:readline";
import { test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import { type Bank, testContract, type Writer } from "./contract.js";
import { nextLease } from "./leases.js";
import { withMistake } from "./mistakes.js";
import { balance, connect, newDatabase, psql, server, shortenIdleTimeout, value } from "./postgres.js";

interface Stack {
  interpreter: string;
  program: string;
  recipe: string;
}

const stacks = {
  ActiveRecord: { interpreter: "ruby", program: "writer.rb", recipe: "deposit.rb" },
  PDO: { interpreter: "php", program: "writer.php", recipe: "deposit.php" },
  TypeORM: { interpreter: "node", program: "build/typeorm-writer.js", recipe: "build/typeorm-deposit.js" },
  Sequelize: { interpreter: "node", program: "build/sequelize-writer.js", recipe: "build/sequelize-deposit.js" },
};
const unfenced = /write without a fence/;

// It stands for a replica that is behind: its balance stays 0.
const replica = newDatabase();
psql(replica, "GRANT SELECT ON accounts TO PUBLIC");

function startWriter(t: TestContext, stack: Stack, database: string): Writer & { child: ChildProcess } {
  const connection = { PGHOST: server.host, PGPORT: String(server.port), PGUSER: database, PGDATABASE: database };
  const child = spawn(stack.interpreter, [stack.program, resolve(stack.recipe)], {
    env: { ...process.env, ...connection, REPLICA: replica },
    stdio: ["pipe", "pipe", "inherit"],
  });
  t.after(() => child.kill("SIGKILL"));
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const write: Writer = async (lease) => {
    child.stdin.write(`${JSON.stringify(lease)}\n`);
    const line = await lines.next();
    assert.ok(!line.done, `${stack.program} has exited`);
    return line.value;
  };
  return Object.assign(write, { child });
}

async function newBank(t: TestContext, stack: Stack): Promise<Bank & { database: string }> {
  const database = newDatabase();
  psql(
    database,
    `CREATE TABLE typeorm_cache (id serial, identifier text, time bigint, duration integer, query text, result text);
     ALTER TABLE typeorm_cache OWNER TO ${database}`,
  );
  const client = await connect(t, database);
  return { database, newWriter: () => startWriter(t, stack, database), balance: () => balance(client) };
}

/** Pauses a holder's process in the statement that waits for a table lock of this mode. */
async function freezeHolder(t: TestContext, stack: Stack, mode: string): Promise<void> {
  const bank = await newBank(t, stack);
  const [frozen, next] = [startWriter(t, stack, bank.database), bank.newWriter()];
  for (const write of [frozen, next]) assert.equal(await write(await nextLease()), "written");
  shortenIdleTimeout(bank.database);
  const blocker = await connect(t, bank.database);
  await blocker.query(`BEGIN; LOCK accounts IN ${mode} MODE`);
  const outcome = frozen(await nextLease());
  while (!(await value(blocker, "SELECT pid FROM pg_locks WHERE NOT granted"))) await setTimeout(20);
  frozen.child.kill("SIGSTOP");
  await blocker.query("COMMIT");
  assert.equal(await next(await nextLease()), "written");
  frozen.child.kill("SIGCONT");
  assert.match(await outcome, /connection|already released/i);
  assert.equal(await bank.balance(), 3);
  assert.equal(await frozen(await nextLease()), "written");
  assert.equal(await bank.balance(), 4);
}

for (const [name, stack] of Object.entries(stacks)) {
  testContract(name, (t) => newBank(t, stack), /issuer change refused/);

  test(`${name}: a frozen holder gets an error, commits nothing and survives`, { timeout: 120_000 }, async (t) => {
    await t.test("after its read", (step) => freezeHolder(step, stack, "ACCESS EXCLUSIVE"));
    await t.test("after its write", (step) => freezeHolder(step, stack, "SHARE"));
  });

  test(`${name}: a forgotten call changes nothing`, async (t) => {
    const bank = await newBank(t, { ...stack, recipe: withMistake(stack.recipe, /.*fencepost_fence.*/, "") });
    assert.match(await bank.newWriter()(await nextLease()), unfenced);
    assert.equal(await bank.balance(), 0);
  });

  test(`${name}: the lock of another resource changes nothing`, async (t) => {
    const bank = await newBank(t, stack);
    assert.match(await bank.newWriter()(await nextLease("accounts/2")), unfenced);
    assert.equal(await bank.balance(), 0);
  });
}

for (const [name, mistake, right, wrong] of [
  ["TypeORM", "a call", "manager.query", "dataSource.query"],
  ["TypeORM", "a write", "manager.update", "dataSource.manager.update"],
  ["Sequelize", "a call", "{ bind, transaction }", "{ bind }"],
  ["Sequelize", "a write", "{ transaction }", "{}"],
] as const) {
  test(`${name}: with ${mistake} outside the transaction, the write is refused`, async (t) => {
    const bank = await newBank(t, { ...stacks[name], recipe: withMistake(stacks[name].recipe, right, wrong) });
    assert.match(await bank.newWriter()(await nextLease()), unfenced);
    assert.equal(await bank.balance(), 0);
  });
}

// These also show that the caches and replicas are in use in the tests above.
for (const [name, source, right, wrong] of [
  ["ActiveRecord", "the cache", /exec_query(.*)\n.*clear_query_cache/, "select_value$1"],
  ["TypeORM", "the cache", ", cache: false", ""],
  ["TypeORM", "a replica", "manager.findOneOrFail", "dataSource.manager.findOneOrFail"],
  ["Sequelize", "a replica", "rejectOnEmpty: true, transaction", "rejectOnEmpty: true"],
] as const) {
  test(`${name}: a read from ${source} loses an increment, as the page warns`, async (t) => {
    const bank = await newBank(t, { ...stacks[name], recipe: withMistake(stacks[name].recipe, right, wrong) });
    const [first, second] = [bank.newWriter(), bank.newWriter()];
    for (const write of [first, second, first]) assert.equal(await write(await nextLease()), "written");
    assert.ok(Number(await bank.balance()) < 3);
  });
}
