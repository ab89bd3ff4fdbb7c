// One short example of each feature. They use a cluster in memory; a program gets its client from `new Client()`.
// Run them with `npm run build && npx tsc && node --test build/examples/features.test.js`.

import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { CallFailedError, LeaseLostError, NotAcquiredError, type Client } from "fencepost";
import { StaleTokenError } from "fencepost/guard";
import { MemoryCluster } from "fencepost/testing";

let cluster: MemoryCluster;
let client: Client;

beforeEach(() => {
  cluster = MemoryCluster.isolated();
  client = cluster.client();
});
afterEach(() => client.close());

test("hold and inspect", async () => {
  await client.hold("reports", { ttlMs: 60_000, waitMs: 60_000 }, async (lease) => {
    assert.equal((await client.inspect("reports")).grant?.token, lease.token);
  });
  assert.equal((await client.inspect("reports")).grant, undefined);
});

test("hold without a function", async () => {
  const lease = await client.acquire("reports"); // Other holds have this form too, such as acquireSlot.
  try {
    await assert.rejects(client.acquire("reports"), NotAcquiredError);
  } finally {
    await lease.release();
  }
});

test("leader", async () => {
  const terms: bigint[] = [];
  // A service stays a candidate until it shuts down.
  while (terms.length < 2) {
    try {
      await client.elect("scheduler", async (lease) => {
        while (!lease.signal.aborted) {
          terms.push(lease.token); // Send the token with each write.
          await setTimeout(10);
          cluster.revoke("scheduler"); // An operator ends the term.
        }
      });
    } catch (error) {
      if (!(error instanceof LeaseLostError)) throw error;
    }
  }
  assert.ok(terms[0]! < terms[1]!);
});

test("watch the leader", async () => {
  cluster.occupy("scheduler", "worker-1");
  const names = [];
  for await (const leader of client.holders("scheduler")) {
    if (!leader) break;
    names.push(leader.holder);
    cluster.revoke("scheduler");
  }
  assert.deepEqual(names, ["worker-1"]);
});

test("list the locks under a prefix", async () => {
  cluster.occupy("workers/b", "host-2");
  cluster.occupy("workers/a", "host-1");
  const members = [];
  for await (const { resource, holder } of client.list("workers/")) members.push(`${resource} on ${holder}`);
  assert.deepEqual(members, ["workers/a on host-1", "workers/b on host-2"]);
});

test("semaphore", async () => {
  cluster.occupy("exports/slots/0"); // Another process has one of the two slots.
  await client.holdSlot("exports", 2, { waitMs: 60_000 }, async (lease) => {
    assert.equal(lease.resource, "exports/slots/1");
    await assert.rejects(client.acquireSlot("exports", 2), NotAcquiredError);
  });
});

test("several resources", async () => {
  await client.holdAll(["accounts/7", "accounts/3"], { waitMs: 60_000 }, (group) => {
    // Each has its own token. `fenced` takes the whole group.
    assert.ok(group.lease("accounts/3").token < group.lease("accounts/7").token);
  });
});

test("shared lock", async () => {
  await client.holdShared("catalog", { waitMs: 60_000 }, async () => {
    await cluster.client().holdShared("catalog", () => {}); // Another process works at the same time.
    await assert.rejects(client.acquireExclusive("catalog"), NotAcquiredError);
  });
  await client.holdExclusive("catalog", { waitMs: 60_000 }, async (exclusive) => {
    await assert.rejects(client.acquireShared("catalog"), NotAcquiredError); // The collector works alone.
    assert.equal(exclusive.fences().length, 257); // `fenced` takes `exclusive`, and raises the marks of both sides.
  });
});

test("ticket", async () => {
  const ticket = await client.hold("datasets/7", (lease) => client.detach(lease, 600_000));

  // In a worker:
  await client.resume(ticket, (lease) => assert.equal(lease.resource, "datasets/7"));

  // A task queue may deliver the ticket twice. The README shows how a job continues after this refusal.
  await assert.rejects(client.resume(ticket), { name: "TicketRefusedError", reason: "used" });
});

test("release a ticket", async () => {
  const ticket = await client.hold("datasets/7", (lease) => client.detach(lease, 600_000));
  await client.releaseTicket(ticket); // The task could not be queued.
  assert.equal((await client.inspect("datasets/7")).grant, undefined);
});

test("find and renew the ticket of an owner", async () => {
  await client.hold("datasets/7", { owner: "job-42" }, (lease) => client.detach(lease, 600_000));

  // In a process that knows only the job's id:
  const ticket = await client.ticketOf("datasets/7", "job-42");
  assert.ok(ticket);
  await client.renewTicket(ticket); // It is valid for another 10 minutes.
});

test("temporary error", async () => {
  cluster.occupy("reports");
  await assert.rejects(client.acquire("reports"), { isTemporary: true }); // Run the job again later.
  await assert.rejects(client.acquire(""), { isTemporary: false });
});

test("minimum hold", async () => {
  const report = () => client.hold("jobs/report", { atLeastMs: 300_000 }, () => "done");
  const failing = client.hold("jobs/report", { atLeastMs: 300_000 }, () => Promise.reject(new RangeError()));
  await assert.rejects(failing, RangeError); // A failure releases the lock, so that the retry runs.
  assert.equal(await report(), "done");
  await assert.rejects(report(), NotAcquiredError); // A second scheduler starts after the job has ended.
});

test("minimum hold with a handle", async () => {
  const report = async (work: () => Promise<void>) => {
    const lease = await client.acquire("jobs/report", { atLeastMs: 300_000, releaseOnMarkFailed: true });
    try {
      await work();
    } catch (error) {
      client.markFailed(lease); // A handle cannot see the error.
      throw error;
    } finally {
      await lease.release();
    }
  };
  await assert.rejects(
    report(() => Promise.reject(new RangeError())),
    RangeError,
  );
  await report(async () => {}); // The retry runs.
});

test("maximum hold", async () => {
  const job = client.hold("jobs/import", { atMostMs: 3_600_000 }, async (lease) => {
    client.moveAtMost(lease, 10); // After each step, set the time that the next one may take.
    await setTimeout(60_000, undefined, { signal: lease.signal }); // This step is stuck.
  });
  await assert.rejects(job, LeaseLostError);
});

test("reason of a loss", async () => {
  const job = client.hold("reports", () => cluster.revoke("reports"));
  await assert.rejects(job, { name: "LeaseLostError", reason: "revoked" });
});

test("time to stop", async () => {
  await client.hold("newsletter", { ttlMs: 600_000 }, (lease) => {
    const signal = client.runningOut(lease, 120_000); // Begin no step that cannot be fenced once this has aborted.
    assert.ok(!signal.aborted);
    client.moveAtMost(lease, 60_000); // An outage would also use up the time.
    assert.ok(signal.aborted && client.remainingMs(lease) <= 60_000);
    lease.check(); // The lock is still held.
  });
});

test("timeout", async () => {
  cluster.setAvailable(false);
  await assert.rejects(client.acquire("reports", { timeoutMs: 100 }), CallFailedError);
});

test("guard register", async () => {
  const old = await client.acquire("printer");
  await old.release();
  await client.hold("printer", async (lease) => {
    await client.admit(lease); // Use the printer only if this succeeds.
  });
  await assert.rejects(client.admit(old), StaleTokenError);
});

test("events", async () => {
  const kinds: string[] = [];
  const observed = cluster.client({ listener: (event) => kinds.push(event.kind) });
  await observed.hold("reports", () => {});
  await observed.close();
  assert.deepEqual(kinds, ["acquired", "released"]);
});
