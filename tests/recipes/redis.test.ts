// The recipe for ioredis. tests/guards/redis_commands.py tests the script itself.
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { Cluster, Redis } from "ioredis";
import { nextLease } from "./leases.js";
import { fenced, tag } from "./redis-fenced.js";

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
        assert.deepEqual(await client.lrangeBuffer(key, 0, -1), [value]);
      }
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
