// The recipe for ioredis. tests/guards/redis_commands.py tests the script itself.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempDisposableSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { Cluster, Redis } from "ioredis";
import { nextLease } from "./leases.js";
import { fenced, fencedAndWait, tag } from "./redis-fenced.js";

const host = "127.0.0.1";
const clients = {
  Redis: new Redis(6380, host),
  Valkey: new Redis(6381, host),
  cluster: new Cluster([{ host, port: 6382 }]),
};

const unfenced: typeof fenced = (client, _lease, _keys, ...commands) =>
  Promise.all(commands.map(([name, ...words]) => client.call(String(name), ...words)));

/** Four holders read a counter and are paused. Then they race to increment it. */
async function lostUpdates(client: Redis | Cluster, call: typeof fenced): Promise<number> {
  const key = tag(call.name);
  const writes = [];
  while (writes.length < 4) {
    const lease = await nextLease(call.name);
    const [count] = await call(client, lease, [key], ["GET", key]);
    writes.push(() => call(client, lease, [key], ["SET", key, Number(count) + 1]));
  }
  const results = await Promise.allSettled(writes.map((write) => write()));
  assert.equal(await client.get(key), "1");
  return results.filter(({ status }) => status === "fulfilled").length - 1;
}

/** Breaks the connection on which the next reply with this text arrives, before the client has read it. */
function loseReply(client: Redis | Cluster, text: string): { lost: boolean } {
  const result = { lost: false };
  for (const { stream } of client instanceof Cluster ? client.nodes() : [client]) {
    // A cluster connects to a node only when it needs it.
    if (!(stream as unknown)) continue;
    const push = stream.push.bind(stream);
    stream.push = (data: Buffer | null) => {
      if (result.lost || !data?.includes(text)) return push(data);
      result.lost = true;
      stream.destroy();
      return false;
    };
  }
  return result;
}

for (const [name, client] of Object.entries(clients)) {
  void describe(name, () => {
    after(() => client.quit());

    test("any resource is fenced, with exact tokens and binary values", async () => {
      for (const resource of ["orders:42 (a)", "!\"#$%&'()*+,-./:;<=>?@[\\]^_`{|}~", "🦀".repeat(160)]) {
        const key = `${tag(resource)}:lines`;
        const value = Buffer.from([0, 255]);
        const lease = { issuer: "prod", resource, token: 2n ** 53n + 1n };
        assert.deepEqual(await fenced(client, lease, [key], ["LPOP", key], ["RPUSH", key, value]), [null, 1]);
        await assert.rejects(fenced(client, { ...lease, token: 2n ** 53n }, [key], ["DEL", key]), /FENCESTALE/);
        await assert.rejects(fenced(client, { ...lease, issuer: "test" }, [key], ["DEL", key]), /FENCEFOREIGN/);
        const replies = await fenced(client, lease, [key], ["RPUSH", key, "\ufeffé"], ["LRANGE", key, 0, -1]);
        assert.deepEqual(replies, [2, [value, "\ufeffé"]]);
      }
    });

    test("calls that the client repeats run once", async () => {
      const lease = await nextLease("repeated");
      const key = tag(lease.resource);
      await fenced(client, lease, [key], ["SET", key, 1000]);
      const reply = loseReply(client, ":1001");
      const calls = Array.from({ length: 200 }, () => fenced(client, lease, [key], ["INCR", key]));
      assert.equal(new Set((await Promise.all(calls)).flat()).size, 200);
      assert.ok(reply.lost);
      assert.equal(await client.get(key), "1200");
    });

    test("waiting fails with too few copies, and reports a refusal", async () => {
      const [stale, lease] = [await nextLease("waiting"), await nextLease("waiting")];
      const key = tag(lease.resource);
      assert.deepEqual(await fencedAndWait(client, lease, ["WAIT", 0, 1], [key], ["INCR", key]), [1]);
      await assert.rejects(fencedAndWait(client, lease, ["WAIT", 1, 1], [key], ["INCR", key]), /may be lost/);
      await assert.rejects(fencedAndWait(client, lease, ["WAITAOF", 1, 0, 1], []), /may be lost/);
      await assert.rejects(fencedAndWait(client, stale, ["WAIT", 1, 1], [key], ["INCR", key]), /FENCESTALE/);
      assert.equal(await client.get(key), "2");
    });

    test("paused holders lose updates only without the guard", async () => {
      assert.equal(await lostUpdates(client, fenced), 0);
      assert.equal(await lostUpdates(client, unfenced), 3);
    });

    test("only a cluster needs the hash tag", async () => {
      const write = fenced(client, await nextLease(), ["untagged"], ["SET", "untagged", 1]);
      await (client instanceof Cluster ? assert.rejects(write, /CROSSSLOT/) : write);
    });
  });
}

test("the recipe refuses a script that would run a repeated call twice", () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), "recipe-"));
  const script = readFileSync("fenced-commands.lua", "utf8").replaceAll("ONCE", "");
  writeFileSync(join(directory.path, "fenced-commands.lua"), script);
  const run = spawnSync(process.execPath, [join(import.meta.dirname, "redis-fenced.js")], { cwd: directory.path });
  assert.equal(run.status, 1);
  assert.match(String(run.stderr), /Error: .*print it again with `fencepost guard redis`/);
});

test("a call stays out of the automatic pipeline, which would crash in ioredis 5", async (t) => {
  const client = new Redis(6380, host, { enableAutoPipelining: true });
  t.after(() => client.quit());
  const replies = fenced(client, await nextLease("pipelined"), ["pipelined"], ["INCR", "pipelined"]);
  assert.equal(client.autoPipelineQueueSize, 0);
  assert.deepEqual(await replies, [1]);
});

test("waiting counts only a replica that has the write, also after a reconnect", async (t) => {
  const [primary, replica] = [new Redis(6385, host), new Redis(6386, host)];
  t.after(() => Promise.all([primary.quit(), replica.quit()]));
  const lease = await nextLease("replicated");
  const write = (ms: number) => fencedAndWait(primary, lease, ["WAIT", 1, ms], ["count"], ["INCRBY", "count", 1000]);
  assert.deepEqual(await write(60_000), [1000]);
  assert.equal(await replica.get("count"), "1000");

  // The replica stays connected, but applies nothing.
  await replica.client("PAUSE", 60_000, "WRITE");
  const reply = loseReply(primary, ":2000");
  await assert.rejects(write(100), /may be lost/);
  assert.ok(reply.lost);
  assert.deepEqual([await primary.get("count"), await replica.get("count")], ["2000", "1000"]);
});
