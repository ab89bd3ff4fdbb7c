import type { Client, Lease, LeaseHandle } from "fencepost";

export async function release(client: Client): Promise<Lease> {
  const lease: LeaseHandle = await client.acquire("a");
  await lease.release();
  return lease;
}
