//! Raft over gRPC, between the nodes of a cluster.
//!
//! Each kind of traffic has its own connection to each peer, opened when first used. The log entries and
//! snapshots in flight are limited to what the link carries (see `flow_control`), so that heartbeats do not
//! wait behind them. A leader appends over one bidirectional stream: it sends requests without waiting, and
//! replies come in order. Every wait has a timeout, and the timeouts are ours, not gRPC's.
//!
//! With TLS, only nodes can connect: their certificates have the cluster's peer name. Without it, anyone who can
//! reach the peer port is trusted. When a node's certificates are replaced, it opens new connections.

mod absences;
mod append;
mod client;
mod connections;
mod convert;
mod flow_control;
mod heartbeat_replies;
mod hello;
mod local_node;
mod member_addresses;
mod peer_network;
mod process_identity;
mod service;
mod snapshot;
mod spare_followers;
mod validator;

pub(super) use connections::{PeerConnections, Traffic};
pub(super) use hello::{HelloError, MemberList, PeerIntroduction, hello, is_valid_address};
pub(super) use local_node::{LocalNode, retired_remedy};
pub(super) use member_addresses::PendingMove;
pub(super) use peer_network::NetworkFactory;
pub(super) use service::PeerService;
pub(super) use validator::{PeerValidator, Refusal};

/// The metadata key for the machine-readable reason of a refusal.
pub(super) const REFUSAL_KEY: &str = "fencepost-refusal";

/// The largest message in either direction: gRPC's default limit.
pub(super) const MESSAGE_BYTES_MAX: usize = 4 << 20;
