import assert from "node:assert/strict";
import { test } from "node:test";

import { status } from "@grpc/grpc-js";

import { ClientClosedError, type LiveGrant } from "../src/index.js";
import { MemoryCluster } from "../src/testing/index.js";
import { failure, fakeCluster, TOKEN } from "./fake-cluster.js";
import { invalid } from "./support.js";

const grant = (resource: string) => ({ resource, holder: "h", token: { value: TOKEN } });

async function resourcesIn(grants: AsyncIterable<LiveGrant>): Promise<string[]> {
  const resources = [];
  for await (const { resource } of grants) resources.push(resource);
  return resources;
}

test("a list reads each page when it is needed, also after an empty page or a failed attempt", async (t) => {
  const { client, list } = await fakeCluster(t);
  list.next.push(
    () => ({ grants: [grant("p/a")], nextPageToken: "1" }),
    () => ({ nextPageToken: "2" }),
    failure(status.UNAVAILABLE),
    () => ({ grants: [grant("p/b")] }),
  );
  const grants = client.list("p/");
  const { value } = await grants.next();
  assert.deepEqual(value, { resource: "p/a", holder: "h", token: TOKEN });
  assert.equal(JSON.stringify(value), `{"resource":"p/a","holder":"h","token":"${TOKEN}"}`);
  assert.equal(list.requests.length, 1);
  assert.deepEqual(await resourcesIn(grants), ["p/b"]);
  const requests = list.requests.map(({ prefix, pageSize, pageToken }) => `${prefix} ${pageSize} ${pageToken}`);
  assert.deepEqual(requests, ["p/ 100 ", "p/ 1000 1", "p/ 1000 2", "p/ 1000 2"]);
});

test("a refusal, a signal or closing ends a list", async (t) => {
  const { client, list } = await fakeCluster(t);
  list.usually = () => ({ grants: [grant("a"), grant("b")], nextPageToken: "more" });
  list.next.push(failure(status.PERMISSION_DENIED));
  await assert.rejects(client.list("").next(), { code: status.PERMISSION_DENIED, canHaveHadEffect: false });

  const cancellation = new AbortController();
  const [cancelled, closed] = [client.list("", { signal: cancellation.signal }), client.list("")];
  await Promise.all([cancelled.next(), closed.next()]);
  cancellation.abort();
  await assert.rejects(cancelled.next(), { name: "AbortError" });
  await client.close();
  await assert.rejects(resourcesIn(closed), ClientClosedError);
});

test("a prefix has at most 160 Unicode scalars", async () => {
  const client = MemoryCluster.isolated().client();
  for (const prefix of ["", "a ", "😀".repeat(160)]) assert.deepEqual(await resourcesIn(client.list(prefix)), []);
  for (const prefix of ["a".repeat(161), "\ud83d", undefined])
    await assert.rejects(client.list(prefix as string).next(), invalid("prefix"));
});

test("a MemoryCluster lists in the order of bytes, and a later page shows later changes", async () => {
  const cluster = MemoryCluster.isolated();
  const names = [...Array.from({ length: 1200 }, (_, n) => `p/${1000 + n}`), "p/\uff5e", "p/😀"];
  for (const name of ["o", "q", ...names].reverse()) cluster.occupy(name);
  const grants = cluster.client().list("p/");
  assert.equal((await grants.next()).value?.resource, names[0]);
  cluster.revoke(names[99]!);
  cluster.revoke(names[100]!);
  assert.deepEqual(await resourcesIn(grants), [...names.slice(1, 100), ...names.slice(101)]);
});
