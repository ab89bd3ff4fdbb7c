//! Asks the node on this machine whether it is ready.

use std::net::SocketAddr;
use std::time::Duration;

use ureq::{Agent, tls::TlsConfig};

use crate::os::ports;

/// The time that a node allows for a request to its HTTP port.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A node gives its reason in a few sentences.
const REASON_BYTES_MAX: u64 = 64 << 10;

/// More than the metrics of all callers in the largest access file.
const METRICS_BYTES_MAX: u64 = 64 << 20;

/// Returns the URL for a node whose `http_listen` is `address`.
pub(crate) fn url(address: SocketAddr, has_tls: bool) -> String {
    origin(address, has_tls) + "/readyz"
}

fn origin(address: SocketAddr, has_tls: bool) -> String {
    let address = ports::local_address(address);
    let scheme = if has_tls { "https" } else { "http" };
    format!("{scheme}://{address}")
}

/// Returns the status and the body of the response.
pub(crate) fn get(url: &str) -> Result<(u16, String), ureq::Error> {
    let mut response = agent().get(url).call()?;
    let body = response.body_mut().with_config().limit(REASON_BYTES_MAX);
    let text = body.read_to_string()?;
    Ok((response.status().as_u16(), text))
}

/// Reads the role from the metrics, because all other sources need the credentials of a caller.
pub(crate) fn is_learner(address: SocketAddr, has_tls: bool) -> Result<bool, ureq::Error> {
    let mut response = agent().get(origin(address, has_tls) + "/metrics").call()?;
    let body = response.body_mut().with_config().limit(METRICS_BYTES_MAX);
    Ok(body
        .read_to_string()?
        .contains("\nfencepost_role{role=\"learner\"} 1"))
}

fn agent() -> Agent {
    // The request stays on this machine and has no secret. The certificate need not name the local address.
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(fencepost_tls::provider())
        .disable_verification(true)
        .build();
    let config = Agent::config_builder()
        .http_status_as_error(false)
        .proxy(None)
        .max_redirects(0)
        .tls_config(tls)
        .timeout_global(Some(TIMEOUT))
        .build();
    Agent::from(config)
}
