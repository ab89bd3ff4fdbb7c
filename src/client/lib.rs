//! Client library for the fencepost lock service: distributed locks with fencing tokens.
//!
//! ```toml
//! fencepost = { path = "../fencepost/src/client" }
//! tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
//! ```
//!
//! ```no_run
//! use fencepost::{Client, Options};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::connect(["127.0.0.1:7100", "127.0.0.1:7101"], Options::default())?;
//! let resource = "nightly-report".parse()?;
//! // Fails if another holder has the resource. The client renews the lease in the background until the lock is
//! // released, dropped or lost.
//! let lock = client.hold(&resource).await?;
//! println!("send {} with every write", lock.token());
//! lock.release().await?;
//! # Ok(())
//! # }
//! ```
//!
//! [`Client::hold_slot`] holds one slot of a semaphore, and [`Client::hold_all`] several resources. [`HeldLock::detach`]
//! and [`Client::resume`] move a lock to another process. Programs without async code use [`BlockingClient`].
//! [`Client::hold_shared`] and [`Client::hold_exclusive`] are the two sides of a shared lock.
//! [`Hold::run`] holds a lock around a closure, as a scheduled job needs. [`Options::listener`] is for metrics.
//! [`Client::close`] stops the work at a shutdown. The feature `testing` adds `testing::MemoryCluster`.
//!
//! The resource must reject stale tokens. `fencepost-guards` has guards for databases, files and services.
//!
//! # Guarantees
//!
//! * **At most one effect.** All attempts of an acquire carry the same request id, an increasing attempt number, and
//!   the cluster state that the client had seen before the first attempt (`asked_at`). The cluster acts on them
//!   at most once.
//! * **One cluster.** Before its first call, a client asks all of its endpoints which cluster they belong to.
//!   If the responses differ, its calls fail with a [`ClusterMismatch`], which names both cluster ids. If the
//!   cluster lost its disks and was created again, the client reports its leases as lost and uses the new cluster.
//!   With [`Options::cluster`], it never does, and works again once no endpoint answers for another cluster.
//! * **Clear errors.** The client retries a call through elections and node failures until its timeout. The
//!   error then says whether the call [can have had an effect](Error::can_have_had_effect), and keeps the last
//!   cause. Once the outcome of one attempt is unknown, no later failure turns it into "nothing happened".
//! * **Safe deadlines.** [`AcquiredGrant::safe_until`] counts from the first attempt, on a clock that includes
//!   the time for which the machine is suspended. It is `None` if the client does not know when the lease
//!   began.
//!
//! # Routing
//!
//! Every node accepts every call and forwards it to the leader. Responses name the leader, and the client then
//! calls it directly. If a node cannot be reached or does not answer within a second, the client tries the next
//! one, and avoids the failed node for a while, longer after each further failure. A client that was connected to
//! an isolated member therefore succeeds within two attempts.
//!
//! A congestion window keeps the calls that a busy cluster cannot serve yet in the client, where they do not time out.
//! Renewals bypass it, and releases do not wait behind new requests.
//!
//! One endpoint is enough while its node answers: the client learns the addresses of all members from it, and
//! [follows them](Options::follow_members) when machines are replaced. Name several, so that a new client also finds the
//! cluster when one of them has failed.
//!
//! An endpoint may be a DNS name with the addresses of several nodes: the client uses one that answers, and moves to
//! the next after a failure. While a lookup is slow or fails, it uses the last known addresses.
//!
//! # Logs
//!
//! The client logs with `tracing`, on a separate thread, so a slow subscriber delays no renewal. [`Client::finish`] waits
//! for the last messages. h2, hyper and tonic trace on the threads of the runtime, at the levels DEBUG and TRACE: keep
//! these levels from a subscriber that can block.
//!
//! # TLS
//!
//! [`Options::ca`] turns on TLS, and [`Options::certificate`] or [`Options::access_token`] identifies the client. It uses
//! changed files within 20 s, and keeps its leases. The feature `tls` is on by default; a program that turns it
//! off builds neither rustls nor ring.

// `ARCHITECTURE.md` has a map of these layers, and follows one hold through them.
mod api;
mod base;
mod call;
mod hold;
mod leases;
mod routing;
#[cfg(feature = "testing")]
pub mod testing;
mod transport;

pub use fencepost_core::{grant, guard, id, limits, resource, sequencer, token};

pub use api::admin::{Finalized, ReplaceOutcome};
pub use api::callers::{CallerList, CallerUsage, UsageCounts};
pub use api::history::{GrantEnd, GrantHistory, GrantRecord, GrantStart};
pub use api::holder::process_holder;
pub use api::locks::{ContendedPage, Lock, LockCounts, LockDetails, LockPage, Waiter};
pub use api::read::Page;
pub use api::register::{AheadToken, GuardRegister, GuardRegisterError, ReportOutcome};
pub use api::revoke::{PendingRevocation, RevokeReport};
pub use api::status::{CallerIdentity, Leader, Member, NodeStatus, Role};
pub use api::ticket::{Ticket, TicketError};
pub use api::watch::{Change, EventBatch, Follower, Update, Watch, WatchEvent, WatchOptions};
pub use api::{Client, Environment};
pub use base::address::{Address, AddressError};
pub use base::clock::{BootClock, BootInstant, Clock, Sleep};
pub use base::cursor::{Cursor, CursorError};
pub use base::error::{Cause, ClusterMismatch, Error, ErrorKind};
pub use base::events::{Event, EventKind, NotAcquiredReason};
pub use base::loss_reason::LossReason;
pub use base::outcome::{
    AcquireOutcome, AcquiredGrant, EndedGrant, HeldBy, Inspection, LiveGrant, ReleaseOutcome,
    RenewOutcome, Renewal, Revocation, RevokeOutcome, WithdrawOutcome,
};
pub use base::request::{AcquireRequest, RequestKey, RequestKeyError};
pub use base::settings::{Options, SettingsError};
pub use hold::{
    BlockingClient, CurrentHolder, DetachError, HeldExclusive, HeldLock, HeldLocks, Hold, HoldAll,
    HoldError, HoldExclusive, HoldRequest, HoldShared, HoldSlot, Holders, Resume, ResumeError,
    RunError, SharedLockNames, TicketRefused, TicketRefusedReason, UntilHeld,
};
pub use leases::lost::LockLost;
pub use transport::connections::Connector;
