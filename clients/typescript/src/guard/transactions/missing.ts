import { warn } from "../../warning.js";

const reported = new Set<string>();

/** Warns once in each process that a safety check is off, because a library lacks something that it needs. */
export function warnMissing(member: string, check: string): void {
  if (reported.has(member)) return;
  reported.add(member);
  warn(`the guard does not find ${member}, so it cannot ${check}; see "Supported releases" in fencepost's README`);
}
