//! Raft over gRPC, between the nodes of a cluster.
//!
//! Each kind of traffic has its own connection to each peer, opened when first used. The log entries and
//! snapshots in flight are limited to what the link carries (see `flow_control`), so that heartbeats do not
//! wait behind them. A leader appends over one bidirectional stream: it sends requests without waiting, and
//! replies come in order. Every wait has a timeout, and the timeouts are ours, not gRPC's.
//!
//! With TLS, only nodes can connect: their certificates have the cluster's peer name. Without it, anyone who can
//! reach the peer port is trusted. When a node's certificates are replaced, it opens new connections.

#[path = "../liveness/absences.rs"]
mod absences;
mod append;
mod client;
mod connections;
mod convert;
mod flow_control;
#[path = "../liveness/heartbeat_replies.rs"]
mod heartbeat_replies;
mod hello;
#[path = "../identity/local_node.rs"]
mod local_node;
#[path = "../identity/member_addresses.rs"]
mod member_addresses;
mod peer_network;
#[path = "../identity/process_identity.rs"]
mod process_identity;
#[path = "../peer_port/service.rs"]
mod service;
mod snapshot;
#[path = "../liveness/spare_followers.rs"]
mod spare_followers;
#[path = "../peer_port/validator.rs"]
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
