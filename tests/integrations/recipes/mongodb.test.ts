// The recipe for MongoDB, on a replica set of three members.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import { type ClientSession, type CommandStartedEvent, type Db, MongoClient } from "mongodb";
import { type Bank, testContract } from "./contract.js";
import type { Lease } from "./lease.js";
import { nextLease } from "./leases.js";
import { withMistake } from "./mistakes.js";
import { deposit } from "./mongodb-deposit.js";
import { fenced, ForeignTokenError, StaleTokenError } from "./mongodb-fenced.js";

async function initiateReplicaSet(): Promise<MongoClient> {
  const hosts = ["127.0.0.1:27017", "127.0.0.1:27018", "127.0.0.1:27019"];
  const first = new MongoClient(`mongodb://${hosts[0]}`, { directConnection: true });
  const members = hosts.map((host, _id) => ({ _id, host }));
  await first.db("admin").command({ replSetInitiate: { _id: "recipes", members } });
  await first.close();
  // The recipe must override these defaults.
  const url = `mongodb://${hosts.join()}/?w=1&readPreference=secondaryPreferred&readConcernLevel=local`;
  return new MongoClient(url, { monitorCommands: true, serverSelectionTimeoutMS: 90_000 });
}

const client = await initiateReplicaSet();
after(() => client.close());
const primary = { readPreference: "primary" } as const;

async function newDatabase(collections = ["entries", "fencing_marks"]): Promise<Db> {
  const db = client.db(randomUUID());
  for (const name of collections) await db.createCollection(name, { writeConcern: { w: 3 } });
  return db;
}

async function outcome(transaction: Promise<unknown>): Promise<string> {
  try {
    await transaction;
    return "written";
  } catch (error) {
    if (error instanceof StaleTokenError) return "stale";
    return error instanceof ForeignTokenError ? "foreign" : String(error);
  }
}

async function newBank(): Promise<Bank> {
  const db = await newDatabase(["accounts"]);
  const accounts = db.collection<{ _id: number; balance: number }>("accounts");
  await accounts.insertOne({ _id: 1, balance: 0 }, { writeConcern: { w: 3 } });
  return {
    newWriter: () => (lease) => outcome(deposit(db, lease, 1)),
    balance: async () => (await accounts.findOne({}, primary))?.balance,
  };
}

/** Adds an entry with the next number. Entries are separate documents, so transactions can conflict only on the mark. */
async function append(db: Db, session: ClientSession): Promise<void> {
  const entries = db.collection("entries");
  await entries.insertOne({ number: (await entries.countDocuments({}, { session })) + 1 }, { session });
}

function numbers(db: Db): Promise<number[]> {
  const entries = db.collection<{ number: number }>("entries").find({}, primary).sort("number");
  return entries.map((entry) => entry.number).toArray();
}

/** Pauses `first` after its fence, until `second` has ended or met a conflict. Returns the outcomes of both. */
async function race(db: Db, first: Lease, second: Lease, fence = fenced): Promise<unknown[]> {
  let rival: Promise<string> | undefined;
  const paused = fence(db, first, async (session) => {
    if (!rival) {
      const conflict = new Promise((resolve) => client.once("commandFailed", resolve));
      rival = outcome(fence(db, second, (other) => append(db, other)));
      await Promise.race([rival, conflict]);
    }
    await append(db, session);
  });
  return [await outcome(paused), await rival];
}

async function raceInSecondTransaction(fence: typeof fenced): Promise<number[]> {
  const [db, older, newer] = [await newDatabase(), await nextLease(), await nextLease()];
  await fence(db, older, (session) => append(db, session));
  assert.deepEqual(await race(db, older, newer, fence), ["written", "written"]);
  return numbers(db);
}

testContract("MongoDB", newBank, /^foreign$/);

test("a newer holder waits for the second transaction of an older one", async () => {
  assert.deepEqual(await raceInSecondTransaction(fenced), [1, 2, 3]);
});

test("without the counter, the older holder commits after the newer one", async () => {
  const file = withMistake("build/mongodb-fenced.js", ", $inc: { counter: 1 }", "");
  const recipe = (await import(file)) as { fenced: typeof fenced };
  assert.deepEqual(await raceInSecondTransaction(recipe.fenced), [1, 2, 2]);
});

test("the loser of a race for the first mark is checked against the winner", async () => {
  const [older, winner, newer] = [await nextLease(), await nextLease(), await nextLease()];
  for (const [loser, expected, entries] of [
    [older, "stale", [1]],
    [newer, "written", [1, 2]],
    [await nextLease("accounts/1", "other"), "foreign", [1]],
  ] as const) {
    const db = await newDatabase();
    assert.deepEqual(await race(db, winner, loser), ["written", expected]);
    assert.deepEqual(await numbers(db), entries);
  }
});

test("a race that creates the collection of marks admits no stale token", async () => {
  const db = await newDatabase(["entries"]);
  assert.deepEqual(await race(db, await nextLease(), await nextLease()), ["stale", "written"]);
  assert.deepEqual(await numbers(db), [1]);
});

test("an invalid lease and failed work leave nothing behind", async () => {
  const [db, lease] = [await newDatabase(), await nextLease()];
  async function failingWork(session: ClientSession): Promise<void> {
    await append(db, session);
    throw new Error("the work failed");
  }
  for (const change of [{ token: "0" }, { token: String(2n ** 63n) }, { resource: "" }, { issuer: "" }]) {
    await assert.rejects(fenced(db, { ...lease, ...change }, failingWork), /invalid lease/);
  }
  await assert.rejects(fenced(db, lease, failingWork), /the work failed/);
  assert.deepEqual(await numbers(db), []);
  assert.equal(await db.collection("fencing_marks").countDocuments({}, primary), 0);
});

test("the transaction overrides the client's read and write concerns", async () => {
  const db = await newDatabase();
  const commands: { readConcern?: { level: string }; writeConcern?: { w: unknown } }[] = [];
  const record = (event: CommandStartedEvent): number => commands.push(event.command);
  client.on("commandStarted", record);
  await fenced(db, await nextLease(), (session) => append(db, session));
  client.off("commandStarted", record);
  assert.equal(commands.at(0)?.readConcern?.level, "snapshot");
  assert.equal(commands.at(-1)?.writeConcern?.w, "majority");
});

// With the default limits, this takes up to 90 s. The driver of the next holder must not give up before then.
test("the server aborts the transaction of a frozen holder, which is then stale", async () => {
  async function freeze(hasWritten: boolean): Promise<void> {
    const [db, older, newer] = [await newDatabase(), await nextLease(), await nextLease()];
    const frozen = fenced(db, older, async (session) => {
      if (hasWritten) await append(db, session);
      await fenced(db, newer, (other) => append(db, other));
      if (!hasWritten) await append(db, session);
    });
    await assert.rejects(frozen, StaleTokenError);
    assert.deepEqual(await numbers(db), [1]);
  }
  await Promise.all([freeze(false), freeze(true)]);
});

test("the retry after a failover checks the token again", async () => {
  const [db, older, newer] = [await newDatabase(), await nextLease(), await nextLease()];
  const interrupted = fenced(db, older, async (session) => {
    await append(db, session);
    await client.db("admin").command({ replSetStepDown: 60 }, primary);
    await fenced(db, newer, (other) => append(db, other));
  });
  await assert.rejects(interrupted, StaleTokenError);
  assert.deepEqual(await numbers(db), [1]);
});
