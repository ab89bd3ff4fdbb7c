//! Sends one request to one node over gRPC. It does not choose the node, and does not retry a failed attempt.
//!
//! [`connections`] is the connection pool, and [`credentials`] adds TLS and the access token. [`method`] lists the RPCs
//! with their retry policies. The frequent ones are multiplexed on one stream ([`pipeline`]), which needs less CPU time
//! than unary calls.

pub(crate) mod connections;
pub(crate) mod credentials;
pub(crate) mod failure;
pub(crate) mod method;
pub(crate) mod pipeline;
