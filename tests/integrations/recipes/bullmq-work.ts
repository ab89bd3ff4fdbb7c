// The work of the jobs in bullmq.test.ts: a fenced append to a list, which also shows if a job has run twice.
import { Redis } from "ioredis";
import type { Work } from "./bullmq-jobs.js";
import { fenced } from "./redis-fenced.js";

export const connection = { host: "127.0.0.1", port: 6379 };
export const redis = new Redis(connection);

export const append: Work = {
  async isDone(lease, id) {
    const [position] = await fenced(redis, lease, [lease.resource], ["LPOS", lease.resource, id]);
    return position !== null;
  },
  async run(lease, id) {
    await fenced(redis, lease, [lease.resource], ["RPUSH", lease.resource, id]);
  },
};
