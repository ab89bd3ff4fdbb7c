//! Simulated sockets, for `tests/simulation`. They replace those of the system on a thread that runs a simulation.

use std::{io, net::SocketAddr, time::Duration};

use hyper_util::rt::TokioIo;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;
pub use turmoil_net::shim::tokio::net::{TcpListener, TcpStream};

use crate::silence::{SilenceLimit, Watched};

/// Returns whether this thread runs a simulation.
#[must_use]
pub fn is_active() -> bool {
    turmoil_net::lookup_host("127.0.0.1").is_some()
}

pub(crate) fn connect_lazy(
    endpoint: &Endpoint,
    address: SocketAddr,
    timeout: Duration,
    silence_limit: Option<SilenceLimit>,
) -> Channel {
    endpoint.connect_with_connector_lazy(service_fn(move |_| {
        let silence_limit = silence_limit.clone();
        async move {
            let connected = tokio::time::timeout(timeout, TcpStream::connect(address)).await;
            let stream = connected.map_err(|_| io::ErrorKind::TimedOut)??;
            io::Result::Ok(TokioIo::new(Watched::new(stream, silence_limit)))
        }
    }))
}
