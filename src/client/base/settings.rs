//! Timeouts and connections of a client.

#[cfg(feature = "tls")]
use std::path::PathBuf;
use std::time::Duration;

use fencepost_core::grant::ClusterId;

use super::address::AddressError;
use super::events::{Event, Listener};

/// Options of a [`Client`](crate::Client). The defaults suit a cluster in one region.
#[derive(Debug, Clone)]
pub struct Options {
    pub(crate) timeout: Duration,
    pub(crate) attempt_timeout: Duration,
    pub(crate) connect_timeout: Duration,
    pub(crate) connections: usize,
    pub(crate) cluster: Option<ClusterId>,
    /// Set if the variable for `cluster` is invalid, and no option has replaced it.
    pub(crate) cluster_error: Option<SettingsError>,
    pub(crate) listener: Option<Listener>,
    /// The error of this switch and the next describes an invalid variable.
    pub(crate) single_calls: Result<bool, SettingsError>,
    pub(crate) follow_members: Result<bool, SettingsError>,
    pub(crate) detect_proxies: bool,
    #[cfg(feature = "tls")]
    pub(crate) ca: Option<PathBuf>,
    /// The certificate and its key.
    #[cfg(feature = "tls")]
    pub(crate) certificate: Option<(PathBuf, PathBuf)>,
    #[cfg(feature = "tls")]
    pub(crate) access_token: Option<PathBuf>,
    #[cfg(feature = "tls")]
    pub(crate) tls_check_interval: Option<Duration>,
    #[cfg(feature = "tls")]
    pub(crate) preloaded: Option<PreloadedCredentials>,
}

/// What `Options::preload_credentials` has read.
#[cfg(feature = "tls")]
#[derive(Clone)]
pub(crate) struct PreloadedCredentials {
    pub(crate) tls: fencepost_tls::TlsFiles,
    pub(crate) access_token: Option<String>,
}

#[cfg(feature = "tls")]
impl std::fmt::Debug for PreloadedCredentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PreloadedCredentials")
            .finish_non_exhaustive()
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
    /// A variable that `Options::from_env` has read as a switch is neither on nor off.
    #[error("{variable} is {value}: use true, 1, false or 0")]
    Switch {
        /// The name of the variable.
        variable: &'static str,
        /// Its value in quotes, without anything that looks like a secret.
        value: String,
    },
    /// `FENCEPOST_CLUSTER_ID` has this value, which is in quotes, and without anything that looks like a secret.
    #[error(
        "FENCEPOST_CLUSTER_ID is {0}: use the 32 hexadecimal digits that `fencepost status` prints"
    )]
    ClusterId(String),
    /// A CA, a certificate or its key cannot be used. The message says which file, and why.
    #[error("{0}")]
    Tls(String),
    /// The access token cannot be used. The message says why.
    #[error("{0}")]
    AccessToken(String),
    /// The operating system cannot start the thread for the listener, or the one that reloads the access token.
    #[error("cannot start a thread: {0}")]
    Thread(String),
}

/// The maximum number of connections to one node. A node serves thousands of connections, and a client needs
/// a few.
const CONNECTIONS_MAX: usize = 64;

pub(crate) const TIMEOUT_MIN: Duration = Duration::from_millis(1);

impl Default for Options {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(10),
            attempt_timeout: Duration::from_secs(1),
            connect_timeout: Duration::from_millis(750),
            connections: 1,
            cluster: None,
            cluster_error: None,
            listener: None,
            single_calls: Ok(false),
            follow_members: Ok(true),
            detect_proxies: false,
            #[cfg(feature = "tls")]
            ca: None,
            #[cfg(feature = "tls")]
            certificate: None,
            #[cfg(feature = "tls")]
            access_token: None,
            #[cfg(feature = "tls")]
            tls_check_interval: None,
            #[cfg(feature = "tls")]
            preloaded: None,
        }
    }
}

impl Options {
    /// The timeout of a call, including all retries and any election in between. The default is 10 s, the
    /// minimum 1 ms.
    ///
    /// If the client has more calls than the cluster can serve, it keeps them in a queue. The time there does not count
    /// as long as other calls complete, so a large batch does not fail. For a strict limit, use `tokio::time::timeout`.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout.max(TIMEOUT_MIN);
        self
    }

    /// The timeout of the first attempt of a call. The client then tries another node, and each further attempt
    /// may take twice as long as the one before. The default is 1 s, the minimum 1 ms. A member that is cut off
    /// from the leader can delay a call by this time. Changes of the members or of the leader
    /// get at least half of [`timeout`](Self::timeout) instead.
    ///
    /// While a node is slow but completes calls, attempts there may take up to 5 s. Renewals do not.
    #[must_use]
    pub fn attempt_timeout(mut self, timeout: Duration) -> Self {
        self.attempt_timeout = timeout.max(TIMEOUT_MIN);
        // A failed connection must be reported before the attempt times out. The client then knows that nothing
        // was sent, and that the call had no effect.
        self.connect_timeout = self.attempt_timeout * 3 / 4;
        self
    }

    /// The number of connections to each node, 1 to 64; calls use them in turn. One connection carries
    /// thousands of calls at once, so more than one is useful only for load tests.
    #[must_use]
    pub fn connections(mut self, connections: usize) -> Self {
        self.connections = connections.clamp(1, CONNECTIONS_MAX);
        self
    }

    /// The only cluster whose nodes the client accepts. By default, it accepts the cluster that answers first, and a
    /// new one that replaces it after a loss of all disks.
    /// It then cannot notice that its endpoints belong to two clusters while all nodes of one of them are down.
    ///
    /// With this option, the first call does not wait up to 200 ms for an endpoint that is far or off.
    #[must_use]
    pub fn cluster(mut self, cluster: ClusterId) -> Self {
        (self.cluster, self.cluster_error) = (Some(cluster), None);
        self
    }

    /// Calls `listener` for each [`Event`] of the client's holds, in order, on a separate thread. A listener that is slow or
    /// panics delays no renewal. While 65,536 events wait for it, the client drops further ones.
    ///
    /// ```
    /// let options = fencepost::Options::default().listener(|event| {
    ///     println!("{}: {:?}", event.kind.as_str(), event.duration);
    /// });
    /// ```
    #[must_use]
    pub fn listener(mut self, listener: impl Fn(Event) + Send + Sync + 'static) -> Self {
        self.listener = Some(Listener::new(Box::new(listener)));
        self
    }

    /// Sends each operation as a single call, and opens no `Pipeline` stream. The default is false: the client uses
    /// streams, which take less CPU time, and falls back to single calls where a proxy refuses or buffers them.
    #[must_use]
    pub fn single_calls(mut self, single_calls: bool) -> Self {
        self.single_calls = Ok(single_calls);
        self
    }

    /// Whether the client also uses the addresses that the leader and the other members advertise. The default is true: it
    /// then keeps working while all machines of the cluster are replaced, and logs a warning when its endpoints are outdated.
    ///
    /// With false, it connects only to its endpoints. Use that if all calls must pass a proxy.
    #[must_use]
    pub fn follow_members(mut self, follow: bool) -> Self {
        self.follow_members = Ok(follow);
        self
    }

    /// Whether the client stays behind a proxy or a published port by itself, as the clients in other languages do. The
    /// default is false: it calls any leader that it can reach, which saves a hop.
    ///
    /// With true, it [follows the members](Self::follow_members) only after an endpoint has answered as the member that
    /// advertises this endpoint. It calls a new address only after that has answered `Status` for the same cluster.
    #[must_use]
    pub fn detect_proxies(mut self, detect: bool) -> Self {
        self.detect_proxies = detect;
        self
    }
}
