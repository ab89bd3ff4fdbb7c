//! The TLS handshake of a new connection.

use std::{future::poll_fn, net::SocketAddr, pin::pin, sync::Arc, task::ready, time::Duration};

use fencepost_tls::{Caller, HandshakeError, Port, PortTls, ServerStream};
use tokio::net::TcpStream;
use tokio_util::either::Either;

use super::{
    Backpressure, Connection, ConnectionLimit, ConnectionTimeouts, Socket, backpressure::ReadGate,
    open_connections::ConnectionSlot,
};

/// The time for a handshake. It takes milliseconds of computing, and a few round trips. At a delayed node, it also waits for its reads.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection that was just accepted, and has its slot.
pub(super) struct NewConnection {
    pub(super) stream: Socket,
    pub(super) from: SocketAddr,
    pub(super) slot: ConnectionSlot,
    pub(super) timeouts: ConnectionTimeouts,
    pub(super) reads: Option<ReadGate>,
}

impl NewConnection {
    pub(super) fn with_backpressure(mut self, port: Option<&Backpressure>) -> Self {
        let load = self.slot.usage().load();
        self.reads = port.map(|port| ReadGate::new(port.clone(), Arc::clone(load)));
        self
    }

    pub(super) fn without_tls(self) -> Connection {
        let stream = Either::Left(self.stream);
        Connection::new(stream, self.slot, self.timeouts, self.reads)
    }

    /// Makes the handshake if the port has TLS. Then the timeouts of the connection begin. Returns `None` if the
    /// handshake failed, or if the connection closed for a new one.
    pub(super) async fn secure(
        mut self,
        tls: Option<&PortTls>,
        connection_limit: &ConnectionLimit,
    ) -> Option<(Connection, Option<Caller>)> {
        let Some(tls) = tls else {
            return Some((self.without_tls(), None));
        };
        let closed = poll_fn(|context| self.slot.usage().poll_closed(context));
        let accepted = tokio::select! {
            accepted = accept_gated(tls, self.stream.into_system(), self.reads.as_mut()) => accepted,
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
                let connection =
                    Connection::new(Either::Right(stream), self.slot, self.timeouts, self.reads);
                Some((connection, Some(caller)))
            }
            Err(error) => {
                connection_limit.record_handshake_failure(self.from, &error.why);
                None
            }
        }
    }
}

/// A handshake has two steps of some hundred microseconds, and thousands of clients may connect at the same time.
async fn accept_gated(
    tls: &PortTls,
    stream: TcpStream,
    mut reads: Option<&mut ReadGate>,
) -> Result<Option<(ServerStream, Caller)>, HandshakeError> {
    // A client that sends nothing takes no read. The handshake reports an error.
    let _ = stream.readable().await;
    let mut handshake = pin!(tls.accept(stream));
    poll_fn(|context| {
        if let Some(reads) = &mut reads {
            ready!(reads.poll_handshake_step(context));
        }
        handshake.as_mut().poll(context)
    })
    .await
}
