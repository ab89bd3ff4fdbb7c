// The holder name of a hold, which begins with its owner or with the name of its client.

import { InvalidArgumentError } from "./errors.js";
import { randomId } from "./random.js";
import { validName } from "./validate.js";

/** With the random end, a name has 55 characters. This leaves room for the caller's name, which the cluster may add. */
export const HOLDER_START_CHARS = 44;

/** Adds a random end, because two holds with the same name would take the lock from each other. */
export function uniqueHolder(start: string): string {
  return `${start}:${randomId(5).toString("hex")}`;
}

export function validOwner(owner: unknown): string {
  const name = validName("holder", owner, "owner", HOLDER_START_CHARS);
  if (name.includes("/")) throw new InvalidArgumentError("owner", "must not contain a slash");
  return name;
}

/** Returns a holder name without the caller's name and the random end, or nothing if it has no such end. */
export function ownerOf(holder: string): string | undefined {
  return /^(?:[^/]*\/)?([^/]+):[0-9a-f]{10}$/.exec(holder)?.[1];
}
