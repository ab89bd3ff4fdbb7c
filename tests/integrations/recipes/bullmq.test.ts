// The recipe for BullMQ, with its default settings. The tests run concurrently, because a killed worker takes a minute or more.
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { after, describe, test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import { type Job, Queue, UnrecoverableError, Worker } from "bullmq";
import { Client, NotAcquiredError, type ResumeOptions } from "fencepost";
import { MemoryCluster } from "fencepost/testing";
import { addJob, type JobData, lockedProcessor, type Work } from "./bullmq-jobs.js";
import { append, connection, redis } from "./bullmq-work.js";

async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  const deadline = Date.now() + 240_000;
  while (!(await condition())) {
    assert.ok(Date.now() < deadline, `timed out: ${String(condition)}`);
    await setTimeout(100);
  }
}

function application(t: TestContext, client = new Client()) {
  const queue = new Queue<JobData>(randomUUID(), { connection });
  t.after(() => Promise.all([queue.close(), client.close()]));

  function startWorker(changes: Partial<Work> = {}, prepare?: (job: Job<JobData>) => void): void {
    const processor = lockedProcessor(client, { ...append, ...changes });
    const worker = new Worker<JobData>(
      queue.name,
      (job) => {
        prepare?.(job);
        return processor(job);
      },
      { connection },
    );
    t.after(() => worker.close(true));
  }

  /** Waits until the queue is idle. Checks the job's state, that only a completed job has written, and that its lock is free. */
  async function assertEnd(job: Job<JobData>, state: "completed" | "failed"): Promise<void> {
    const { id, resource } = job.data;
    await until(async () => (await queue.getJobCountByTypes("waiting", "active", "delayed")) === 0);
    assert.equal(await job.getState(), state);
    assert.deepEqual(await redis.lrange(resource, 0, -1), state === "completed" ? [id] : []);
    assert.equal((await client.inspect(resource)).grant, undefined);
  }

  return { client, queue, add: () => addJob(client, queue, randomUUID()), startWorker, assertEnd };
}

void describe("BullMQ", { concurrency: true }, () => {
  after(() => redis.quit());

  test("10 of 10 jobs complete after a temporary error, and no waiter gets in between", async (t) => {
    const { client, add, startWorker, assertEnd } = application(t);
    const jobs = await Promise.all(Array.from({ length: 10 }, add));
    const waiters = jobs.map(({ data }) =>
      client.hold(data.resource, { waitMs: 240_000 }, (lease) => append.isDone(lease, data.id)),
    );
    for (const { data } of jobs) await until(async () => (await client.inspect(data.resource)).waiters === 1);
    const failed = new Set<string>();
    startWorker({
      async run(lease, id) {
        if (failed.has(id)) return append.run(lease, id);
        failed.add(id);
        throw new Error("try again");
      },
    });
    assert.deepEqual(await Promise.all(waiters), Array(10).fill(true));
    for (const job of jobs) await assertEnd(job, "completed");
    assert.equal(failed.size, 10);
  });

  test("a duplicate neither runs nor completes while the first delivery works", async (t) => {
    const { client, queue, add, startWorker, assertEnd } = application(t);
    const job = await add();
    await assert.rejects(addJob(client, queue, job.data.resource), NotAcquiredError);
    const duplicate = await queue.add(job.name, job.data, { ...job.opts, jobId: "duplicate" });
    let runs = 0;
    const run: Work["run"] = async (lease, id) => {
      runs++;
      await until(async () => (await queue.getDelayedCount()) === 1);
      await append.run(lease, id);
    };
    startWorker({ run });
    startWorker({ run });
    for (const delivery of [job, duplicate]) await assertEnd(delivery, "completed");
    assert.equal(runs, 1);
  });

  for (const [error, attempts] of [
    [new Error("broken"), 5],
    [new UnrecoverableError("broken"), 1],
  ] as const) {
    test(`a job that fails with ${error.name} releases its lock after attempt ${attempts}`, async (t) => {
      const { add, startWorker, assertEnd } = application(t);
      const run = t.mock.fn(() => Promise.reject(error));
      startWorker({ run });
      await assertEnd(await add(), "failed");
      assert.equal(run.mock.callCount(), attempts);
    });
  }

  for (const moment of ["before", "after"]) {
    test(`a job writes once if its worker is killed ${moment} the write`, async (t) => {
      const { queue, add, startWorker, assertEnd } = application(t);
      const job = await add();
      const killed = fork(new URL("bullmq-killed-worker.js", import.meta.url), [queue.name, moment]);
      t.after(() => killed.kill());
      assert.deepEqual(await once(killed, "exit"), [null, "SIGKILL"]);
      startWorker();
      await assertEnd(job, "completed");
    });
  }

  test("an outage uses up neither the ticket nor an attempt", async (t) => {
    const cluster = MemoryCluster.isolated();
    const { queue, add, startWorker, assertEnd } = application(t, cluster.client());
    const job = await add();
    cluster.setAvailable(false);
    startWorker();
    await until(() => job.isDelayed());
    cluster.setAvailable(true);
    await assertEnd(job, "completed");
    assert.equal((await queue.getJob(job.data.id))?.attemptsMade, 1);
  });

  test("a job whose lock stays busy fails in the end", async (t) => {
    const { client, add, startWorker, assertEnd } = application(t);
    const job = await add();
    await client.resume(job.data.ticket, async () => {
      startWorker({}, (started) => (started.attemptsStarted *= 500));
      await until(() => job.isFailed());
    });
    await assertEnd(job, "failed");
  });

  test("a job that hangs loses its lock", async (t) => {
    const { client, add, startWorker } = application(t);
    const resume = client.resume.bind(client);
    t.mock.method(client, "resume", (ticket: string, options?: ResumeOptions) =>
      resume(ticket, options?.atMostMs ? { atMostMs: options.atMostMs / 200 } : {}),
    );
    const job = await add();
    startWorker({ run: () => new Promise(() => undefined) });
    await until(async () => (await client.inspect(job.data.resource)).grant === undefined);
    assert.equal(await job.getState(), "active");
  });

  test("a new ticket that cannot be stored does not block the retry", async (t) => {
    const { add, startWorker, assertEnd } = application(t);
    const run = t.mock.fn<Work["run"]>((lease, id) => append.run(lease, id));
    run.mock.mockImplementationOnce(() => Promise.reject(new Error("try again")));
    startWorker({ run }, (job) => (job.updateData = () => Promise.reject(new Error("Redis is full"))));
    await assertEnd(await add(), "completed");
  });

  test("a job that cannot be queued leaves no lock", async (t) => {
    const { client, queue } = application(t);
    await queue.waitUntilReady();
    await queue.close();
    await assert.rejects(addJob(client, queue, "unqueued"), /closed/);
    assert.equal((await client.inspect("unqueued")).grant, undefined);
  });
});
