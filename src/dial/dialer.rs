//! Creates channels to one `host:port`, and remembers which of its addresses they use.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use hyper_util::rt::TokioIo;
use tokio::time::Instant;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;

use crate::{
    BoxError,
    lookups::{Lookups, OF_PROCESS},
    name::Name,
    now,
    race::{Handshake, Plain, open, race},
    silence::{SilenceLimit, Watched},
};

/// Longer timeouts, such as `Duration::MAX`, cannot be added to an instant.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Opens the connections of channels to one `host:port`. Clones share their state.
#[derive(Clone)]
pub struct Dialer {
    target: Target,
    timeout: Duration,
    /// What a handshake may take in addition to `timeout`.
    extra_time: Arc<Mutex<Duration>>,
    silence_limit: Option<SilenceLimit>,
    /// The newest connection to a name.
    in_use: Arc<Mutex<Option<Connected>>>,
}

#[derive(Clone)]
enum Target {
    Ip(SocketAddr),
    Name(Arc<Name>),
}

#[derive(Clone, Copy)]
struct Connected {
    address: SocketAddr,
    started: Instant,
}

impl Dialer {
    /// A dialer for the host and the port of `endpoint`. A connection may take `timeout`, including its handshake.
    /// Before that, it waits up to `timeout` if the name has no address yet. All such dialers of a process share their lookups.
    #[must_use]
    pub fn new(endpoint: &Endpoint, timeout: Duration) -> Self {
        Self::with_lookups(endpoint, timeout, &OF_PROCESS)
    }

    /// Like [`Self::new`], with the lookups of one client.
    #[must_use]
    pub fn with_lookups(endpoint: &Endpoint, timeout: Duration, lookups: &Lookups) -> Self {
        let uri = endpoint.uri();
        let (host, port) = (uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(80));
        let address = format!("{host}:{port}");
        let target = match lookups.name(&address) {
            Some(name) => Target::Name(name),
            None => Target::Ip(address.parse().expect("any other address is a name")),
        };
        Self {
            target,
            timeout: timeout.min(TIMEOUT_MAX),
            extra_time: Arc::default(),
            silence_limit: None,
            in_use: Arc::default(),
        }
    }

    #[cfg(test)]
    pub(crate) fn for_name(name: &Arc<Name>, timeout: Duration) -> Self {
        Self {
            target: Target::Name(Arc::clone(name)),
            timeout,
            extra_time: Arc::default(),
            silence_limit: None,
            in_use: Arc::default(),
        }
    }

    /// Closes each connection that exceeds `limit`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_silence_limit(mut self, limit: SilenceLimit) -> Self {
        self.silence_limit = Some(limit);
        self
    }

    /// Lets further handshakes exceed the timeout by `extra_time`, once the server's machine has accepted the connection.
    #[doc(hidden)]
    pub fn extend_handshakes(&self, extra_time: Duration) {
        *lock(&self.extra_time) = extra_time.min(TIMEOUT_MAX);
    }

    /// The time for a connection.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Creates a channel without TLS, which connects on its first call. `endpoint` must have no connect timeout: the
    /// error of tonic's timer would not say that nothing was sent.
    #[must_use]
    pub fn connect_lazy(&self, endpoint: &Endpoint) -> Channel {
        #[cfg(feature = "simulation")]
        if let Target::Ip(address) = self.target
            && crate::simulation::is_active()
        {
            let limit = self.silence_limit.clone();
            return crate::simulation::connect_lazy(endpoint, address, self.timeout, limit);
        }
        self.connect_lazy_with(endpoint, Plain)
    }

    /// Like [`Self::connect_lazy`], with a handshake on each connection.
    #[must_use]
    pub fn connect_lazy_with(&self, endpoint: &Endpoint, handshake: impl Handshake) -> Channel {
        let (dialer, handshake) = (self.clone(), Arc::new(handshake));
        let used = Arc::new(Mutex::new(None));
        endpoint.connect_with_connector_lazy(service_fn(move |_| {
            let (dialer, handshake, used) =
                (dialer.clone(), Arc::clone(&handshake), Arc::clone(&used));
            async move {
                // A channel connects again because its connection has ended.
                if let (Target::Name(name), Some(ended)) = (&dialer.target, lock(&used).take()) {
                    name.try_last(ended);
                    *lock(&dialer.in_use) = None;
                }
                let (address, stream) = dialer.connect(handshake).await?;
                *lock(&used) = Some(address);
                Ok::<_, BoxError>(TokioIo::new(Watched::new(stream, dialer.silence_limit)))
            }
        }))
    }

    pub(crate) async fn connect<H: Handshake>(
        &self,
        handshake: Arc<H>,
    ) -> Result<(SocketAddr, H::Stream), BoxError> {
        let (started, extra_time) = (now(), *lock(&self.extra_time));
        match &self.target {
            Target::Ip(address) => {
                let deadline = started + self.timeout;
                let stream = open(*address, handshake, deadline, extra_time, None).await?;
                Ok((*address, stream))
            }
            Target::Name(name) => {
                let (address, stream) = race(name, handshake, self.timeout, extra_time).await?;
                *lock(&self.in_use) = Some(Connected { address, started });
                Ok((address, stream))
            }
        }
    }

    /// Reports that the server of the newest connection is of no use. Returns whether the name has another address,
    /// which a new channel then tries first.
    pub fn avoid_address(&self) -> bool {
        let (Target::Name(name), Some(Connected { address, .. })) =
            (&self.target, *lock(&self.in_use))
        else {
            return false;
        };
        name.refresh();
        name.try_last(address);
        name.addresses().iter().any(|other| *other != address)
    }

    /// Returns whether the newest connection certainly leads to the host. If not, it may use an address that the name
    /// no longer has.
    #[must_use]
    pub fn is_confirmed(&self) -> bool {
        match (&self.target, *lock(&self.in_use)) {
            (Target::Ip(_), _) => true,
            (Target::Name(name), Some(used)) => name.confirms(used.address, used.started),
            (Target::Name(_), None) => false,
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
