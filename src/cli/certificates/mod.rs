//! Creates and reads TLS certificates, for `fencepost cert` and for the secured cluster of `fencepost dev`.
//!
//! [`authority`] signs certificates for the [`names`] of nodes and callers, and [`files`] stores them as PEM files.
//! Connections do not use this folder: the crate `fencepost-tls` loads their certificates.

pub(crate) mod authority;
pub(crate) mod files;
pub(crate) mod names;
