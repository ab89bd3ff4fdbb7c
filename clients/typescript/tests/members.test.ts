import assert from "node:assert/strict";
import { promises as dns } from "node:dns";
import { test, type TestContext } from "node:test";

import { status } from "@grpc/grpc-js";

import { monotonic } from "../src/clock.js";
import { Client, type ClientOptions } from "../src/index.js";
import { Router } from "../src/router.js";
import { resolveSettings } from "../src/settings.js";
import { delayed, failure, fakeCluster } from "./fake-cluster.js";
import { collectWarnings, invalid, steppable, stopped, until } from "./support.js";

/** Starts three nodes, and a client that knows the first, and `more` endpoints. The first two are members. */
async function cluster(
  t: TestContext,
  options: ClientOptions = {},
  more: (addresses: string[]) => string[] = () => [],
) {
  const fake = await fakeCluster(t, 3);
  const { nodes, node } = fake;
  const members = nodes.map(({ address, header }, n) => ({
    clientAddress: address,
    nodeId: (header.nodeId = BigInt(n)),
  }));
  const list = { members: members.slice(0, 2), appliedIndex: 5n };
  fake.nodeStatus.usually = () => list;
  const [learn, choose] = [t.mock.method(Router.prototype, "learn"), t.mock.method(Router.prototype, "choose")];
  const client = new Client({
    endpoints: [node.address, ...more(nodes.map(({ address }) => address))],
    timeoutMs: 60_000,
    ...options,
  });
  t.after(() => client.close());
  const step = steppable(t, monotonic);
  const router = () => choose.mock.calls[0]!.this as Router;
  /** Makes a call, and returns the indexes of the nodes that the client has after its checks. */
  const known = async () => {
    await client.inspect("a");
    await Promise.all(learn.mock.calls.map(({ result }) => result!));
    return router().nodes.map(({ address }) => nodes.findIndex((node) => node.address === address));
  };
  /** Lets the client read the list again, because a response names an unknown leader. */
  const reread = async () => {
    const attempts = router().nodes.map((node) => t.mock.method(node, "attempt"));
    for (const { header } of nodes) header.leader.address = "unknown.invalid:1";
    step(6000);
    await client.inspect("a");
    for (const { header } of nodes) header.leader.address = "";
    await Promise.allSettled(attempts.flatMap(({ mock }) => mock.calls.map(({ result }) => result!)));
    return known();
  };
  return { ...fake, client, members, list, known, reread, router };
}

test("a request for the members that times out at a slow node moves no calls", async (t) => {
  const { client, node, known, router, nodeStatus } = await cluster(t);
  await known();
  const step = stopped(t, monotonic);
  const avoid = t.mock.method(Router.prototype, "avoid");
  const attempts = router().nodes.map((node) => t.mock.method(node, "attempt"));
  const late = delayed({});
  nodeStatus.next.push(() => late.handler().then(failure(status.DEADLINE_EXCEEDED)));
  node.header.leader.address = "unknown.invalid:1";
  step(6000);
  await client.inspect("a");
  late.respond();
  await Promise.allSettled(attempts.flatMap(({ mock }) => mock.calls.map(({ result }) => result!)));
  assert.deepEqual([nodeStatus.next.length, avoid.mock.callCount()], [0, 0]);
});

test("nothing is learned behind a proxy, or with the setting off", async (t) => {
  for (const followMembers of [true, false]) {
    await t.test(`followMembers: ${followMembers}`, async (t) => {
      const { members, known, reread, nodeStatus } = await cluster(t, { followMembers });
      if (followMembers) members[0]!.clientAddress = "behind-the-proxy.invalid:1";
      assert.deepEqual([await known(), await reread(), nodeStatus.requests.length], [[0], [0], 1]);
    });
  }
  const resolve = (text: string) => resolveSettings({}, { FENCEPOST_FOLLOW_MEMBERS: text }).followMembers;
  assert.deepEqual(["", "0", "true"].map(resolve), [true, false, true]);
  assert.throws(() => resolve("no"), invalid("FENCEPOST_FOLLOW_MEMBERS"));
});

test("another cluster at an outdated endpoint has no part in a later verification", async (t) => {
  const { client, nodes, node, members, list, known, reread, inspect, nodeStatus } = await cluster(t, {}, (addresses) =>
    addresses.slice(1, 2),
  );
  collectWarnings(t);
  await known();
  list.members = members.slice(1, 2);
  await reread();
  const { header } = nodes[1]!;
  const { clusterId } = header;
  node.header.clusterId = "b".repeat(32);
  // One response from a third cluster starts the verification.
  inspect.next.push(() => ((header.clusterId = "c".repeat(32)), {}));
  nodeStatus.usually = () => ((header.clusterId = clusterId), list);
  await client.inspect("a");
  assert.equal(inspect.nodes.at(-1), nodes[1]);
});

test("a process that starts after a replacement warns", async (t) => {
  const warnings = collectWarnings(t);
  const { nodes, known } = await cluster(t, {}, (addresses) => addresses.slice(2));
  nodes[2]!.server.forceShutdown();
  await known();
  await until(() => warnings.length);
  assert.match(warnings[0]!, new RegExp(`no member at ${nodes[2]!.address};`));
});

test("a client follows the members although its first node had no part in the cluster", async (t) => {
  const { node, known, reread } = await cluster(t);
  node.header.whyNoPart = "it is catching up";
  assert.deepEqual(await known(), [0]);
  node.header.whyNoPart = "";
  await until(async () => (await reread()).includes(1));
});

test("a member is learned at the IP address of an endpoint with another name", async (t) => {
  const { node, members, known, router } = await cluster(t);
  t.mock.method(dns, "lookup", () => Promise.resolve([{ address: node.host }]));
  const name = (members[1]!.clientAddress = node.address.replace(node.host, "successor.invalid"));
  await known();
  assert.deepEqual(
    router().nodes.map((each) => each.name),
    [node.address, name],
  );
});

test("calls leave a learned node that refuses the token", async (t) => {
  const { client, nodes, node, known, inspect } = await cluster(t);
  await known();
  node.header.leader.address = nodes[1]!.address;
  await client.inspect("a");
  inspect.next.push(failure(status.UNAUTHENTICATED));
  await assert.rejects(client.inspect("a"), { code: status.UNAUTHENTICATED });
  await client.inspect("a");
  assert.deepEqual(
    inspect.nodes.slice(-2).map((each) => nodes.indexOf(each)),
    [1, 0],
  );
});
