//! Creates and reads TLS certificates, for `fencepost cert`, `cluster init` and `dev`. Also creates an [`access_token`].
//!
//! [`authority`] signs certificates for the [`names`] of nodes and callers, and [`files`] stores them as PEM files.
//! [`validity`] says how long one is accepted, and [`gitignore`] keeps keys and tokens out of Git.
//! Connections do not use this folder: the crate `fencepost-tls` loads their certificates.

pub(crate) mod access_token;
pub(crate) mod authority;
pub(crate) mod files;
pub(crate) mod gitignore;
pub(crate) mod names;
pub(crate) mod validity;
