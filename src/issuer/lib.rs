//! The state machine of the fencepost lock service: grants, queues and fencing tokens.
//!
//! It is part of `fencepost-server`. Use it directly to replay a log or to simulate the locking rules:
//!
//! ```toml
//! fencepost-issuer = { path = "../fencepost/src/issuer" }
//! ```
//!
//! [`Machine::apply`] is synchronous, total and deterministic. It uses no clock, files, sockets, random numbers or
//! hash-map order, and it does not panic on any log entry. All nodes apply the same entries in the same order and reach
//! the same state. A chained hash over entries, outcomes and events detects a node that diverges.
//!
//! **Tokens** are derived from the log position of the entry that makes the grant, and nowhere else. Before issuing one,
//! the machine checks that it is greater than the last token and that the log advanced. If not, the node must stop
//! ([`InvariantViolation`]).
//!
//! **Time** is not part of the state. Each node's [`LeaseClock`] holds its own deadlines, and an `Expire` command
//! contains the number of renewals for which a deadline was computed. The state records only which entry started a
//! lease; [`CommitTimes`] tells a restarted node when that was.
//!
//! **Queues** are part of the state, first come, first served. The entry that ends a grant also grants the resource to the
//! head of its queue. One entry issues at most one token. An entry that ends several grants therefore only ends them, and
//! the leader proposes a `Promote` for each queue.
//!
//! **A revocation** is pending until the holder has released its grant, or its lease has ended. Meanwhile the grant keeps
//! its resource, and nothing extends or supersedes it.
//!
//! **The level** says which commands the log may have, so that nodes of two versions can share a log ([`Level`]).
//!
//! **The guard register** is also part of the state: the high-water marks of resources that have no store for them. It
//! never forgets a mark, because that would admit old tokens.

mod block_map;
pub mod codec;
mod command;
mod commit_times;
mod event;
mod grants;
mod holders;
mod lease_clock;
mod level;
mod log_id;
mod machine;
mod marks;
mod outcome;
mod queues;
mod replica;
mod requests;
mod revocations;

pub use codec::{
    CommandTooLong, DecodeError, Snapshot, SnapshotError, decode_command, encode_command,
    encode_outcome,
};
pub use command::{
    Acquire, Admit, Command, DueLease, Expire, Finish, Promote, RaiseFloor, RaiseLevel, Release,
    Renew, Renewal, RequestKey, Revoke, Withdraw, Withdrawal,
};
pub use commit_times::CommitTimes;
pub use event::Event;
pub use grants::GrantsCopy;
pub use holders::CallerCounts;
pub use lease_clock::LeaseClock;
pub use level::Level;
pub use log_id::{InvariantViolation, LogId};
pub use machine::{
    AdmitCheck, AppliedEntry, Bounds, Forecast, InstanceId, Machine, NodeId, Page, RequestStatus,
    StateDigest,
};
pub use outcome::{
    AcquireOutcome, AdmitOutcome, CurrentHolder, LimitScope, Outcome, PromoteOutcome,
    RaiseFloorOutcome, ReleaseOutcome, RenewOutcome, RevokeOutcome, WithdrawOutcome,
};
pub use queues::Waiter;
pub use replica::{LiveGrant, Replica};
