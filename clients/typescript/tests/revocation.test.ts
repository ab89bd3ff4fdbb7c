import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { EndedHow } from "../src/gen/fencepost/v1/issuer_pb.js";
import { fakeCluster, granted, outcome, resourcesOf, TTL_MS } from "./fake-cluster.js";
import { collectWarnings, steppable, until } from "./support.js";

const REVOKED = { name: "LeaseLostError", reason: "revoked" };
const refuse = () => ({ outcomes: [outcome("ended", { how: EndedHow.REVOKED })] });

test("close waits for revoked work, and then releases its lock despite the minimum", async (t) => {
  const { client, renew, release } = await fakeCluster(t);
  const warnings = collectWarnings(t);
  const handle = await client.acquire("a", { atLeastMs: TTL_MS, keepAfterFailure: true });
  renew.usually = refuse;
  steppable(t, Date)(TTL_MS * 0.34);
  await once(handle.signal, "abort");
  const other = await client.acquire("other");
  const closed = client.close();
  await once(other.signal, "abort");
  await assert.rejects(other.release(), { reason: "closed" });
  assert.equal(await Promise.race([closed, setImmediate("waits")]), "waits");
  assert.deepEqual(resourcesOf(release), ["other"]);
  await assert.rejects(handle.release(), REVOKED);
  await closed;
  assert.deepEqual([resourcesOf(release), warnings], [["other", "a"], []]);
});

test("close waits for a revoked lease until its deadline", async (t) => {
  const { client, renew, release } = await fakeCluster(t);
  const handle = await client.acquire("a", { ttlMs: TTL_MS });
  const step = steppable(t, Date);
  renew.usually = refuse;
  step(TTL_MS * 0.34);
  await once(handle.signal, "abort");
  const closed = client.close();
  assert.equal(await Promise.race([closed, setImmediate("waits")]), "waits");
  step(TTL_MS);
  await closed;
  assert.deepEqual(resourcesOf(release), []);
});

test("a grant that is revoked before its claim is released", async (t) => {
  const { client, acquire, renew, release } = await fakeCluster(t);
  acquire.usually = () => granted({ replayed: true });
  renew.usually = refuse;
  await assert.rejects(client.acquire("a"), /REVOKED/);
  await until(() => release.requests.length === 1);
});

test("a last renewal is finished only after the work", async (t) => {
  const { client, renew } = await fakeCluster(t);
  const options = { atLeastMs: TTL_MS, keepAfterFailure: true };
  await client.hold("returned", options, () => {});
  client.moveAtMost(await client.acquire("hung", options), 0);
  await until(() => renew.requests.length === 2);
  assert.deepEqual(
    renew.requests.map(({ items }) => items[0]?.finished),
    [true, false],
  );
});
