// The MemoryCluster, and what needs no more than it: handles, nested holds and the output of leases.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";

import { Client, LeaseLostError, NotAcquiredError } from "../src/index.js";
import { MemoryCluster } from "../src/testing/index.js";
import { closeAtOnce, invalid, runScript, steppable, until } from "./support.js";

const WAIT = { waitMs: 50_000 };

function memory() {
  const cluster = MemoryCluster.isolated();
  const client = cluster.client();
  return { cluster, client, isFree: async (resource: string) => !(await client.inspect(resource)).grant };
}

test("clients of a MemoryCluster wait in order, and tokens increase across clusters", async () => {
  const { cluster, client } = memory();
  assert.ok(client instanceof Client);
  const tokens = [BigInt(Date.now() - 1) * 1000n - 1_700_000_000_000_000n, cluster.occupy("a", "other")];
  await assert.rejects(client.acquire("a"), { name: "NotAcquiredError", holder: "other" });
  await assert.rejects(client.acquire("a", { waitMs: 1 }), NotAcquiredError);
  const holds = [client, cluster.client()].map((each) => each.hold("a", WAIT, ({ token }) => token));
  await until(async () => (await client.inspect("a")).waiters === 2);
  cluster.revoke("a");
  tokens.push(...(await Promise.all(holds)), MemoryCluster.isolated().occupy("a"));
  assert.ok(tokens.slice(1).every((token, index) => token > tokens[index]!));
  assert.throws(() => cluster.occupy(""), invalid("resource"));
});

test("an isolated cluster has its own issuer and low tokens", async () => {
  const clock = BigInt(Date.now()) * 1000n;
  const describe = (cluster: MemoryCluster) =>
    cluster.client().hold("a", ({ issuer, token }) => [issuer, token >= clock]);
  assert.deepEqual(await describe(MemoryCluster.isolated()), ["memory", false]);
  assert.deepEqual(await describe(MemoryCluster.isolated({ issuer: "prod" })), ["prod", false]);
  assert.throws(() => MemoryCluster.isolated({ issuer: "" }), invalid("issuer"));
});

for (const end of ["revoke", "occupy"] as const) {
  test(`a holder has lost its lease when ${end} returns`, async () => {
    const { cluster, client } = memory();
    const hold = client.hold("a", (lease) => {
      cluster[end]("a");
      assert.ok(lease.signal.aborted);
    });
    await assert.rejects(hold, /LeaseLostError.*revoked/);
  });
}

test("a loop of holds in memory lets timers run", async () => {
  const { client } = memory();
  let hasFired = false;
  setTimeout(() => (hasFired = true));
  for (let holds = 0; !hasFired; holds++) await client.hold("a", () => assert.ok(holds < 10_000));
});

test("a handle is released at the end of its block, or once by release", async () => {
  const { client, isFree } = memory();
  {
    await using lease = await client.acquire("a");
    await using group = await client.acquireAll(["b", "c"]);
    await using slot = await client.acquireSlot("s", 1);
    assert.deepEqual([lease.resource, group.leases.length, slot.resource], ["a", 2, "s/slots/0"]);
    await lease.release();
    assert.deepEqual([await isFree("a"), await isFree("b")], [true, false]);
  }
  assert.deepEqual([await isFree("b"), await isFree("s/slots/0")], [true, true]);
});

for (const checks of [false, true]) {
  test(`a block that ${checks ? "checks" : "ignores"} its lost lease throws the loss itself`, async () => {
    const { cluster, client } = memory();
    await assert.rejects(async () => {
      await using lease = await client.acquire("a");
      cluster.revoke("a");
      if (checks) lease.check();
    }, LeaseLostError);
  });
}

test("a block that the signal interrupts has the loss in the field error", async () => {
  const { client } = memory();
  const block = async () => {
    await using lease = await client.acquire("a", { atMostMs: 100 });
    await sleep(50_000, null, { signal: lease.signal });
  };
  await assert.rejects(block, (thrown: Error & { error: unknown; suppressed: Error }) => {
    assert.deepEqual([thrown.name, thrown.suppressed.name], ["SuppressedError", "AbortError"]);
    return thrown.error instanceof LeaseLostError;
  });
});

test("a block that has used the signal fails after a later loss", async () => {
  const { cluster, client } = memory();
  await assert.rejects(async () => {
    await using lease = await client.acquire("a");
    await sleep(1, null, { signal: lease.signal });
    cluster.revoke("a");
  }, LeaseLostError);
});

for (const [method, alternative, args] of [
  ["acquire", "hold", ["a"]],
  ["acquireSlot", "holdSlot", ["a", 1]],
  ["acquireAll", "holdAll", [["a"]]],
] as const) {
  test(`${method} refuses a function, and points to ${alternative}`, async (t) => {
    const { client, isFree } = memory();
    t.after(() => closeAtOnce(client));
    const untyped = client[method].bind(client) as (...args: unknown[]) => Promise<unknown>;
    const expected = { name: "InvalidArgumentError", field: "work", message: new RegExp(`use ${alternative}$`) };
    for (const options of [[], [{}]]) await assert.rejects(untyped(...args, ...options, assert.fail), expected);
    assert.deepEqual([await isFree("a"), await isFree("a/slots/0")], [true, true]);
  });
}

test("the refusal of a nested hold names its resource, and repeats no outer work", async () => {
  const { cluster, client } = memory();
  cluster.occupy("inner");
  let runs = 0;
  const work = () => (runs++, client.hold("inner", () => {}));
  const expected = { name: "NotAcquiredError", resource: "inner" };
  await assert.rejects(client.elect("outer", work), expected);
  await assert.rejects(client.holdSlot("outer", 2, WAIT, work), expected);
  await assert.rejects(client.holdAll(["outer"], WAIT, work), expected);
  assert.equal(runs, 3);
});

test("JSON and inspect show exact tokens, and errors keep their message", async () => {
  const { cluster, client } = memory();
  const json = (value: unknown) => JSON.parse(JSON.stringify(value)) as unknown;
  await using group = await client.acquireAll(["a"]);
  const { resource, holder, token, issuer } = group.lease("a");
  assert.deepEqual(json(group), { leases: [{ resource, holder, token: String(token), issuer }] });
  for await (const current of client.holders("a")) {
    for (const text of [inspect(group), JSON.stringify(current), JSON.stringify(await client.inspect("a"))]) {
      assert.ok(text.includes(String(token)), text);
    }
    break;
  }
  cluster.occupy("b", "h");
  const error = (await client.acquire("b").catch((error: unknown) => error)) as Error;
  assert.deepEqual(json(error), { name: "NotAcquiredError", message: "b is held by h", resource: "b", holder: "h" });
  assert.equal(structuredClone(error).message, error.message);
});

test("the error for an endpoint omits its password", () => {
  assert.throws(() => new Client({ endpoints: "http://user:secret@host" }), /contains "host"/);
});

test("a listener that throws stops no renewal", async () => {
  const output = await runScript(`
    const client = require("../src/testing").MemoryCluster.isolated().client();
    const renewals = require("node:test").mock.method(require("../src/lease").Grant.prototype, "renewed");
    process.on("uncaughtException", ({ message }) => console.log(message));
    client.hold("a", { ttlMs: 600000 }, async () => {
      const lost = await client.acquire("b", { ttlMs: 60000 });
      lost.signal.addEventListener("abort", () => { throw new Error("thrown"); });
      const later = Date.now() + 300000;
      Date.now = () => later;
      while (!renewals.mock.callCount()) await require("timers/promises").setTimeout(5);
    }).then(() => console.log("held"));`);
  assert.equal(output, "thrown\nheld");
});

test("the maximum hold moves from now, also for a group and for a hold that had none", async (t) => {
  const client = MemoryCluster.isolated().client();
  t.after(() => closeAtOnce(client));
  const step = steppable(t, Date);
  const lease = await client.acquire("a", { ttlMs: 86_400_000, atMostMs: 100_000 });
  for (let n = 0; n < 3; n++) {
    step(60_000);
    client.moveAtMost(lease, 100_000);
  }
  assert.throws(() => client.moveAtMost(lease, -1), { field: "atMostMs" });
  step(100_000);
  assert.throws(() => client.moveAtMost(lease, 100_000), { name: "LeaseLostError" });

  const group = await client.acquireAll(["b", "c"], { ttlMs: 86_400_000 });
  client.moveAtMost(group, 1);
  await until(async () => !(await client.inspect("b")).grant && !(await client.inspect("c")).grant);
  await assert.rejects(group.release(), /maximum hold of 1 ms/);
});

test("a MemoryCluster ignores the pinned cluster of the environment", async (t) => {
  const { env } = process;
  t.after(() => (process.env = env));
  process.env = { ...env, FENCEPOST_CLUSTER_ID: "b".repeat(32) };
  assert.equal(await memory().client.hold("a", () => "held"), "held");
});

test("a plain hold is refused while a shared lock of its name is in use", async () => {
  const cluster = MemoryCluster.isolated();
  const client = cluster.client();
  const refusal = { message: /is in use as a shared lock/, isTemporary: false, canHaveHadEffect: false };
  const plain = () => assert.rejects(client.elect("a", assert.ok), refusal);
  await client.holdShared("a", () => client.holdShared("a", plain).then(plain));
  await client.holdExclusive("a", plain);
  for (const end of ["shared/x", "shared/01", "shared/256", "exclusive/x", "b/exclusive", "exclusive/shared/0"]) {
    cluster.occupy(`a/${end}`);
  }
  await client.hold("a", () => {});
});

test("both sides of a shared lock wait for a plain hold of its name, but not for its minimum", async () => {
  const client = MemoryCluster.isolated().client({ timeoutMs: 30 });
  const refusal = { name: "CallFailedError", message: /plain lock/, isTemporary: true, canHaveHadEffect: false };
  const plain = await client.acquire("a", { atLeastMs: 600_000, releaseOnMarkFailed: true });
  const waiters = [client.holdShared("a", WAIT, () => {}), client.holdExclusive("a", WAIT, () => {})];
  for (const options of [{}, { waitMs: 30 }]) {
    await assert.rejects(client.holdShared("a", options, assert.ok), refusal);
    await assert.rejects(client.holdExclusive("a", options, assert.ok), refusal);
  }
  await Promise.all([plain.release(), ...waiters]);
});
