//! The TLS handshake of a new connection.

use std::{future::poll_fn, net::SocketAddr, time::Duration};

use fencepost_tls::{Caller, Port, PortTls};
use tokio_util::either::Either;

use super::{
    Connection, ConnectionLimit, ConnectionTimeouts, Socket, open_connections::ConnectionSlot,
};

/// The time for a handshake. It takes milliseconds of computing, and a few round trips.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection that was just accepted, and has its slot.
pub(super) struct NewConnection {
    pub(super) stream: Socket,
    pub(super) from: SocketAddr,
    pub(super) slot: ConnectionSlot,
    pub(super) timeouts: ConnectionTimeouts,
}

impl NewConnection {
    pub(super) fn without_tls(self) -> Connection {
        Connection::new(Either::Left(self.stream), self.slot, self.timeouts)
    }

    /// Makes the handshake if the port has TLS. Then the timeouts of the connection begin. Returns `None` if the
    /// handshake failed, or if the connection closed for a new one.
    pub(super) async fn secure(
        self,
        tls: Option<&PortTls>,
        connection_limit: &ConnectionLimit,
    ) -> Option<(Connection, Option<Caller>)> {
        let Some(tls) = tls else {
            return Some((self.without_tls(), None));
        };
        let closed = poll_fn(|context| self.slot.usage().poll_closed(context));
        let accepted = tokio::select! {
            accepted = tls.accept(self.stream.into_system()) => accepted,
            () = closed => return None,
            () = tokio::time::sleep(HANDSHAKE_TIMEOUT) => return None,
        };
        match accepted {
            Ok(accepted) => {
                let (stream, caller) = accepted?;
                if tls.port() == Port::Peer {
                    // Only a node has such a certificate.
                    self.slot.usage().protect();
                }
                let connection = Connection::new(Either::Right(stream), self.slot, self.timeouts);
                Some((connection, Some(caller)))
            }
            Err(error) => {
                connection_limit.record_handshake_failure(self.from, &error.why);
                None
            }
        }
    }
}
