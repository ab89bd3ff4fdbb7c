//! The connections to the nodes. tonic creates each on its first call, and reconnects after a failure.
//!
//! Each address of a DNS name may be another node. The client uses one of them at a time, and
//! [leaves](Connections::leave) it where it would otherwise try the next endpoint.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fencepost_dial::{Dialer, Lookups, SilenceLimit};
use tokio::runtime::{self, Handle};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use super::credentials::access_token::{AccessToken, AuthorizedChannel};
use super::credentials::tls::ClientTls;
use super::pipeline::Connection;
use crate::base::address::Address;
use crate::base::clock::{BootInstant, Clock};
use crate::base::settings::Options;

/// The client pings a connection after this time without data.
const PING_INTERVAL: Duration = Duration::from_millis(500);

/// The client closes a connection that receives nothing within this time after a ping, because it may be half open.
/// The sum of both times is below the 2 s for which a waiter keeps its position in the queue. Pings are sent
/// only while a stream is open, and an idle client closes its streams, so that proxies have no reason to
/// complain.
const PING_TIMEOUT: Duration = Duration::from_secs(1);

/// The time for the answer to the ping itself, while other data arrives.
const PING_ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

/// The longest time for a connection with its handshake, unless the options allow more.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);

/// The client stays at an address of a name for at least this long. During an election, all nodes fail at once.
const STAY_MIN: Duration = Duration::from_millis(100);

/// The least time between two replacements of a connection to another cluster. The new one may lead there too.
const FOREIGN_STAY_MIN: Duration = Duration::from_secs(1);

/// The flow control window of a connection: the largest that HTTP/2 allows. Unread data keeps its part of the window,
/// even after a reset, and must not stop the other streams. The windows of the streams limit the memory.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;

/// How much of an unread watch the client receives. This is enough for 4 MB of events a second at a distance of 30 ms.
const WATCH_WINDOW_BYTES: u32 = 128 << 10;

/// Creates the channel to a node. A simulation provides its own network here.
pub type Connector = Arc<dyn Fn(Endpoint) -> Channel + Send + Sync>;

/// The connections, in one pool for each address and runtime. A connection is driven by the runtime that created it,
/// and ends with it.
pub(crate) struct Connections {
    /// `None` for the real network.
    connector: Option<Connector>,
    clock: Arc<dyn Clock>,
    connect_timeout: Duration,
    connections_per_node: usize,
    uses_streams: bool,
    tls: Option<ClientTls>,
    access_token: AccessToken,
    lookups: Lookups,
    pools: Mutex<Pools>,
}

#[derive(Default)]
struct Pools {
    by_node: HashMap<(runtime::Id, Address), Arc<Pool>>,
    /// The version of the certificates and the access token that they use.
    credentials: u64,
    /// When this version replaced another one.
    replaced_at: Option<BootInstant>,
}

/// The maximum number of pools. Leader hints can name any number of addresses, and a program can start any
/// number of runtimes, so the client drops all pools at this limit, and when its credentials change. Calls in progress
/// keep theirs.
const POOLS_MAX: usize = 64;

struct Pool {
    connections: Vec<Arc<Connection>>,
    next: AtomicUsize,
    /// It connects with the first watch.
    watches: LazyLock<AuthorizedChannel, Box<dyn FnOnce() -> AuthorizedChannel + Send>>,
    /// `None` with the connector of a simulation.
    dialer: Option<Dialer>,
    /// When it replaced a pool, perhaps at another address of the name. Earlier attempts say nothing about this one.
    moved_at: Option<BootInstant>,
}

impl Pool {
    fn has_carried(&self, sent: BootInstant) -> bool {
        self.moved_at.is_none_or(|moved_at| moved_at <= sent)
    }
}

impl Connections {
    pub(crate) fn new(
        options: &Options,
        clock: Arc<dyn Clock>,
        connector: Connector,
        tls: Option<ClientTls>,
        access_token: AccessToken,
    ) -> Self {
        let is_default = Arc::ptr_eq(&connector, &TCP_CONNECTOR);
        Self {
            connector: (!is_default && tls.is_none()).then_some(connector),
            clock,
            connect_timeout: options.connect_timeout,
            connections_per_node: options.connections,
            uses_streams: options.single_calls == Ok(false),
            tls,
            access_token,
            lookups: Lookups::default(),
            pools: Mutex::default(),
        }
    }

    /// The next connection to `address`. Calls use the connections of a node in turn.
    pub(crate) fn get(&self, address: &Address) -> Arc<Connection> {
        let pool = self.pool(address);
        let index = pool.next.fetch_add(1, Ordering::Relaxed);
        Arc::clone(&pool.connections[index % pool.connections.len()])
    }

    /// The same, for calls that are not operations of a pipeline.
    pub(crate) fn channel(&self, address: &Address) -> AuthorizedChannel {
        self.get(address).channel()
    }

    /// The connection for the watches of the application. It may have any number, and need not read them, so they must
    /// not share the streams of a connection, or its memory at the node, with renewals.
    pub(crate) fn watch_channel(&self, address: &Address) -> AuthorizedChannel {
        self.pool(address).watches.clone()
    }

    /// Sends no more operations on the current streams to `address`, because a response is overdue after `waited`. Streams
    /// that complete calls stay in use.
    pub(crate) fn retire_stuck_streams(&self, address: &Address, waited: Duration) {
        for connection in &self.pool(address).connections {
            connection.retire_stuck_streams(waited);
        }
    }

    /// Gives the probes of the connections to `address` at least `timeout`, until the given time.
    pub(crate) fn extend_probes(&self, address: &Address, timeout: Duration, until: BootInstant) {
        for connection in &self.pool(address).connections {
            connection.extend_probes(timeout, until);
        }
    }

    /// Gives further handshakes with `address` the same share of `timeout` as they have of the usual timeout of an attempt.
    pub(crate) fn fit_handshakes(&self, address: &Address, timeout: Duration) {
        if let Some(dialer) = &self.pool(address).dialer {
            let limit = HANDSHAKE_TIME_MAX.min(timeout / 4 * 3);
            dialer.extend_handshakes(limit.saturating_sub(self.connect_timeout));
        }
    }

    /// An attempt that was `sent` to `address` has failed. If that is a name with another IP address, further calls go
    /// there. Calls in progress keep their connection.
    pub(crate) fn leave(&self, address: &Address, sent: BootInstant, now: BootInstant) {
        let mut pools = self.pools();
        let Some(pool) = pools.by_node.get_mut(&key(address)) else {
            return;
        };
        let has_just_moved = pool.moved_at.is_some_and(|at| now.since(at) < STAY_MIN);
        if pool.has_carried(sent)
            && !has_just_moved
            && pool.dialer.as_ref().is_some_and(Dialer::avoid_address)
        {
            *pool = self.connect(address, Some(now));
        }
    }

    /// Lets the next call to `address` use a new connection, unless an operation is in progress there. Pings check only
    /// the connections that are in use.
    pub(crate) fn replace_if_idle(&self, address: &Address, now: BootInstant) {
        let is_idle = |connection: &Arc<Connection>| Arc::strong_count(connection) == 1;
        if let Some(pool) = self.pools().by_node.get_mut(&key(address))
            && pool.connections.iter().all(is_idle)
        {
            *pool = self.connect(address, Some(now));
        }
    }

    /// Another cluster has answered at `address`. Lets further calls and watches use new connections, at most once a
    /// second: a name or a proxy may have been corrected while that cluster still runs. Calls in progress keep theirs.
    pub(crate) fn replace_foreign(&self, address: &Address, now: BootInstant) {
        if let Some(pool) = self.pools().by_node.get_mut(&key(address))
            && pool
                .moved_at
                .is_none_or(|at| now.since(at) >= FOREIGN_STAY_MIN)
        {
            *pool = self.connect(address, Some(now));
        }
    }

    /// Returns whether an attempt that was `sent` to a name may have gone to an IP address that the name no longer has.
    pub(crate) fn may_be_misdirected(&self, address: &Address, sent: BootInstant) -> bool {
        self.pools().by_node.get(&key(address)).is_some_and(|pool| {
            let is_unconfirmed = |dialer: &Dialer| !dialer.is_confirmed();
            !pool.has_carried(sent) || pool.dialer.as_ref().is_some_and(is_unconfirmed)
        })
    }

    /// Says that a lookup of `address` has failed or is slow, if so.
    pub(crate) fn dns_problem(&self, address: &Address) -> Option<String> {
        self.lookups.problem(address.as_str())
    }

    /// Says why DNS has given no IP address for `address` so far; `None` if there is one.
    pub(crate) fn missing_address(&self, address: &Address) -> Option<String> {
        let problem = self.dns_problem(address)?;
        let known = self.lookups.known_addresses(address.as_str());
        known.is_empty().then_some(problem)
    }

    /// Starts the DNS lookups of nodes that the client may need in a failover.
    pub(crate) fn look_up(&self, addresses: &[Address]) {
        for address in addresses.iter().filter(|_| self.connector.is_none()) {
            self.lookups.known_addresses(address.as_str());
        }
    }

    fn pools(&self) -> MutexGuard<'_, Pools> {
        self.pools.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether an attempt that was `sent` may have had other credentials than the next one will have.
    pub(crate) fn has_newer_credentials(&self, sent: BootInstant) -> bool {
        self.current_pools().replaced_at.is_some_and(|at| sent < at)
    }

    /// Reads the token's file again if `status` refuses the current token: its hash may have been removed early in a rotation.
    pub(crate) async fn reread_refused_token(&self, status: &Status, sent: BootInstant) {
        if status.code() == Code::Unauthenticated && !self.has_newer_credentials(sent) {
            // This is rare, and should not enlarge the future of each call.
            Box::pin(self.access_token.reread()).await;
        }
    }

    /// The pools, without those whose credentials have been replaced.
    fn current_pools(&self) -> MutexGuard<'_, Pools> {
        let mut pools = self.pools();
        let credentials =
            self.tls.as_ref().map_or(0, ClientTls::version) + self.access_token.version();
        if pools.credentials != credentials {
            pools.by_node.clear();
            pools.credentials = credentials;
            pools.replaced_at = Some(self.clock.now());
        }
        pools
    }

    fn pool(&self, address: &Address) -> Arc<Pool> {
        let mut pools = self.current_pools();
        if pools.by_node.len() >= POOLS_MAX {
            pools.by_node.clear();
        }
        let pool = pools.by_node.entry(key(address));
        Arc::clone(pool.or_insert_with(|| self.connect(address, None)))
    }

    fn connect(&self, address: &Address, moved_at: Option<BootInstant>) -> Arc<Pool> {
        // Only the dialer can tell a silent connection from one whose ping waits behind requests.
        let ping_timeout = match self.connector {
            None => PING_ANSWER_TIMEOUT,
            Some(_) => PING_TIMEOUT,
        };
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .expect("an Address is the authority of a URI, checked when it was parsed")
            .tcp_nodelay(true)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(ping_timeout)
            .keep_alive_while_idle(false)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            // Responses to cancelled calls must not close the connection for the others.
            .http2_max_local_error_reset_streams(None);
        let silence_limit = SilenceLimit::new(PING_INTERVAL, PING_TIMEOUT);
        let dialer = Dialer::with_lookups(&endpoint, self.connect_timeout, &self.lookups)
            .with_silence_limit(silence_limit.clone());
        let connect_to = |endpoint: Endpoint| {
            let (tls, connector) = (self.tls.clone(), self.connector.clone());
            let (dialer, access_token) = (dialer.clone(), self.access_token.clone());
            let timeout = self.connect_timeout;
            move || {
                access_token.authorize(match (&tls, &connector) {
                    (Some(tls), _) => tls.connect_lazy_with(endpoint.clone(), &dialer),
                    (None, Some(custom)) => custom(endpoint.clone().connect_timeout(timeout)),
                    (None, None) => dialer.connect_lazy(&endpoint),
                })
            }
        };
        let connect_watches = connect_to(
            endpoint
                .clone()
                .initial_stream_window_size(WATCH_WINDOW_BYTES),
        );
        let connect = connect_to(endpoint);
        let connection = |_| {
            let clock = Arc::clone(&self.clock);
            Arc::new(Connection::new(
                connect.clone(),
                clock,
                silence_limit.clone(),
                self.uses_streams,
            ))
        };
        Arc::new(Pool {
            connections: (0..self.connections_per_node).map(connection).collect(),
            next: AtomicUsize::new(0),
            watches: LazyLock::new(Box::new(connect_watches)),
            dialer: self.connector.is_none().then_some(dialer),
            moved_at,
        })
    }
}

fn key(address: &Address) -> (runtime::Id, Address) {
    (Handle::current().id(), address.clone())
}

/// The default connector. A client that is given this very one uses a [`Dialer`] instead, because a [`Channel`] does
/// not say which address it uses.
pub(crate) static TCP_CONNECTOR: LazyLock<Connector> =
    LazyLock::new(|| Arc::new(|endpoint: Endpoint| endpoint.connect_lazy()));
