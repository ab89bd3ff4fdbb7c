import assert from "node:assert/strict";
import { test } from "node:test";

import { status } from "@grpc/grpc-js";

import { WatchEventKind } from "../src/gen/fencepost/v1/issuer_pb.js";
import { ClientClosedError } from "../src/index.js";
import { MemoryCluster } from "../src/testing/index.js";
import { failure, fakeCluster, TOKEN } from "./fake-cluster.js";
import { invalid, until } from "./support.js";

const event = (kind: WatchEventKind, token: bigint) => ({ kind, holder: "h", token: { value: token } });

test("a watch starts at the Inspect, leaves a frozen node from its cursor, and inspects after a gap", async (t) => {
  const { client, nodes, inspect, watches } = await fakeCluster(t, 2);
  for (const node of nodes) node.header.appliedIndex = 7n;
  const holders = client.holders("a");
  assert.deepEqual(await holders.next(), { done: false, value: undefined });
  await until(() => watches.length);
  assert.equal(watches[0]!.request.after?.index, 7n);
  const events = [event(WatchEventKind.GRANTED, TOKEN), event(WatchEventKind.EXPIRED, TOKEN - 1n)];
  watches[0]!.send({ cursor: { index: 9n }, events });
  assert.deepEqual((await holders.next()).value, { holder: "h", token: TOKEN });

  watches[0]!.node.frozen = true;
  await until(() => watches.length === 2);
  assert.equal(watches[1]!.request.after?.index, 9n);
  inspect.next.push(() => ({ grant: { holder: "i", token: { value: TOKEN + 1n } } }));
  watches[1]!.call.emit("error", { code: status.OUT_OF_RANGE });
  assert.deepEqual((await holders.next()).value, { holder: "i", token: TOKEN + 1n });

  await until(() => watches.length === 3);
  await holders.return();
  await until(() => watches[2]!.call.cancelled);
});

test("a refusal ends the holders", async (t) => {
  const { client, inspect } = await fakeCluster(t);
  inspect.next.push(failure(status.PERMISSION_DENIED));
  await assert.rejects(client.holders("a").next(), { code: status.PERMISSION_DENIED, canHaveHadEffect: false });
  await assert.rejects(client.holders("").next(), invalid("resource"));
});

test("a slow reader gets the last holder, and a signal or closing ends the wait for the next", async () => {
  const cluster = MemoryCluster.isolated();
  const client = cluster.client();
  const cancellation = new AbortController();
  const [cancelled, closed] = [client.holders("a", { signal: cancellation.signal }), client.holders("a")];
  await cancelled.next();
  cluster.occupy("a", "first");
  const token = cluster.occupy("a", "last");
  for (const holders of [cancelled, closed]) assert.deepEqual((await holders.next()).value, { holder: "last", token });
  cancellation.abort();
  await assert.rejects(cancelled.next(), { name: "AbortError" });
  await Promise.all([assert.rejects(closed.next(), ClientClosedError), client.close()]);
});
