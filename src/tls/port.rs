//! The server's side of the handshake, and the end of trust in a caller.

use std::{io, ops::RangeInclusive, sync::Arc, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        Error, PeerIncompatible,
        pki_types::{CertificateDer, UnixTime},
    },
    server::TlsStream,
};

use crate::{
    causes,
    certificate::Certificate,
    connect::HandshakeError,
    node::{NodeTls, Port},
    peers::{expiry, is_trusted, names_and_uris},
};

/// A connection after its handshake. It is boxed, because it takes a kilobyte.
pub type ServerStream = Box<TlsStream<TcpStream>>;

/// TLS for connections to one port.
#[derive(Clone)]
pub struct PortTls {
    node: NodeTls,
    port: Port,
}

/// What the handshake has established about a caller.
#[derive(Debug)]
pub struct Caller {
    /// The DNS names and URIs in its certificate. Empty if it has sent none.
    pub names: Arc<[String]>,
    /// Its certificate, followed by its intermediate CAs.
    chain: Vec<CertificateDer<'static>>,
    /// The version of the files that accepted it.
    version: u64,
}

impl Caller {
    /// The first and the last second of its certificate, since 1970. `None` if it has sent none.
    #[must_use]
    pub fn validity(&self) -> Option<RangeInclusive<u64>> {
        let own = Certificate::parse(self.chain.first()?)?;
        Some(own.not_before..=own.not_after)
    }
}

/// The first byte of a TLS connection.
const HANDSHAKE_RECORD: u8 = 22;

/// What a caller without TLS receives: HTTP/2 settings, and the end of the connection with code INADEQUATE_SECURITY.
const HTTP2_REFUSAL: &[u8] = b"\0\0\0\x04\0\0\0\0\0\
    \0\0\x1e\x07\0\0\0\0\0\0\0\0\0\0\0\0\x0cthis port requires TLS";

const HTTP1_REFUSAL: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-type: text/plain\r\n\
    content-length: 34\r\n\r\nthis port requires TLS: use https\n";

/// The same as a failure of the JSON API.
const JSON_REFUSAL: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-type: application/json\r\ncontent-length: 130\r\n\r\n\
    {\"reason\":\"INVALID_FIELD\",\"effect\":\"none\",\"field\":\"scheme\",\"limit\":\"must be https\",\
    \"message\":\"this port requires TLS: use https\"}\n";

impl NodeTls {
    /// TLS for connections to a port of this node.
    #[must_use]
    pub fn port(&self, port: Port) -> PortTls {
        let node = self.clone();
        PortTls { node, port }
    }
}

impl PortTls {
    /// The port.
    #[must_use]
    pub fn port(&self) -> Port {
        self.port
    }

    /// Makes the handshake. Returns `None` if the caller has disconnected.
    ///
    /// # Errors
    ///
    /// Why this node refuses the caller, or the caller this node.
    pub async fn accept(
        &self,
        stream: TcpStream,
    ) -> Result<Option<(ServerStream, Caller)>, HandshakeError> {
        let mut start = [0; 3];
        match stream.peek(&mut start).await {
            Ok(0) | Err(_) => return Ok(None),
            Ok(_) if start[0] == HANDSHAKE_RECORD => {}
            Ok(_) => {
                let refusal = match (&start, self.port) {
                    (b"PRI", _) => HTTP2_REFUSAL,
                    (_, Port::Client) => JSON_REFUSAL,
                    (_, Port::Peer | Port::Http) => HTTP1_REFUSAL,
                };
                refuse(stream, refusal).await;
                let why = "got a connection without TLS".to_owned();
                return Err(HandshakeError { why });
            }
        }
        let version = self.node.version();
        let config = self
            .node
            .with_port(self.port, |port| Arc::clone(&port.server));
        let handshake = TlsAcceptor::from(config).accept(stream);
        match handshake.into_fallible().await {
            Ok(stream) => {
                let chain = stream.get_ref().1.peer_certificates();
                let chain = chain.unwrap_or_default().to_vec();
                let names = chain.first().map(names_and_uris).unwrap_or_default();
                let caller = Caller {
                    names: names.into(),
                    chain,
                    version,
                };
                Ok(Some((Box::new(stream), caller)))
            }
            Err((error, stream)) => {
                let Some(cause) = tls_error(&error) else {
                    return Ok(None);
                };
                // Closing with unread data could discard the alert that tells the caller why.
                refuse(stream, b"").await;
                Err(HandshakeError {
                    why: format!("refused a connection: {}", describe(cause)),
                })
            }
        }
    }

    /// Waits until the files have been replaced and no longer allow this caller, or until the certificate of a client
    /// expires. That of a node may expire. Returns how long the calls in progress may still take. Connections with different numbers end at different times, so that not all
    /// of their clients reconnect together.
    pub async fn distrust(&self, mut caller: Caller, number: u64) -> Duration {
        let expires = match self.port {
            Port::Client => self
                .node
                .with_port(self.port, |port| expiry(&*port.callers, &caller.chain)),
            Port::Peer | Port::Http => None,
        };
        let replaced = async {
            loop {
                caller.version = self.node.replaced(caller.version).await;
                if !self.trusts(&caller.chain) {
                    break;
                }
            }
        };
        tokio::select! {
            () = replaced => {}
            () = wait_until(expires) => {}
        }
        // A change is in use after two intervals. With these, the connection ends within six.
        let share = u32::try_from(number % 64).unwrap_or(0);
        tokio::time::sleep(self.node.check_interval * 3 * share / 64).await;
        self.node.check_interval
    }

    fn trusts(&self, chain: &[CertificateDer<'_>]) -> bool {
        self.node
            .with_port(self.port, |port| is_trusted(&*port.callers, chain))
    }
}

/// Waits until the wall clock has reached `time`, which may be set meanwhile.
async fn wait_until(time: Option<UnixTime>) {
    const CHECK_INTERVAL: Duration = Duration::from_secs(30);
    let Some(time) = time else {
        return std::future::pending().await;
    };
    while let Some(left) = time.as_secs().checked_sub(UnixTime::now().as_secs()) {
        tokio::time::sleep(Duration::from_secs(left + 1).min(CHECK_INTERVAL)).await;
    }
}

fn describe(error: &Error) -> String {
    match error {
        Error::PeerIncompatible(
            PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            // rustls checks this first, and versions before 1.2 lack the extension.
            | PeerIncompatible::SignatureAlgorithmsExtensionRequired,
        ) => "the caller offers only TLS 1.2 or older, and this port requires TLS 1.3".to_owned(),
        error => match causes::describe_converted(error) {
            Some(cause) => format!("cannot verify the caller's certificate: {cause}"),
            None => error.to_string(),
        },
    }
}

fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref::<Error>()
}

/// Sends `reason` and waits until the caller has closed the connection. The time limit is the caller's.
async fn refuse(mut stream: TcpStream, reason: &[u8]) {
    let refused = async {
        stream.write_all(reason).await?;
        stream.shutdown().await?;
        while stream.read(&mut [0; 512]).await? > 0 {}
        io::Result::Ok(())
    };
    // The caller may have closed the connection first.
    let _ = refused.await;
}
