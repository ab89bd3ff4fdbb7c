// Names and addresses that change. The nodes need 127.0.0.0/8, as in Linux.

import assert from "node:assert/strict";
import { promises } from "node:dns";
import { test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import { status } from "@grpc/grpc-js";

import type { ClientOptions } from "../src/index.js";
import { failure, fakeCluster, noResponse, TTL_MS } from "./fake-cluster.js";
import { steppable, until } from "./support.js";

const OTHER_CLUSTER = "b".repeat(32);

/** Starts three nodes with the name all.test, which resolves to `dns.nodes` after `dns.delay`. */
async function named(t: TestContext, options: ClientOptions = {}) {
  const cluster = await fakeCluster(t, 3, options, "all.test");
  const dns = { nodes: cluster.nodes, delay: Promise.resolve(), lookups: 0 };
  t.mock.method(promises, "lookup", async () => {
    dns.lookups += 1;
    await dns.delay;
    if (dns.nodes.length === 0) throw new Error("ENOTFOUND");
    return dns.nodes.map(({ host }) => ({ address: host, family: 4 }));
  });
  const answering = () => cluster.client.inspect("a").then(() => cluster.inspect.nodes.at(-1)!);
  const error = () => answering().then(() => "", String);
  return { ...cluster, dns, answering, error };
}

test("a frozen first address is skipped", async (t) => {
  const { node, answering } = await named(t);
  node.frozen = true;
  assert.notEqual(await answering(), node);
});

for (const fault of ["hangs", "fails"]) {
  test(`a renewal leaves a frozen address while DNS ${fault}`, async (t) => {
    const { client, dns, acquire, renew } = await named(t);
    const step = steppable(t, Date);
    await client.hold("a", { ttlMs: TTL_MS }, async () => {
      acquire.nodes[0]!.frozen = true;
      Object.assign(dns, fault === "hangs" ? { delay: noResponse() } : { nodes: [] });
      step(TTL_MS * 0.4);
      await until(() => renew.nodes.some((node) => !node.frozen));
    });
  });
}

test("a new address ends an attempt at the old one", async (t) => {
  const { nodes, dns, inspect, answering } = await named(t);
  dns.nodes = nodes.slice(0, 1);
  // The second attempt has no timeout within this test.
  inspect.next.push(failure(status.UNAVAILABLE), noResponse);
  let answered: unknown;
  void answering().then((node) => (answered = node));
  await until(() => inspect.requests.length === 2);
  dns.nodes = nodes.slice(1, 2);
  await until(() => answered === nodes[1]);
});

test("a slow lookup outlasts the calls, whose errors name it", async (t) => {
  const { dns, error } = await named(t, { timeoutMs: 300 });
  let answer = () => {};
  dns.delay = new Promise((resolve) => (answer = resolve));
  assert.match(await error(), /DNS lookup of all.test/);
  assert.equal(dns.lookups, 1);
  answer();
  await until(async () => !(await error()));
});

test("an unknown name is reported", async (t) => {
  const { dns, error } = await named(t, { timeoutMs: 100 });
  dns.nodes = [];
  assert.match(await error(), /DNS lookup of all.test:\d+: ENOTFOUND/);
});

test("an address that another cluster has taken is skipped", async (t) => {
  const { client, answering } = await named(t);
  await client.hold("a", async () => {
    const taken = await answering();
    taken.header.clusterId = OTHER_CLUSTER;
    assert.notEqual(await answering(), taken);
  });
});

test("the only address may belong to another cluster until DNS follows", async (t) => {
  const { client, node, nodes, dns, nodeStatus, answering } = await named(t);
  dns.nodes = [node];
  await client.hold("a", async () => {
    Object.assign(node.header, { clusterId: OTHER_CLUSTER, issuer: "other" });
    const moved = answering();
    await until(() => nodeStatus.requests.length >= 3);
    dns.nodes = nodes.slice(1);
    assert.notEqual(await moved, node);
  });
});

test("a new cluster is followed only at a confirmed address", async (t) => {
  const { nodes, dns, nodeStatus, answering } = await named(t);
  await answering();
  dns.nodes = [];
  // After the pause between two lookups, a failure causes the next one.
  await setTimeout(1100);
  nodeStatus.usually = () => ({ floor: 1n });
  for (const node of nodes) node.header.clusterId = OTHER_CLUSTER;
  let followed = false;
  void answering().then(() => (followed = true));
  await until(() => followed || nodeStatus.requests.length >= 12);
  assert.ok(!followed);
  dns.nodes = nodes;
  await until(() => followed);
});

test("a name of two clusters is refused until it changes", async (t) => {
  const { node, nodes, dns, nodeStatus, inspect, error } = await named(t);
  // The nodes answer together, because the client waits only briefly after the first.
  const allAsked = until(() => nodeStatus.requests.length >= 3);
  nodeStatus.usually = () => allAsked.then(() => ({}));
  node.header.clusterId = OTHER_CLUSTER;
  assert.match(await error(), /different clusters/);
  node.frozen = true;
  assert.match(await error(), /different clusters/);
  assert.equal(inspect.requests.length, 0);
  dns.nodes = nodes.slice(1);
  await until(async () => !(await error()));
});
