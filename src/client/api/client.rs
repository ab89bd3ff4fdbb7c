//! The client itself: how it is created, and the helpers with which its methods make calls.

use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use fencepost_core::grant::ClusterId;
use fencepost_core::sequencer::IssuerName;

use super::convert::DecodeError;
use crate::base::address::Address;
use crate::base::clock::{BootClock, BootInstant, Clock};
use crate::base::error::Error;
use crate::base::events::EventQueue;
use crate::base::log::Log;
use crate::base::rng::Rng;
use crate::base::settings::{Options, SettingsError, TIMEOUT_MIN};
use crate::call::attempts::Attempts;
use crate::call::state::ClientState;
use crate::leases::renewer_state::Renewer;
use crate::routing::known_cluster::KnownCluster;
use crate::routing::router::Router;
use crate::routing::window::Lane;
use crate::transport::connections::{Connections, Connector, TCP_CONNECTOR};
use crate::transport::method::Method;

/// A client of one cluster. Clones share connections and state.
#[derive(Clone)]
pub struct Client {
    pub(crate) state: Arc<ClientState>,
    pub(crate) renewer: Arc<Renewer>,
    /// The timeout of calls. The clone in a hold may have another one than the options.
    pub(crate) timeout: Duration,
    /// Set in the clone that makes the further calls of a hold.
    has_begun: bool,
    /// Set in the clone of a scheduled job. No attempt to acquire starts after it.
    pub(super) latest: Option<BootInstant>,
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
            connector: Arc::clone(&TCP_CONNECTOR),
        }
    }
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
    /// If there is no endpoint, if one of them is not valid, or if a file or a variable cannot be used.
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
        options.cluster_error.clone().map_or(Ok(()), Err)?;
        options.single_calls.clone()?;
        let follows_members = options.follow_members.clone()?;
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
        let rng = Rng::new(environment.seed);
        // Clients start at different endpoints, to spread their load.
        let start = rng.below(addresses.len());
        let mut router = Router::new(addresses, start);
        if !follows_members || options.detect_proxies {
            router.keep_to_known_nodes();
        }
        let connections = Connections::new(
            &options,
            Arc::clone(&environment.clock),
            environment.connector,
            tls,
            options.read_access_token()?,
        );
        let start = |listener| EventQueue::start(listener, &environment.clock);
        let events = options.listener.clone().map(start).transpose();
        let events = events.map_err(|error| SettingsError::Thread(error.to_string()))?;
        let mut state =
            ClientState::new(options, environment.clock, rng, connections, router, events);
        if !Arc::ptr_eq(&state.clock, &DEFAULT_CLOCK) {
            state.log = Log::without_thread();
        }
        Ok(Self {
            timeout: state.options.timeout,
            has_begun: false,
            latest: None,
            state: Arc::new(state),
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
        self.state.view().router.leader().cloned()
    }

    /// How many attempts were retries, over all calls.
    #[must_use]
    pub fn resends(&self) -> u64 {
        self.state.resends.load(Ordering::Relaxed)
    }

    /// The current time on the clock of [`AcquiredGrant::safe_until`](crate::AcquiredGrant::safe_until).
    #[must_use]
    pub fn now(&self) -> BootInstant {
        self.state.clock.now()
    }

    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout.max(TIMEOUT_MIN);
    }

    pub(crate) fn attempts<M: Method>(&self) -> Attempts {
        self.attempts_with_timeout::<M>(self.timeout)
    }

    fn attempts_with_timeout<M: Method>(&self, timeout: Duration) -> Attempts {
        let attempts = self.state.attempts_for::<M>(timeout);
        match attempts.lane() {
            Some(Lane::New) if self.has_begun => attempts.with_lane(Some(Lane::Begun)),
            _ => attempts,
        }
    }

    /// A clone for the further calls of a hold. They pass new work in the congestion window, so that a hold which has
    /// begun also ends. Polls must not use it, because they could starve new holds.
    pub(crate) fn continuing(&self) -> Self {
        Self {
            has_begun: true,
            ..self.clone()
        }
    }

    /// Makes this the client of a scheduled job that begins now. The job passes a batch of other holds. It asks for no
    /// grant after its `minimum`, because another replica may have run it and freed the lock by then.
    pub(crate) fn begin_scheduled_job(&mut self, minimum: Duration) {
        self.has_begun = true;
        self.latest = Some(self.now().plus(minimum.max(self.timeout)));
    }

    pub(crate) fn with_cluster<T>(&self, read: impl FnOnce(&KnownCluster) -> T) -> Option<T> {
        self.state.view().cluster.as_ref().map(read)
    }

    /// Sends `request`, with retries where that is safe, and decodes the response.
    pub(crate) async fn call<M: Method<Request: Clone + Sync>, T>(
        &self,
        request: M::Request,
        decode: impl FnOnce(M::Response) -> Result<T, DecodeError>,
    ) -> Result<T, Error> {
        self.call_within::<M, T>(self.timeout, request, decode)
            .await
    }

    pub(crate) async fn call_within<M: Method<Request: Clone + Sync>, T>(
        &self,
        timeout: Duration,
        request: M::Request,
        decode: impl FnOnce(M::Response) -> Result<T, DecodeError>,
    ) -> Result<T, Error> {
        let mut attempts = self.attempts_with_timeout::<M>(timeout);
        let prepare = |_| request.clone();
        let answer = self.state.call::<M>(&mut attempts, prepare).await?;
        decode(answer.response).map_err(|error| self.bad_answer(&attempts, error))
    }

    /// The error for a response that is not valid. The call may have taken effect.
    pub(crate) fn bad_answer(&self, attempts: &Attempts, error: DecodeError) -> Error {
        self.state.bad_answer(attempts, error.0)
    }
}
