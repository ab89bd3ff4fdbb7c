// A BullMQ job that gets its lock from the request, and keeps it between its attempts.
//
//   In a request:  await addJob(client, new Queue("imports", { connection }), "datasets/7");
//   In a worker:   new Worker("imports", lockedProcessor(client, { isDone, run }), { connection });
//
// The lock of a killed worker expires within 30 s, and BullMQ repeats its job after about a minute. The job then takes
// the lock again, so another holder can come in between. The same happens if a ticket expires, or is lost in an outage.
// BullMQ fails a job whose worker is killed a second time, unless you raise `maxStalledCount` of the worker.
// A job that hangs loses its lock, but keeps its place in the worker, so pass `lease.signal` to its calls.
// The recipe needs no setting of the queue or the worker.

import { randomUUID } from "node:crypto";
import { DelayedError, type Job, type Queue, UnrecoverableError } from "bullmq";
import { type Client, FencepostError, type Lease, type LeaseHandle, TicketRefusedError } from "fencepost";

/** How long the lock waits for the next attempt. Choose more than the longest backoff plus the time in the queue. */
const KEEP_MS = 600_000;
/** How long one attempt can keep the lock. */
const AT_MOST_MS = 900_000;
/** By default, BullMQ does not retry. These pauses grow from 1 s to 8 s. */
const RETRIES = { attempts: 5, backoff: { type: "exponential", delay: 1000 } };
/** How long a job steps aside if its lock is busy, or the cluster is unavailable. This uses up no attempt. */
const POSTPONE_MS = 5000;
/** After so many starts, which take an hour or more, a job no longer steps aside, and uses up its attempts. */
const POSTPONED_STARTS_MAX = 720;

export interface JobData {
  id: string;
  resource: string;
  ticket: string;
}

/** A job can be delivered again after it has succeeded. Only your database knows whether it has. */
export interface Work {
  /** Looks `id` up in a fenced transaction, so that no earlier holder can commit afterwards. */
  isDone(lease: Lease, id: string): Promise<boolean>;
  /** Stores its result and `id` in one fenced transaction. */
  run(lease: Lease, id: string): Promise<void>;
}

/** Rejects with `NotAcquiredError` while another job has the resource. */
export async function addJob(client: Client, queue: Queue<JobData>, resource: string): Promise<Job<JobData>> {
  const id = randomUUID();
  const ticket = await client.hold(resource, { owner: id }, (lease) => client.detach(lease, KEEP_MS));
  return releasedOnError(client, ticket, queue.add(resource, { id, resource, ticket }, { ...RETRIES, jobId: id }));
}

export function lockedProcessor(client: Client, work: Work): (job: Job<JobData>) => Promise<void> {
  return async (job) => {
    const lease = await takeLock(client, job.data).catch((error: unknown) => postponeIfTemporary(job, error));
    try {
      if (!(await work.isDone(lease, job.data.id))) await work.run(lease, job.data.id);
      lease.check();
    } catch (error) {
      const isLast = error instanceof UnrecoverableError || job.attemptsMade + 1 >= (job.opts.attempts ?? 1);
      if (!isLast) await keepForRetry(client, job, lease).catch(console.error);
      throw error;
    } finally {
      await lease.release().catch(console.error); // After a detach, this does nothing.
    }
  };
}

async function takeLock(client: Client, { id, resource, ticket }: JobData): Promise<LeaseHandle> {
  try {
    return await client.resume(ticket, { atMostMs: AT_MOST_MS });
  } catch (error) {
    if (!(error instanceof TicketRefusedError)) throw error;
    // This may be a duplicate, or the worker that used the ticket may have crashed.
    return client.acquire(resource, { owner: id, atMostMs: AT_MOST_MS });
  }
}

async function postponeIfTemporary(job: Job<JobData>, error: unknown): Promise<never> {
  if (!(error instanceof FencepostError && error.isTemporary)) throw error;
  if (job.attemptsStarted >= POSTPONED_STARTS_MAX) throw error;
  console.warn(`job ${job.data.id} is postponed: ${error.message}`);
  await job.moveToDelayed(Date.now() + POSTPONE_MS, job.token);
  throw new DelayedError();
}

/** A ticket works only once, so the retry needs a new one. */
async function keepForRetry(client: Client, job: Job<JobData>, lease: Lease): Promise<void> {
  const ticket = await client.detach(lease, KEEP_MS);
  await releasedOnError(client, ticket, job.updateData({ ...job.data, ticket }));
}

/** Frees the lock if its ticket cannot be stored. */
async function releasedOnError<T>(client: Client, ticket: string, stored: Promise<T>): Promise<T> {
  try {
    return await stored;
  } catch (error) {
    await client.releaseTicket(ticket).catch(console.error);
    throw error;
  }
}
