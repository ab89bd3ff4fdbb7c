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
//! [`Options::listener`] is for metrics.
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
//!   cluster lost its disks and was formed anew, the client reports its leases as lost and uses the new cluster.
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

mod acquisition;
mod address;
mod admin;
mod attempts;
mod backoff;
mod blocking;
mod call;
mod callers;
mod cleanup;
mod clock;
mod connections;
mod convert;
mod credentials;
mod cursor;
mod discovery;
mod error;
mod events;
mod feedback;
mod history;
mod hold;
mod holder;
mod known_cluster;
mod legacy;
mod locks;
mod log;
mod members;
mod method;
mod outcome;
mod pipeline;
mod read;
mod recovery;
mod register;
mod renew;
mod request;
mod response;
mod retry_budget;
mod rng;
mod router;
mod settings;
mod shared;
mod slow_nodes;
mod status;
mod ticket;
mod watch;
mod withdraw;

pub use fencepost_core::{grant, guard, id, limits, resource, sequencer, token};
#[doc(hidden)]
#[allow(deprecated, reason = "the paths of the first release")]
pub use legacy::{client, fence, wire};

pub use address::{Address, AddressError};
pub use admin::{NodeReport, ReplaceOutcome};
pub use blocking::BlockingClient;
pub use callers::{CallerList, CallerUsage, UsageCounts};
pub use clock::{BootClock, BootInstant, Clock, Sleep};
pub use connections::Connector;
pub use cursor::{Cursor, CursorError};
pub use error::{Cause, Error, ErrorKind};
pub use events::{Event, EventKind, NotAcquiredReason};
pub use history::{GrantEnd, GrantHistory, GrantRecord, GrantStart};
pub use hold::{
    CurrentHolder, DetachError, HeldExclusive, HeldLock, HeldLocks, Hold, HoldAll, HoldError,
    HoldExclusive, HoldShared, HoldSlot, Holders, LockLost, LossReason, Resume, ResumeError,
    SharedLockNames, TicketRefused, TicketRefusedReason,
};
pub use holder::process_holder;
pub use known_cluster::ClusterMismatch;
pub use locks::{ContendedPage, Lock, LockCounts, LockDetails, LockPage, Waiter};
pub use outcome::{
    AcquireOutcome, AcquiredGrant, EndedGrant, HeldBy, Inspection, LiveGrant, ReleaseOutcome,
    RenewOutcome, Renewal, RevokeOutcome, WithdrawOutcome,
};
pub use read::Page;
pub use register::{AdmitOutcome, AheadToken, GuardRegister, GuardRegisterError, ReportOutcome};
pub use request::{AcquireRequest, RequestKey, RequestKeyError};
pub use settings::Options;
pub use status::{CallerIdentity, Leader, Member, NodeSecurity, NodeSettings, NodeStatus, Role};
pub use ticket::{Ticket, TicketError};
pub use watch::{Change, EventBatch, Watch, WatchEvent, WatchOptions};

use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use convert::DecodeError;
use fencepost_core::grant::ClusterId;
use fencepost_core::sequencer::IssuerName;
use known_cluster::KnownCluster;
use method::Method;
use shared::Shared;

/// A client of one cluster. Clones share connections and state.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
    renewer: Arc<hold::Renewer>,
    /// The timeout of calls. The clone in a hold may have another one than the options.
    timeout: Duration,
}

/// The clock, the random numbers and the network that a client uses. A simulation provides its own.
pub struct Environment {
    /// The clock for lease deadlines. With another one than the default, the client logs without a separate thread.
    pub clock: Arc<dyn Clock>,
    /// The seed for request ids and jitter; `None` uses the random numbers of the operating system.
    pub seed: Option<u64>,
    /// Creates the connections to nodes, unless the options turn on TLS. Another connector than the default is also
    /// responsible for DNS names.
    pub connector: Connector,
}

static DEFAULT_CLOCK: LazyLock<Arc<dyn Clock>> = LazyLock::new(|| Arc::new(BootClock));

impl Default for Environment {
    /// The machine's boot clock, random numbers of the operating system, and TCP.
    fn default() -> Self {
        Self {
            clock: Arc::clone(&DEFAULT_CLOCK),
            seed: None,
            connector: Arc::clone(&connections::TCP_CONNECTOR),
        }
    }
}

/// Why a client cannot be created.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SettingsError {
    /// The list of endpoints is empty.
    #[error("no endpoint is given: name at least one node as host:port")]
    Empty,
    /// An endpoint is not a valid address.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// A file for TLS, or a variable that `Options::from_env` has read, cannot be used. The message says which one, and
    /// why.
    #[error("{0}")]
    Tls(String),
    /// The operating system cannot start the thread for the listener.
    #[error("cannot start a thread: {0}")]
    Thread(String),
}

impl Client {
    /// Creates a client of the cluster at `endpoints`. It connects with its first call, so this succeeds even
    /// if no node is running.
    ///
    /// An endpoint is `host:port`. It may begin with `http://`, or with `https://` if the options have a CA: they alone
    /// turn on TLS. Empty endpoints, as after a trailing comma, are ignored.
    ///
    /// # Errors
    ///
    /// If there is no endpoint, if one of them is not valid, or if a file for TLS or a variable cannot be used.
    pub fn connect<E: AsRef<str>>(
        endpoints: impl IntoIterator<Item = E>,
        options: Options,
    ) -> Result<Self, SettingsError> {
        Self::connect_with(Environment::default(), endpoints, options)
    }

    /// Creates a client that uses `environment` in place of the real clock and network.
    ///
    /// # Errors
    ///
    /// As [`connect`](Self::connect).
    pub fn connect_with<E: AsRef<str>>(
        environment: Environment,
        endpoints: impl IntoIterator<Item = E>,
        options: Options,
    ) -> Result<Self, SettingsError> {
        let mut addresses: Vec<Address> = Vec::new();
        options.single_calls.clone().map_err(SettingsError::Tls)?;
        let follows_members = options.follow_members.clone();
        let follows_members = follows_members.map_err(SettingsError::Tls)?;
        let tls = options.open_tls()?;
        for endpoint in endpoints {
            let endpoint = endpoint.as_ref().trim();
            if endpoint.is_empty() {
                continue;
            }
            let address = Address::from_endpoint(endpoint, tls.is_some())?;
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        if addresses.is_empty() {
            return Err(SettingsError::Empty);
        }
        let rng = rng::Rng::new(environment.seed);
        // Clients start at different endpoints, to spread their load.
        let start = rng.below(addresses.len());
        let mut router = router::Router::new(addresses, start);
        if !follows_members {
            router.keep_to_endpoints();
        }
        let connections = connections::Connections::new(
            &options,
            Arc::clone(&environment.clock),
            environment.connector,
            tls,
            options.read_access_token()?,
        );
        let start = |listener| events::EventQueue::start(listener, &environment.clock);
        let events = options.listener.clone().map(start).transpose();
        let events = events.map_err(|error| SettingsError::Thread(error.to_string()))?;
        let mut shared = Shared::new(options, environment.clock, rng, connections, router, events);
        if !Arc::ptr_eq(&shared.clock, &DEFAULT_CLOCK) {
            shared.log = log::Log::without_thread();
        }
        Ok(Self {
            timeout: shared.options.timeout,
            shared: Arc::new(shared),
            renewer: Arc::default(),
        })
    }

    /// The cluster that this client belongs to; `None` before the first response.
    #[must_use]
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.with_cluster(|cluster| cluster.id)
    }

    /// The issuer of the cluster's tokens; `None` before the first response.
    #[must_use]
    pub fn issuer(&self) -> Option<IssuerName> {
        self.with_cluster(|cluster| cluster.issuer.clone())
    }

    /// The address of the leader, as named by the latest responses.
    #[must_use]
    pub fn leader(&self) -> Option<Address> {
        self.shared.view().router.leader().cloned()
    }

    /// How many attempts were retries, over all calls.
    #[must_use]
    pub fn resends(&self) -> u64 {
        self.shared.resends.load(Ordering::Relaxed)
    }

    /// The current time on the clock of [`AcquiredGrant::safe_until`].
    #[must_use]
    pub fn now(&self) -> BootInstant {
        self.shared.clock.now()
    }

    fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout.max(settings::TIMEOUT_MIN);
    }

    fn attempts<M: Method>(&self) -> attempts::Attempts {
        self.shared.attempts_for::<M>(self.timeout)
    }

    fn with_cluster<T>(&self, read: impl FnOnce(&KnownCluster) -> T) -> Option<T> {
        self.shared.view().cluster.as_ref().map(read)
    }

    /// Sends `request`, with retries where that is safe, and decodes the response.
    async fn call<M: Method<Request: Clone + Sync>, T>(
        &self,
        request: M::Request,
        decode: impl FnOnce(M::Response) -> Result<T, DecodeError>,
    ) -> Result<T, Error> {
        self.call_within::<M, T>(self.timeout, request, decode)
            .await
    }

    async fn call_within<M: Method<Request: Clone + Sync>, T>(
        &self,
        timeout: Duration,
        request: M::Request,
        decode: impl FnOnce(M::Response) -> Result<T, DecodeError>,
    ) -> Result<T, Error> {
        let mut attempts = self.shared.attempts_for::<M>(timeout);
        let prepare = |_| request.clone();
        let answer = self.shared.call::<M>(&mut attempts, prepare).await?;
        decode(answer.response).map_err(|error| self.bad_answer(&attempts, error))
    }

    /// The error for a response that is not valid. The call may have taken effect.
    fn bad_answer(&self, attempts: &attempts::Attempts, error: DecodeError) -> Error {
        self.shared.bad_answer(attempts, error.0)
    }
}
