// What must work under the fake timers of any library. `advance` moves their clock.

const assert = require("node:assert/strict");
const { once } = require("node:events");

module.exports = async function useLocks({ Client, MemoryCluster, advance, fakesNextTick }) {
  const clients = [MemoryCluster.isolated().client()];
  if (fakesNextTick) await assert.rejects(new Client().acquire("a"), /fake timers have replaced process.nextTick/);
  else clients.push(new Client({ timeoutMs: 60_000 }));

  for (const client of clients) {
    const resource = `fake/${Math.random()}`;
    const lease = await client.acquire(resource);
    advance(86_400_000);
    lease.check();
    await assert.rejects(client.acquire(resource, { waitMs: 50 }), { name: "NotAcquiredError" });
    await lease.release();
    const hung = ({ signal }) => signal.aborted || once(signal, "abort");
    await assert.rejects(client.hold(resource, { atMostMs: 100 }, hung), /maximum hold/);
    await client.close();
  }
};
