// Leases from the JSON API of the clusters that `run` starts.
import assert from "node:assert/strict";
import type { Lease } from "./lease.js";

const ports = { dev: 7100, other: 7101 };

async function call(port: number, name: string, request: unknown): Promise<unknown> {
  const response = await fetch(`http://127.0.0.1:${port}/v1/${name}`, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify(request),
  });
  const body = await response.text();
  assert.equal(response.status, 200, body);
  return JSON.parse(body);
}

/** Returns a lease whose lock is free again, as after a pause. Only the database keeps such holders apart. */
export async function nextLease(resource = "accounts/1", issuer: keyof typeof ports = "dev"): Promise<Lease> {
  const lease = await call(ports[issuer], "acquire", { resource, wait_ms: 30_000 });
  await call(ports[issuer], "release", lease);
  return lease as Lease;
}
