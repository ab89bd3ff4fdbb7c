//! Connects the nodes and clients of fencepost to `host:port`, with or without TLS. Applications use `fencepost`.
//!
//! A DNS lookup may be slow, fail for a while, be out of date, or return several addresses.
//!
//! * [`Lookups`] remembers the last addresses of each name. A new connection starts a lookup, but uses these addresses
//!   if the lookup is slow or fails. Newer ones join the attempt as soon as they arrive.
//! * A lookup runs on its own thread, one at a time for each name. No timeout cancels it, and it delays neither the
//!   shutdown of a runtime nor the exit of the process.
//! * Several addresses are tried in turn, without waiting for the earlier ones to fail, as in RFC 8305. The first
//!   server that *sends* something wins, because the kernel also accepts connections for a paused process.
//! * An address whose connection failed or ended is tried last.
//!
//! Whether the right node has answered is for the caller to check.

mod address;
mod dialer;
mod lookups;
mod name;
mod race;
mod silence;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod simulation;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;

pub use address::split_address;
pub use dialer::Dialer;
pub use lookups::Lookups;
pub use race::Handshake;
#[doc(hidden)]
pub use silence::SilenceLimit;

use lookups::OF_PROCESS;

/// The error of a connection, as tonic takes it.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// [`Lookups::problem`], for the dialers of [`Dialer::new`].
#[must_use]
pub fn dns_problem(address: &str) -> Option<String> {
    OF_PROCESS.problem(address)
}

/// [`Lookups::known_addresses`], for the dialers of [`Dialer::new`].
pub fn known_addresses(address: &str) -> Vec<SocketAddr> {
    OF_PROCESS.known_addresses(address)
}

/// Reports that the wrong server has answered at `address`. New connections try its other IP addresses first.
pub fn avoid_first_address(address: &str) {
    if let Some((name, first)) = OF_PROCESS
        .name(address)
        .zip(known_addresses(address).first())
    {
        name.try_last(*first);
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "it decides only when and where to connect"
)]
fn now() -> tokio::time::Instant {
    tokio::time::Instant::now()
}
