//! TLS for nodes and clients, with certificates and CAs that are replaced at run time.
//!
//! A thread compares the files with those in use. If they have changed and fit together, new connections use
//! them. Otherwise the old ones stay in use, and the log says why.
//!
//! * `NodeTls`, with the feature `node`, is for the ports of a node and for its calls to other nodes. Nodes recognise
//!   each other by one name in their certificates. They also accept certificates that have expired, because
//!   certificates that were made together expire together, and this must not end the cluster.
//! * [`ClientTls`] is for clients.
//!
//! Only TLS 1.3 is supported. There is no session resumption, because rustls does not verify the certificate of
//! a client again when it resumes a session.

#![cfg_attr(
    not(feature = "node"),
    allow(dead_code, reason = "the shared modules also serve nodes")
)]

#[doc(hidden)]
pub mod causes;
#[cfg(feature = "node")]
mod certificate;
#[cfg(feature = "node")]
#[doc(hidden)]
pub mod chain;
mod client;
mod connect;
#[cfg(feature = "node")]
mod expiry;
mod files;
#[doc(hidden)]
pub mod keys;
#[cfg(feature = "node")]
mod node;
#[cfg(feature = "node")]
mod peers;
#[doc(hidden)]
pub mod pem;
#[cfg(feature = "node")]
mod port;
#[doc(hidden)]
pub mod reload;
mod reloaded;
#[cfg(feature = "node")]
mod warnings;

use std::sync::Arc;

use tokio_rustls::rustls::crypto::{CryptoProvider, ring};

pub use client::ClientTls;
pub use connect::HandshakeError;
pub use files::{TlsError, TlsFiles};
#[cfg(feature = "node")]
pub use node::{NodeTls, Port};
#[cfg(feature = "node")]
pub use port::{Caller, PortTls, ServerStream};

/// The cryptography of every connection, also of those that other libraries make.
#[allow(deprecated, reason = "ring needs no CMake: see ADR 14")]
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

const TLS_13_EXPECTED: &str = "ring has cipher suites for TLS 1.3";
