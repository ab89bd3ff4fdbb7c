import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { runInThisContext } from "node:vm";

import type { Client } from "../src/index.js";
import { MemoryCluster } from "../src/testing/index.js";
import { closeAtOnce, collectWarnings, invalid, runScript, until } from "./support.js";

test("only handles that are never awaited cause a warning", async (t) => {
  const warnings = collectWarnings(t);
  const client = MemoryCluster.isolated().client();
  t.after(() => closeAtOnce(client));
  const later = client.acquire("later");
  await client.acquire("awaited");
  await Promise.all([client.acquire("together")]);
  await later;
  void [client.acquire("a"), client.acquireAll(["b"]), client.acquireSlot("c", 1)];
  await until(() => warnings.length >= 3);
  const resources = warnings.map((text) => /^(\w+) stays locked, but its handle was never awaited/.exec(text)?.[1]);
  assert.deepEqual(resources.sort(), ["a", "b", "c"]);
});

const KEPT = { atLeastMs: 600_000, keepAfterFailure: true };
const NAMES_SYNTAX = { ...invalid("lease"), message: /`await using lease = await / };
const HANDLES: Record<string, (client: Client, ticket: string) => Promise<AsyncDisposable>> = {
  acquire: (client) => client.acquire("a", KEPT),
  acquireSlot: (client) => client.acquireSlot("a", 1, KEPT),
  acquireAll: (client) => client.acquireAll(["a", "b"], KEPT),
  acquireShared: (client) => client.acquireShared("a"),
  acquireExclusive: (client) => client.acquireExclusive("a", KEPT),
  resume: (client, ticket) => client.resume(ticket, KEPT),
  "acquire with a catch": (client) => client.acquire("a", KEPT).catch(assert.fail),
};

for (const [method, acquire] of Object.entries(HANDLES)) {
  test(`a declaration that lacks an await releases the lock of ${method} before any work`, async (t) => {
    collectWarnings(t);
    for (const declaration of [
      "using lease = await acquire()",
      "await using lease = acquire()",
      "using lease = acquire()",
    ]) {
      const kinds: string[] = [];
      const client = MemoryCluster.isolated().client({ listener: ({ kind }) => void kinds.push(kind) });
      t.after(() => closeAtOnce(client));
      const ticket = method === "resume" ? await client.hold("a", (lease) => client.detach(lease, 600_000)) : "";
      // Node runs this syntax itself, as it does after it has stripped the types.
      const run = runInThisContext(`async (acquire) => { ${declaration}; throw new Error("the work ran"); }`) as (
        acquire: () => unknown,
      ) => Promise<void>;
      await assert.rejects(
        run(() => acquire(client, ticket)),
        NAMES_SYNTAX,
      );
      await until(() => kinds.filter((kind) => kind === "released").length > (ticket ? 1 : 0));
      await until(async () => (await client.list("").next()).done);
    }
  });
}

test("the compiler refuses a declaration that lacks an await, and its output fails too", async () => {
  const cluster = MemoryCluster.isolated();
  const client = cluster.client();
  await assert.rejects(async () => {
    // @ts-expect-error -- It needs `await using`.
    using lease = await client.acquire("a");
    lease.check();
  }, NAMES_SYNTAX);
  // The failure of this acquire must not become an unhandled rejection.
  cluster.occupy("busy");
  await assert.rejects(async () => {
    // @ts-expect-error -- It needs a second `await`.
    await using lease = client.acquire("busy"); // eslint-disable-line @typescript-eslint/await-thenable -- as above
    await lease;
  }, NAMES_SYNTAX);
  await client.close();
});

test("copying or logging a handle and its promise releases nothing", async () => {
  const promise = MemoryCluster.isolated().client().acquire("a");
  await using lease = await promise;
  for (const value of [promise, lease]) {
    inspect(value, { showHidden: true });
    for (const key of Reflect.ownKeys(value)) Reflect.get(value, key);
  }
  lease.check();
});

test("a failed hold that is not awaited is an unhandled rejection", async () => {
  const output = await runScript(`process.on("unhandledRejection", ({ name }) => console.log(name));
    const cluster = require("../src/testing").MemoryCluster.isolated(), client = cluster.client();
    cluster.occupy("a");
    client.hold("a"), client.hold("a", () => {}), client.acquire("a");`);
  assert.equal(output, "InvalidArgumentError\nNotAcquiredError\nNotAcquiredError");
});

test("a hold that has waited for its own client says so, and names both possible causes", async (t) => {
  const warnings = collectWarnings(t);
  const cluster = MemoryCluster.isolated();
  const client = cluster.client();
  const message = /this client holds s\/slots\/0, either in a concurrent task or in an outer hold$/;
  await client.holdSlot("s", 1, async ({ resource }) => {
    for (const options of [{}, { waitMs: 1 }]) {
      await assert.rejects(client.acquire(resource, options), { name: "NotAcquiredError", message });
      await assert.rejects(client.acquireAll(["a", resource], options), message);
      await assert.rejects(client.acquireSlot("s", 1, options), message);
    }
    await assert.rejects(client.elect(resource, { signal: AbortSignal.timeout(1) }, () => {}));
    assert.match(warnings.join(), message);
  });
  cluster.occupy("s/slots/0");
  await assert.rejects(client.acquire("s/slots/0"), /is held by occupant$/);
});
