//! Reaches the HTTP port of a node that uses TLS.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::certificates::files::read_certificates;

/// Ends the thread of a request that the load has given up.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The metrics usually take some ten kilobytes.
const RESPONSE_BYTES_MAX: u64 = 4 << 20;

/// Sends `request` to the node at `address`, whose certificate must come from `ca`. Returns the whole response.
pub(super) fn exchange(ca: &Path, address: &str, request: &str) -> io::Result<String> {
    let trusted = read_certificates(ca).map_err(|failure| io::Error::other(failure.message()))?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted);
    #[allow(deprecated, reason = "ring needs no CMake: see ADR 14")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
    let connection = ClientConnection::new(Arc::new(config), name.map_err(io::Error::other)?);
    let socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(READ_TIMEOUT))?;
    let mut stream = StreamOwned::new(connection.map_err(io::Error::other)?, socket);
    stream.write_all(request.as_bytes())?;
    io::read_to_string(stream.take(RESPONSE_BYTES_MAX))
}
