import { randomBytes } from "node:crypto";

const POOL_BYTES = 1024;
let pool = Buffer.alloc(0);

/** Returns secure random bytes. It draws many at once, because a draw is a noticeable part of a hold's cost. */
export function randomId(length: number): Buffer {
  if (pool.length < length) pool = randomBytes(POOL_BYTES);
  const id = Buffer.from(pool.subarray(0, length));
  pool = pool.subarray(length);
  return id;
}
