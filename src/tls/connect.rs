//! Connects to a server with TLS, and says what to do if that fails.

use std::{io, sync::Arc, time::Duration};

use fencepost_dial::{BoxError, Dialer, Handshake};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::TcpStream,
    time::{Instant, timeout, timeout_at},
};
use tokio_rustls::{
    TlsConnector,
    client::TlsStream,
    rustls::{
        AlertDescription, CertificateError, ClientConfig, Error, InvalidMessage,
        pki_types::ServerName,
    },
};
use tonic::{
    codegen::http::{Uri, uri::Scheme},
    transport::{Channel, Endpoint},
};

use crate::{causes, keys};

/// No TLS connection is possible because of a certificate or a setting. A retry does not help.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the server {why}")]
pub struct HandshakeError {
    /// The rest of a sentence that begins with the server's address. It says what to do.
    pub why: String,
}

/// Creates a channel that connects with the `config` of the moment. The server must have a certificate for `name`,
/// or else for its address.
pub(crate) fn connect_lazy(
    endpoint: Endpoint,
    dialer: &Dialer,
    name: Option<ServerName<'static>>,
    config: impl Fn() -> Arc<ClientConfig> + Send + Sync + 'static,
) -> Channel {
    let host = endpoint.uri().host().unwrap_or_default();
    let handshake = TlsHandshake {
        host: host.trim_matches(['[', ']']).to_owned(),
        name,
        config,
        limit: dialer.timeout(),
    };
    // tonic refuses https addresses if another crate of the program turns its own TLS on. The scheme of the calls is
    // that of the origin.
    let mut origin = endpoint.uri().clone().into_parts();
    origin.scheme = Some(Scheme::HTTPS);
    let origin = Uri::from_parts(origin).expect("only the scheme has changed");
    dialer.connect_lazy_with(&endpoint.origin(origin), handshake)
}

struct TlsHandshake<F> {
    host: String,
    name: Option<ServerName<'static>>,
    config: F,
    /// The time for a whole connection.
    limit: Duration,
}

impl<F: Fn() -> Arc<ClientConfig> + Send + Sync + 'static> Handshake for TlsHandshake<F> {
    type Stream = BufReader<TlsStream<TcpStream>>;

    const NEEDS_ANSWER: bool = true;

    async fn run(&self, stream: TcpStream, deadline: Instant) -> Result<Self::Stream, BoxError> {
        let name = match &self.name {
            Some(name) => name.clone(),
            None => ServerName::try_from(self.host.clone())?,
        };
        let config = (self.config)();
        let has_certificate = config.client_auth_cert_resolver.has_certs();
        let stream = TlsConnector::from(config).connect(name, stream).await;
        let explain = |error| self.explain(error);
        let mut stream = BufReader::with_capacity(32, stream.map_err(explain)?);
        if has_certificate {
            // The server verifies this certificate after the client's part of the handshake. Then it sends either an
            // alert or its HTTP/2 settings. Some proxies send nothing before the client does.
            let first_bytes = timeout(self.limit / 2, stream.fill_buf());
            // With a distant server, this optional wait must not use up the time of a connection that works.
            if let Ok(Ok(received)) = timeout_at(deadline - self.limit / 8, first_bytes).await
                && received.map_err(explain)?.is_empty()
            {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
        Ok(stream)
    }
}

impl<F> TlsHandshake<F> {
    /// Returns the error unchanged unless one side has refused the other.
    fn explain(&self, error: io::Error) -> BoxError {
        let cause = error
            .get_ref()
            .and_then(|inner| inner.downcast_ref::<Error>());
        let Some(cause) = cause.filter(|cause| !is_interruption(cause)) else {
            return error.into();
        };
        // Only nodes expect a fixed name.
        let is_peer = self.name.is_some();
        let why = describe(cause, is_peer);
        if is_peer {
            // Raft only learns that the node does not answer.
            tracing::warn!(
                host = self.host,
                why,
                "no TLS connection to another node is possible"
            );
        }
        HandshakeError { why }.into()
    }
}

/// Returns whether the handshake was cut short or damaged, as by a proxy that shuts down.
fn is_interruption(error: &Error) -> bool {
    use AlertDescription as Alert;
    matches!(
        error,
        Error::DecryptError
            | Error::AlertReceived(
                Alert::CloseNotify
                    | Alert::UserCanceled
                    | Alert::InternalError
                    | Alert::BadRecordMac
            )
    )
}

/// Returns `a.example` for `DnsName("a.example")`, as rustls writes the names in a certificate.
fn plain_name(name: &str) -> &str {
    let inner = name.split_once('(').map_or(name, |(_, inner)| inner);
    inner.trim_end_matches(')').trim_matches('"')
}

fn describe(error: &Error, is_peer: bool) -> String {
    use AlertDescription as Alert;
    use CertificateError as Certificate;
    match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) if is_peer => {
            "does not use TLS: set tls-cert, tls-key and tls-ca on all nodes, or on none".to_owned()
        }
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "does not use TLS: connect without a CA file, or turn on TLS there".to_owned()
        }
        Error::InvalidCertificate(Certificate::UnknownIssuer | Certificate::BadSignature) => {
            "has a certificate from an unknown CA: use the CA file of its cluster".to_owned()
        }
        Error::InvalidCertificate(Certificate::Expired | Certificate::ExpiredContext { .. }) => {
            "has a certificate that has expired: replace it there".to_owned()
        }
        Error::InvalidCertificate(
            Certificate::NotValidYet | Certificate::NotValidYetContext { .. },
        ) => "has a certificate that is not valid yet: check the clocks".to_owned(),
        Error::InvalidCertificate(Certificate::NotValidForNameContext { expected, presented }) if presented.is_empty() => format!(
            "has a certificate without subject alternative names: add {}, because the common name is ignored",
            expected.to_str()
        ),
        Error::InvalidCertificate(Certificate::NotValidForNameContext {
            expected,
            presented,
        }) => format!(
            "has a certificate for other names ({}): connect to one of these, or add {} to it",
            presented.iter().map(|name| plain_name(name)).collect::<Vec<_>>().join(", "),
            expected.to_str()
        ),
        Error::AlertReceived(Alert::CertificateExpired) => {
            "refuses this program's certificate, because it has expired: renew it".to_owned()
        }
        // A CA with a known name and another key leads to this alert, too.
        Error::AlertReceived(Alert::DecryptError) => format!(
            "refuses this program's certificate, because it does not know its CA, or {}: use a certificate from \
             one of the server's CAs",
            keys::UNSUPPORTED_SIGNATURE
        ),
        Error::AlertReceived(Alert::UnsupportedCertificate) => {
            "refuses this program's certificate: it needs the extended key usage clientAuth, which its CAs must allow".to_owned()
        }
        Error::AlertReceived(Alert::UnknownCA) => {
            "refuses this program's certificate, because it does not know its CA: use a certificate from one of \
             the server's CAs"
                .to_owned()
        }
        Error::AlertReceived(Alert::CertificateRequired) => {
            "requires a certificate: add one with its key".to_owned()
        }
        Error::AlertReceived(Alert::NoApplicationProtocol) => {
            "does not speak gRPC: use the port for gRPC".to_owned()
        }
        Error::AlertReceived(Alert::ProtocolVersion) => "does not offer TLS 1.3: turn it on there".to_owned(),
        Error::AlertReceived(alert) => {
            format!("refuses the connection ({alert:?}): its log says why")
        }
        error => match causes::describe_converted(error) {
            Some(cause) => format!("has a certificate that cannot be verified: {cause}"),
            None => format!("cannot be used with TLS: {error}"),
        },
    }
}
