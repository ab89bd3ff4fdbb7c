// Starts a cluster for a test, and fills it with holders and waiters.

/** @import { TestContext } from "node:test" */

import { Cluster, eventually } from "./processes.mjs";

/** A busy machine must not cause elections. */
const PATIENT_NODES = ["--heartbeat", "200ms", "--election-min", "2s", "--election-max", "3s"];

/** The credentials of the caller `app`. */
export const AS_APP = ["--cert", "app.pem", "--key", "app-key.pem"];

/**
 * @param {TestContext} t
 * @param {string} [permissions] turns on access control, with these for the caller `app`
 * @returns {Promise<Cluster>}
 */
export async function startCluster(t, permissions) {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  if (permissions) await cluster.secure(permissions);
  await cluster.start(...PATIENT_NODES);
  return cluster;
}

/**
 * @param {Cluster} cluster
 * @param {string} resource
 * @param {string} holder
 * @returns {Promise<string>} the token
 */
export async function acquire(cluster, resource, holder, ttl = "10m") {
  const grant = await cluster.json("acquire", resource, "--holder", holder, "--take-over", "--ttl", ttl);
  return /** @type {{ token: string }} */ (grant).token;
}

/**
 * Adds waiters to an empty queue, in this order.
 * @param {Cluster} cluster
 * @param {string} resource
 * @param {string[]} holders
 */
export async function enqueue(cluster, resource, holders) {
  for (const [ahead, holder] of holders.entries()) {
    cluster.background("acquire", resource, "--holder", holder, "--take-over", "--ttl", "5m", "--wait", "30m");
    await eventually(`${holder} waits`, async () => {
      return /** @type {{ queue: number }} */ (await cluster.json("inspect", resource)).queue > ahead;
    });
  }
}

/**
 * Takes locks whose names are job-000, job-001 and so on.
 * @param {Cluster} cluster
 * @param {number} count a multiple of 10
 */
export async function acquireMany(cluster, count) {
  for (let tens = 0; tens < count / 10; tens++) {
    const names = Array.from({ length: 10 }, (_, ones) => `job-${`${tens}${ones}`.padStart(3, "0")}`);
    await Promise.all(names.map((name) => acquire(cluster, name, "worker")));
  }
}

/**
 * Leaves the grants and the queue of a semaphore whose slots are all taken. Real waiters have a lease of 5 s, which a busy
 * machine could let expire.
 * @param {Cluster} cluster
 * @param {string} name
 * @param {string[]} holders
 * @param {[string, ...string[]]} waiters in their order
 */
export async function fillSemaphore(cluster, name, holders, [first, ...queued]) {
  for (const [slot, holder] of holders.entries()) await acquire(cluster, `${name}/slots/${slot}`, holder);
  await acquire(cluster, `${name}/slots/queue`, first);
  await enqueue(cluster, `${name}/slots/queue`, queued);
}
