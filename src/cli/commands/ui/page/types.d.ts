// The JSON of the API. Tokens and node ids are strings, because JavaScript numbers are exact only up to 2^53. Times that
// end in `_unix_ms` are those of the leader's clock.

/** The latest answer of the cluster to one query. Without `data` and `error`, the first answer is still on its way. */
export interface Reading<T> {
  data: T | null;
  age_ms: number;
  /** The cluster has not confirmed `data` in time. */
  stale: boolean;
  error: Problem | null;
}

export interface Problem {
  /** The page itself reports `secret` and `disconnected`. */
  kind: "denied" | "invalid" | "unavailable" | "failed" | "secret" | "disconnected";
  message: string;
}

export interface Cluster {
  id: string;
  issuer: string;
  term: number;
  /** Null without a quorum. */
  failures_survived: number | null;
  refuses_grants: boolean;
  has_faults: boolean;
  leases: number;
  waiters: number;
  members: Member[];
}

export interface Member {
  id: string;
  address: string;
  voter: boolean;
  condition: string;
  /** The rest of a sentence that begins with the node. */
  problem: string | null;
  role: string | null;
  lag: number | null;
  version: string | null;
  uptime_ms: number | null;
}

export interface Caller {
  /** Null without access control. */
  name: string | null;
  /** Prefixes that end in "/", and names. Null if the caller may read everything. */
  readable: string[] | null;
}

export interface Usage {
  /** The one with the most grants and waiters first. */
  callers: CallerUsage[];
  /** What belongs to no caller of the access file. Null if the caller may see only itself. */
  others: { grants: number; waiters: number } | null;
}

/** A limit is null if the access file sets none. */
export interface CallerUsage {
  name: string;
  grants: number;
  waiters: number;
  /** For grants and waiters together. */
  max_grants: number | null;
  max_waiters: number | null;
  max_ttl_ms: number | null;
}

export interface Grant {
  holder: string;
  token: string;
  ttl_ms: number;
  remaining_ms: number;
  renewals: number;
  granted_at_unix_ms: number;
  held_ms: number;
  /** Set while a revocation is pending. */
  revocation: Revocation | null;
  /** The work has ended, and only a minimum hold remains. */
  finished: boolean;
}

export interface Revocation {
  reason: string | null;
  /** Null without access control. */
  operator: string | null;
}

export interface Lock {
  resource: string;
  grant: Grant | null;
  /** The holder waits: for a slot of a semaphore, or for the other side of a shared lock. */
  is_waiting: boolean;
  /** The name of the semaphore or the shared lock that this resource is a part of. */
  whole: string | null;
  queue: number;
}

export interface Locks {
  prefix: string;
  locks: Lock[];
  next: string | null;
  counts: { held: number; held_is_partial: boolean; contended: number };
}

export interface LockDetails {
  /** Null if the caller may read only the parts of this name. */
  lock: QueuedLock | null;
  /** The semaphore and the shared lock of this name, and the one that it is a part of, if they are in use. */
  tables: CallerTable[];
  /** Sentences about what the caller may not read. */
  notes: string[];
}

export interface QueuedLock extends Lock {
  /** The head of the queue. */
  waiters: Waiter[];
}

export interface CallerTable {
  kind: "semaphore" | "shared lock";
  name: string;
  /** The first of all holders and waiters. */
  callers: CallerRow[];
  holders: number;
  waiters: number;
}

export interface CallerRow {
  state: "working" | "finished" | "waiting" | "queued";
  /** Such as "slots/3" or "exclusive". */
  part: string;
  holder: string;
  age_ms: number;
  /** The resource of its grant. Null while it is queued. */
  resource: string | null;
  revocation: Revocation | null;
}

export interface Waiter {
  position: number;
  holder: string;
  waited_ms: number;
  remaining_ms: number;
}

export interface History {
  /** The newest first. */
  grants: GrantRecord[];
  more: boolean;
  complete_since_unix_ms: number | null;
  now_unix_ms: number;
}

export interface GrantRecord {
  holder: string;
  token: string;
  from_unix_ms: number;
  /** The grant began before `from_unix_ms`, at an unknown time. */
  began_earlier: boolean;
  end: ({ at_unix_ms: number; how: string } & Revocation) | null;
}

export interface Events {
  /** The newest first. */
  events: LockEvent[];
  /** Events after the newest one may have been skipped. */
  ends_with_gap: boolean;
  /** Events are being skipped, because there are more than `rate_max` per second. */
  is_sampled: boolean;
  rate_max: number;
}

export interface LockEvent {
  id: string;
  kind: string;
  resource: string;
  holder: string;
  token: string | null;
  at_unix_ms: number;
  /** Events before this one may have been skipped. */
  follows_gap: boolean;
}
