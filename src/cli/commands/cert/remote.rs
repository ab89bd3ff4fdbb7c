//! Asks a running server for its certificates.

use std::{
    net::{TcpStream, ToSocketAddrs as _},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::CryptoProvider,
    pki_types::{CertificateDer, ServerName, UnixTime},
    version::TLS13,
};

const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the certificates that the server at `address` (HOST:PORT) presents, its own first.
///
/// # Errors
///
/// Why there are none.
pub(super) fn read_certificates(address: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let address = address
        .strip_prefix("https://")
        .unwrap_or(address)
        .trim_end_matches('/');
    // Unlike an endpoint, an IPv6 address needs no brackets here.
    let (host, _) = address.rsplit_once(':').ok_or("it has no port")?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
    let recorder = Arc::new(Recorder {
        provider: fencepost_tls::provider(),
        received: Mutex::default(),
    });
    let provider = Arc::clone(&recorder.provider);
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::clone(&recorder) as Arc<dyn ServerCertVerifier>)
        .with_no_client_auth();
    let mut connection =
        ClientConnection::new(Arc::new(config), name).map_err(|error| error.to_string())?;
    let mut stream = connect(address).map_err(|error| error.to_string())?;
    let ended = connection.complete_io(&mut stream);
    let received = recorder
        .received
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    match (received.is_empty(), ended) {
        (false, _) => Ok(received.clone()),
        (true, Err(error)) => Err(format!("the server does not speak TLS 1.3: {error}")),
        (true, Ok(_)) => Err("the server sent no certificate".to_owned()),
    }
}

fn connect(address: &str) -> std::io::Result<TcpStream> {
    let mut failure = std::io::ErrorKind::NotFound.into();
    for address in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, TIMEOUT) {
            Ok(stream) => {
                stream.set_read_timeout(Some(TIMEOUT))?;
                stream.set_write_timeout(Some(TIMEOUT))?;
                return Ok(stream);
            }
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Records the certificates of a server, and then ends the handshake. So nothing is ever sent to a server that was not
/// verified.
#[derive(Debug)]
struct Recorder {
    provider: Arc<CryptoProvider>,
    received: Mutex<Vec<CertificateDer<'static>>>,
}

impl ServerCertVerifier for Recorder {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let received = std::iter::once(own).chain(others);
        let received = received.map(|certificate| certificate.clone().into_owned());
        *self.received.lock().unwrap_or_else(PoisonError::into_inner) = received.collect();
        Err(Error::General("the certificates were read".to_owned()))
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("the handshake is over".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("the handshake is over".to_owned()))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = &self.provider.signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}
