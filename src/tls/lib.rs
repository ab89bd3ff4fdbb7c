//! TLS for nodes and clients, with certificates and CAs that are replaced at run time.
//!
//! A thread compares the files with those in use. If they have changed and fit together, new connections use
//! them. Otherwise the old ones stay in use, and the log says why.
//!
//! * [`NodeTls`] is for the ports of a node and for its calls to other nodes. Nodes recognise each other by one
//!   name in their certificates. They also accept certificates that have expired, because certificates that
//!   were made together expire together, and this must not end the cluster.
//! * [`ClientTls`] is for clients.
//!
//! Only TLS 1.3 is supported. There is no session resumption, because rustls does not verify the certificate of
//! a client again when it resumes a session.

#[doc(hidden)]
pub mod causes;
mod certificate;
#[doc(hidden)]
pub mod chain;
mod client;
mod connect;
mod expiry;
mod files;
#[doc(hidden)]
pub mod keys;
mod node;
mod peers;
mod port;
#[doc(hidden)]
pub mod reload;
mod reloaded;

use std::sync::Arc;

use tokio_rustls::rustls::crypto::{CryptoProvider, ring};

pub use client::ClientTls;
pub use connect::HandshakeError;
pub use files::{TlsError, TlsFiles};
pub use node::{NodeTls, Port};
pub use port::{Caller, PortTls, ServerStream};

#[allow(deprecated, reason = "ring needs no CMake: see ADR 14")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

const TLS_13_EXPECTED: &str = "ring has cipher suites for TLS 1.3";
