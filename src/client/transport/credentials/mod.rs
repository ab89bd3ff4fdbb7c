//! How a client proves its identity, and verifies that of a node.

pub(crate) mod access_token;
pub(crate) mod tls;
