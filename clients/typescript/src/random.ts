// Random names and ids. Two copies of a process that repeated them would get the same grant, and no guard could tell
// the copies apart.
//
// So the bytes come from the kernel when they are needed. The generator of node:crypto would not do: OpenSSL keeps its
// state in the process, and seeds it again only after minutes or with a new process id, which a snapshot does not get.

import { randomBytes, randomInt } from "node:crypto";
import { openSync, readSync } from "node:fs";
import { startupSnapshot } from "node:v8";

import { nowMs } from "./clock.js";

/** It stays open, because opening it costs several times as much as a read. `null` if it cannot be opened. */
let device: number | null | undefined;

/** Returns at least 4 random bytes that no copy of this process gets. */
export function randomId(length: number): Buffer {
  return fromKernel(length) ?? fromOpenSsl(length);
}

function fromKernel(length: number): Buffer | undefined {
  try {
    // Node's own snapshots would keep the number of the file, but not the file.
    if (device === undefined && process.platform !== "win32" && !startupSnapshot.isBuildingSnapshot())
      device = openSync("/dev/urandom", "r");
    const bytes = Buffer.allocUnsafe(length);
    return typeof device === "number" && readSync(device, bytes, 0, length, null) === length ? bytes : undefined;
  } catch {
    // Node's permission model forbids the file, or a test has replaced the file system.
    device ??= null;
    return undefined;
  }
}

/** Adds the clock in nanoseconds, in which the copies of a snapshot differ. */
function fromOpenSsl(length: number): Buffer {
  const bytes = randomBytes(length);
  bytes.writeInt32BE(bytes.readInt32BE() ^ (nowMs() * 1e6));
  return bytes;
}

/** Returns one of `items`, which must not be empty. Copies of a process may choose the same. */
export function randomItem<T>(items: readonly T[]): T {
  return items[randomInt(items.length)]!;
}
