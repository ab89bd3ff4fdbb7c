// The core of the fenced transaction, on SQLite. The tests in stacks/ use real ORMs and servers.

import assert from "node:assert/strict";
import { test } from "node:test";

import initSqlJs from "sql.js";

import { responseTo } from "../src/guard/admission.js";
import { marksTableSql, type Fences, type MarkOptions } from "../src/guard/index.js";
import { parseBlock, parseMarks } from "../src/guard/transactions/arguments.js";
import { controlOf, controlsTransaction, firstValue, type Statement } from "../src/guard/transactions/statement.js";
import { raiseOnly, runBlock, type Transaction } from "../src/guard/transactions/transaction.js";
import { MemoryCluster } from "../src/testing/index.js";
import { invalid } from "./support.js";

const fence = (token: bigint, resource = "a", issuer = "prod") => ({ token, resource, issuer });

async function open(schema = marksTableSql("sqlite")) {
  const sqlite = new (await initSqlJs()).Database().run(schema);
  const [sent, aborts] = [[] as Statement[], [] as Error[]];
  const transaction: Transaction = {
    dialect: "sqlite",
    identity: sqlite,
    nested: false,
    run: (statement) => (
      sent.push(statement),
      Promise.resolve(sqlite.exec(statement.text, statement.values)[0]?.values)
    ),
    abort: ({ reason }) => (aborts.push(reason), Promise.reject(new Error("the rollback has failed"))),
  };
  const raise = (fences: Fences, options?: MarkOptions) => raiseOnly(transaction, parseMarks(fences, options));
  return { transaction, raise, sent, aborts };
}

test("an admitted token costs one statement, and a lower one is refused with exact numbers", async () => {
  const { raise, sent, aborts } = await open();
  const [presented, required] = [2n ** 63n - 2n, 2n ** 63n - 1n];
  for (const token of [9n, 9n, 10n, required]) await raise(fence(token));
  assert.deepEqual([sent.length, aborts.length], [4, 0]);
  await assert.rejects(raise(fence(presented)), { name: "StaleTokenError", presented, required });
  assert.equal(aborts.length, 1);
});

test("the first token decides the issuer, unless the guard has one", async () => {
  const { raise } = await open();
  await raise({ token: 5n, resource: "a" }, { issuer: "the prod" });
  const foreign = { name: "ForeignTokenError", presented: "test", expected: "the prod" };
  for (const token of [4n, 5n, 6n]) await assert.rejects(raise(fence(token, "a", "test")), foreign);
  await assert.rejects(raise(fence(4n, "new", "test"), { issuer: "the prod" }), foreign);
});

test("a refusal has its resource, and names it in a group, but not in a response", async () => {
  const { raise } = await open();
  await raise(fence(5n, "b"));
  const message = "stale fencing token: presented 4, required at least 5";
  await assert.rejects(raise(fence(4n, "b")), { resource: "b", message });
  await assert.rejects(raise([fence(4n, "b"), fence(4n)]), { resource: "b", message: `${message} (resource b)` });
  for (const options of [{}, { issuer: "prod" }]) {
    const refused = raise([fence(5n), fence(5n, "b", "test")], options);
    await assert.rejects(refused, { resource: "b", message: /by "prod" \(resource b\)$/ });
    assert.doesNotMatch(String(await refused.catch((error) => responseTo(error)?.body)), /\(resource|undefined/);
  }
});

test("the error for a mark that a test has left says how to recover", async () => {
  const { raise } = await open();
  await MemoryCluster.isolated()
    .client()
    .hold("a", (lease) => raise(lease));
  await assert.rejects(raise(fence(5n, "a", "prod")), /"memory"; if a test has left this mark, .* TRIGGER USER\)$/);
  await assert.rejects(raise(fence(5n, "b", "memory"), { issuer: "prod" }), /fenced by "prod"$/);
});

test("the marks of a group or a list are raised in the order of their UTF-8 bytes", async () => {
  const { raise, sent } = await open();
  const names = ["Z", "a", "\u{FF5E}", "\u{1F512}"];
  await raise(names.toReversed().map((name) => fence(1n, name)));
  await MemoryCluster.isolated()
    .client()
    .holdAll(["c", "b"], (group) => raise(group));
  assert.deepEqual(
    sent.map(({ values }) => values[0]),
    [...names, "b", "c"],
  );
});

test("a missing table names the command, and an ignored write is no admission", async () => {
  const { raise } = await open(`${marksTableSql("sqlite")};
    CREATE TRIGGER ignoring BEFORE INSERT ON fencing_marks BEGIN SELECT RAISE(IGNORE); END`);
  const message = /`fencepost guard sql --dialect sqlite --guard-table marks --no-triggers`/;
  await assert.rejects(raise(fence(1n), { table: "marks" }), { name: "MissingTableError", message });
  await assert.rejects(raise(fence(1n)), /has not stored a valid token/);
});

test("in MySQL, a missing schema counts as a missing table", async () => {
  const { transaction } = await open();
  for (const errno of [1049, 1146]) {
    const run = () => Promise.reject(Object.assign(new Error("not found"), { errno }));
    const refused = raiseOnly({ ...transaction, dialect: "mysql", identity: {}, run }, parseMarks(fence(1n)));
    await assert.rejects(refused, { name: "MissingTableError" });
  }
});

test("a block rejects with a refusal that it has swallowed, and the next block starts afresh", async () => {
  const { transaction, raise } = await open();
  const block = <T>(work: () => T) => runBlock(transaction, "owner", parseMarks(fence(5n)), work);
  await assert.rejects(
    block(() => raise(fence(4n)).catch(() => {})),
    { name: "StaleTokenError" },
  );
  assert.equal(await block(() => "result"), "result");
});

test("invalid arguments are refused by name", () => {
  for (const fences of [[], { leases: [] }, undefined, 5n, [null]]) {
    assert.throws(() => parseMarks(fences as Fences), invalid("fences"));
  }
  assert.throws(() => parseMarks({ token: 1n, resource: "a" }), invalid("issuer"));
  assert.throws(() => parseMarks(fence(1 as never)), invalid("token"));
  assert.throws(() => parseMarks(fence(1n, "")), invalid("resource"));
  for (const table of ["", "a.b.c", "a?", "1a", "a\n", "a".repeat(64)]) {
    assert.throws(() => parseMarks(fence(1n), { table }), invalid("table"));
  }
  assert.throws(() => parseBlock(fence(1n), [{ transaction: {} }, () => {}]), invalid("transaction"));
  assert.throws(() => parseBlock(fence(1n), [() => {}, {}] as never), invalid("work"));
  assert.throws(() => marksTableSql("oracle" as never), invalid("dialect"));
});

test("the table's definition takes the dialect names of the command", () => {
  assert.equal(marksTableSql("postgresql"), marksTableSql("postgres"));
  assert.equal(marksTableSql("mariadb"), marksTableSql("mysql"));
});

test("results are read in any shape of row", () => {
  for (const row of [{ mark: "é" }, ["é"], { "": { mark: Buffer.from("é") } }]) assert.equal(firstValue([row]), "é");
  assert.equal(firstValue([]), undefined);
});

test("a statement that begins or ends a transaction is known by its first words", () => {
  const texts = ["Start Transaction READ ONLY", " commit;", "END", "ROLLBACK AND CHAIN", "abort", "ENDLESS"];
  assert.deepEqual(texts.map(controlOf), ["begin", "commit", "commit", "rollback", "rollback", undefined]);
});

test("savepoints do not count as the end of a transaction", () => {
  for (const text of ["BEGIN", " commit;", "ROLLBACK AND CHAIN", "start  transaction"])
    assert.ok(controlsTransaction(text), text);
  for (const text of ["ROLLBACK TO a", "rollback work to savepoint a", "BEGIN NOT ATOMIC END", "SELECT 'commit'"]) {
    assert.ok(!controlsTransaction(text), text);
  }
});
