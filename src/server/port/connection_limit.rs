//! Accepts connections up to a limit.

use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use super::{
    ConnectionTimeouts, Listener, Socket,
    handshake::NewConnection,
    open_connections::{OpenConnections, Registration, client_network},
};

/// The delay after a failed accept. An immediate retry would fail again, because descriptors only become free
/// when connections close.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// How long clients may take to respond to a ping when this node stops.
const PING_RESPONSE_MAX: Duration = Duration::from_secs(1);

/// Accepts the connections of one port up to a limit. Clones share the limit.
#[derive(Clone, Debug)]
pub struct ConnectionLimit {
    shared: Arc<ConnectionLimitInner>,
}

#[derive(Debug)]
struct ConnectionLimitInner {
    port: &'static str,
    max: usize,
    open: Arc<OpenConnections>,
    refused: AtomicU64,
    failures: AtomicU64,
    handshake_failures: AtomicU64,
}

/// The connection counts of a port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConnectionCounts {
    /// Open connections.
    pub open: u64,
    /// Connections that were closed because of the limit: an old one for a new one, or the new one if all
    /// others were needed.
    pub refused: u64,
    /// Failed accepts.
    pub failures: u64,
    /// Connections that failed because of their certificate, or because they did not use TLS.
    pub handshake_failures: u64,
}

impl ConnectionLimit {
    /// Creates a limit of `max` connections. `port` is the name of the port in the log.
    #[must_use]
    pub fn new(port: &'static str, max: usize) -> Self {
        ConnectionLimit {
            shared: Arc::new(ConnectionLimitInner {
                port,
                max,
                open: Arc::default(),
                refused: AtomicU64::new(0),
                failures: AtomicU64::new(0),
                handshake_failures: AtomicU64::new(0),
            }),
        }
    }

    /// The limit.
    #[must_use]
    pub fn max(&self) -> usize {
        self.shared.max
    }

    /// Returns the counts so far.
    #[must_use]
    pub fn counts(&self) -> ConnectionCounts {
        let shared = &self.shared;
        ConnectionCounts {
            open: u64::try_from(shared.open.count()).unwrap_or(u64::MAX),
            refused: shared.refused.load(Ordering::Relaxed),
            failures: shared.failures.load(Ordering::Relaxed),
            handshake_failures: shared.handshake_failures.load(Ordering::Relaxed),
        }
    }

    /// Accepts the next connection. Errors are logged, and the accept is retried.
    pub(super) async fn accept(
        &self,
        listener: &Listener,
        timeouts: ConnectionTimeouts,
    ) -> NewConnection {
        loop {
            match listener.accept().await {
                Ok((stream, from)) => {
                    if let Some(connection) = self.register_connection(stream, from, timeouts) {
                        return connection;
                    }
                }
                // The client gave up while it was queued.
                Err(error) if is_connection_error(&error) => {}
                Err(error) => {
                    self.record_failure(&error);
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    /// Returns `None` if the limit is reached and all other connections are needed.
    fn register_connection(
        &self,
        stream: Socket,
        from: SocketAddr,
        timeouts: ConnectionTimeouts,
    ) -> Option<NewConnection> {
        let shared = &self.shared;
        let registration =
            shared
                .open
                .register(client_network(from.ip()), shared.max, timeouts.idle_max());
        if !matches!(registration, Registration::Added(_)) {
            shared.refused.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(
                port = shared.port,
                max = shared.max,
                "the connection limit is reached: the least needed connection closes, or the new \
                 one if all are needed"
            );
        }
        let (Registration::Added(slot) | Registration::Replaced(slot)) = registration else {
            return None;
        };
        Some(NewConnection {
            stream,
            from,
            slot,
            timeouts,
            reads: None,
        })
    }

    pub(super) fn record_handshake_failure(&self, from: SocketAddr, why: &str) {
        let shared = &self.shared;
        shared.handshake_failures.fetch_add(1, Ordering::Relaxed);
        // The port of the client would make each line different.
        tracing::warn!(port = shared.port, client = %from.ip(), "{why}");
    }

    fn record_failure(&self, error: &io::Error) {
        let shared = &self.shared;
        shared.failures.fetch_add(1, Ordering::Relaxed);
        tracing::error!(
            port = shared.port,
            %error,
            "cannot accept connections: the process may be out of file descriptors"
        );
    }

    /// Closes the connections whose clients have disconnected, while the server waits for the calls in progress.
    /// Connections without a handshake close immediately. The others close after a while if they do not answer
    /// the ping with which a server ends HTTP/2, unless a JSON call is in progress. Call this before stopping the server.
    pub fn drain(&self) -> impl Future<Output = ()> + use<> {
        let open = Arc::clone(&self.shared.open);
        open.close_without_handshake();
        open.reset_received();
        async move {
            tokio::time::sleep(PING_RESPONSE_MAX).await;
            open.close_without_handshake();
            open.close_silent();
        }
    }

    /// Closes all connections, with the calls in progress on them.
    pub fn close_all(&self) {
        self.shared.open.close_all();
    }
}

fn is_connection_error(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted};
    matches!(
        error.kind(),
        ConnectionAborted | ConnectionRefused | ConnectionReset | Interrupted
    )
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::{TcpListener, TcpStream},
    };

    use super::{super::Connection, *};

    async fn pair(timeouts: ConnectionTimeouts) -> (Connection, TcpStream, ConnectionLimit) {
        let listener = Listener::System(TcpListener::bind("127.0.0.1:0").await.unwrap());
        let client = TcpStream::connect(listener.local_addr().unwrap());
        let connection_limit = ConnectionLimit::new("test", 1);
        let (client, server) = tokio::join!(client, connection_limit.accept(&listener, timeouts));
        (server.without_tls(), client.unwrap(), connection_limit)
    }

    #[tokio::test]
    async fn a_connection_without_a_handshake_times_out() {
        let timeouts = ConnectionTimeouts::Handshake {
            bytes: 3,
            timeout: Duration::from_millis(50),
            idle_max: Duration::ZERO,
        };
        let (mut server, mut client, connection_limit) = pair(timeouts).await;
        assert_eq!(connection_limit.counts().open, 1);
        client.write_all(b"ab").await.unwrap();
        let mut received = Vec::new();
        let error = server.read_to_end(&mut received).await.unwrap_err();
        assert_eq!(
            (error.kind(), received.as_slice()),
            (io::ErrorKind::TimedOut, &b"ab"[..])
        );
        drop(server);
        assert_eq!(connection_limit.counts().open, 0);
    }

    #[tokio::test]
    async fn a_connection_with_a_handshake_does_not_time_out() {
        let timeouts = ConnectionTimeouts::Handshake {
            bytes: 3,
            timeout: Duration::from_millis(50),
            idle_max: Duration::ZERO,
        };
        let (mut server, mut client, _) = pair(timeouts).await;
        client.write_all(b"abc").await.unwrap();
        server.read_exact(&mut [0; 3]).await.unwrap();
        let silence = tokio::time::timeout(Duration::from_millis(200), server.read_u8());
        assert!(silence.await.is_err(), "it does not time out");
    }

    #[tokio::test]
    async fn a_connection_without_a_request_or_a_reader_times_out() {
        let timeout = Duration::from_millis(50);
        for answer in [&b""[..], b"answer"] {
            let (mut server, _client, _) = pair(ConnectionTimeouts::OneRequest { timeout }).await;
            server.write_all(answer).await.unwrap();
            let error = server.read_u8().await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        }
    }

    /// Returns both ends of each connection.
    async fn accept_with_a_limit_of_two<const N: usize>(
        timeouts: ConnectionTimeouts,
    ) -> (ConnectionLimit, [(Connection, TcpStream); N]) {
        let listener = Listener::System(TcpListener::bind("127.0.0.1:0").await.unwrap());
        let connection_limit = ConnectionLimit::new("test", 2);
        let mut pairs = Vec::new();
        for _ in 0..N {
            let client = TcpStream::connect(listener.local_addr().unwrap());
            let (client, server) =
                tokio::join!(client, connection_limit.accept(&listener, timeouts));
            pairs.push((server.without_tls(), client.unwrap()));
        }
        (connection_limit, pairs.try_into().unwrap())
    }

    #[tokio::test]
    async fn the_longest_idle_connection_closes_for_a_new_one() {
        let timeouts = ConnectionTimeouts::OneRequest {
            timeout: Duration::from_secs(60),
        };
        let (connection_limit, [first, second]) = accept_with_a_limit_of_two(timeouts).await;
        let ((mut first, one), (mut second, _two)) = (first, second);
        first.write_all(b"answer").await.unwrap();
        let from = one.local_addr().unwrap().ip();
        let Registration::Replaced(_third) =
            connection_limit
                .shared
                .open
                .register(from, 2, Duration::ZERO)
        else {
            panic!("one of two idle connections closes");
        };
        let error = second.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionAborted);
        let silence = tokio::time::timeout(Duration::from_millis(100), first.read_u8());
        assert!(silence.await.is_err(), "the one that was used last stays");
        assert_eq!(connection_limit.counts().open, 2);
    }

    #[tokio::test]
    async fn silent_connections_close_when_the_port_drains() {
        let timeouts = ConnectionTimeouts::Handshake {
            bytes: 1,
            timeout: Duration::from_secs(60),
            idle_max: Duration::from_secs(60),
        };
        let (connection_limit, mut pairs) = accept_with_a_limit_of_two::<2>(timeouts).await;
        for (server, client) in &mut pairs {
            client.write_all(b"a").await.unwrap();
            server.read_u8().await.unwrap();
        }
        let [(mut server, _client), _other] = pairs;
        let (end, ()) = tokio::join!(server.read_u8(), connection_limit.drain());
        assert_eq!(end.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
        assert_eq!(connection_limit.counts().open, 0);
    }
}
