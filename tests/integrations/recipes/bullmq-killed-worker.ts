// A worker that is killed in its first job, "before" or "after" the write: see bullmq.test.ts.
import { Worker } from "bullmq";
import { Client, type Lease } from "fencepost";
import { lockedProcessor } from "./bullmq-jobs.js";
import { append, connection } from "./bullmq-work.js";

const [queue, moment] = process.argv.slice(2);

async function run(lease: Lease, id: string): Promise<void> {
  if (moment === "after") await append.run(lease, id);
  process.kill(process.pid, "SIGKILL");
}

new Worker(String(queue), lockedProcessor(new Client(), { ...append, run }), { connection });
