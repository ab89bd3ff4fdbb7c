import { randomBytes } from "node:crypto";

const POOL_BYTES = 1024;
let pool = Buffer.alloc(0);
let used = 0;

/** Returns secure random bytes. It draws many at once, because a draw is a noticeable part of a hold's cost. */
export function randomId(length: number): Buffer {
  if (used + length > pool.length) [pool, used] = [randomBytes(POOL_BYTES), 0];
  used += length;
  return pool.subarray(used - length, used);
}

/** Returns one of `items`, which must not be empty. */
export function randomItem<T>(items: readonly T[]): T {
  return items[randomId(2).readUInt16BE() % items.length]!;
}
