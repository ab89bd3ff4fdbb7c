// Distributed locks with fencing tokens. The guards that check the tokens are in "fencepost/guard".

import { endLoading } from "./bundling.js";

export { Client } from "./client.js";
export type { AdmitOptions, CallOptions, ElectOptions, HoldOptions, LockState, ResumeOptions } from "./client.js";
export type { ExclusiveOptions, SharedOptions } from "./client.js";
export {
  CallFailedError,
  ClientClosedError,
  FencepostError,
  InvalidArgumentError,
  LeaseLostError,
  NotAcquiredError,
  TicketRefusedError,
} from "./errors.js";
export type { LossReason, TicketRefusedReason } from "./errors.js";
export type { Event, EventKind, Listener, NotAcquiredReason } from "./events.js";
export type { LeaseGroup } from "./group.js";
export type { ExclusiveLeaseHandle, LeaseGroupHandle, LeaseHandle } from "./handle.js";
export type { CurrentHolder } from "./holders.js";
export type { Lease } from "./lease.js";
export type { LiveGrant } from "./listing.js";
export type { ClientOptions } from "./settings.js";
export type { ExclusiveLease } from "./shared-lock.js";

endLoading();
