//! Carries calls to other nodes over gRPC. `peer_port` is the receiving side.
//!
//! A heartbeat that waits behind a large message looks like a dead leader. So each kind of traffic has its own connection
//! to each peer (`connections`), and the entries and snapshots in flight are limited to what the link carries
//! (`flow_control`). Every wait for a reply of Raft has a timeout, and the timeouts are ours, not gRPC's.
//!
//! A call of openraft takes these steps:
//!
//! 1. `client` implements openraft's network traits, and `convert` encodes the request.
//! 2. `peer_network` looks up the member's address, and adds the envelope that names the cluster, the sender and the
//!    receiver.
//! 3. Heartbeats and votes are single calls. Entries go over one stream without waiting, and the replies come in order
//!    (`append`). A snapshot is a stream of chunks (`snapshot`).
//! 4. The reply is validated before openraft sees it, and recorded in `liveness`. The receiver may also send a `refusal`.
//!
//! `read_heartbeats` sends further heartbeats in the same way, whose replies openraft never sees.
//!
//! Three calls are not part of Raft. `hello` asks any node who it is, even one without a cluster. `forward` passes a
//! client's call to the leader, and `open_calls` reports to it which callers still wait. `leader_probe` tests that they arrive,
//! and `links` tests the calls between all voters.
//!
//! With TLS, only nodes can connect: their certificates have the cluster's peer name. Without it, anyone who can
//! reach the peer port is trusted. When a node's certificates are replaced, it opens new connections.
//!
//! Start with `client`.

mod append;
mod client;
mod connections;
pub(super) mod convert;
mod flow_control;
mod forward;
mod hello;
mod leader_probe;
mod links;
pub(super) mod open_calls;
mod peer_network;
mod read_heartbeats;
mod refusal;
mod snapshot;

use std::sync::Arc;

use bytes::Bytes;
use fencepost_issuer::LogId;
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    overload::OverloadDetector,
    peer_v1 as wire,
    raft::{
        base::ShutdownReason,
        disk::Disk,
        identity::{Acknowledgements, Identity, LocalNode, MemberAddresses},
        liveness::Liveness,
    },
    store::InstanceId,
};

use connections::PeerConnections;
use convert::encode_log_id;
use leader_probe::UnansweredProbes;

pub(super) use hello::{
    Answers, HelloError, MemberList, PeerIntroduction, encode_peers, introduction, is_valid_address,
};
pub(super) use leader_probe::LeaderProbe;
pub(super) use links::{Connectivity, Links};
pub(super) use read_heartbeats::ReadHeartbeats;
pub(super) use refusal::Refusal;
pub(super) use snapshot::{IncomingSnapshot, receive_head};

/// The largest message in either direction: gRPC's default limit.
pub(super) const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// Calls other nodes, and creates a `PeerNetwork` for each client that openraft requests. Clones share the connections.
#[derive(Clone)]
pub(super) struct Network {
    local: Arc<LocalNode>,
    addresses: Arc<MemberAddresses>,
    acknowledgements: Arc<Acknowledgements>,
    disk: Arc<Disk>,
    liveness: Arc<Liveness>,
    shutdown_reason: ShutdownReason,
    connections: Arc<PeerConnections>,
    unanswered_probes: Arc<UnansweredProbes>,
    overload: OverloadDetector,
    /// From its replies to forwarded calls.
    leader_overload: OverloadDetector,
    /// The last entry for whose commit a caller at a follower waits.
    awaited_index: watch::Sender<u64>,
    closed: CancellationToken,
    /// Holds a token for each snapshot that is being sent.
    outgoing_snapshots: TaskTracker,
}

impl Network {
    pub(super) fn new(
        identity: &Identity,
        disk: Arc<Disk>,
        liveness: Arc<Liveness>,
        shutdown_reason: ShutdownReason,
        outgoing_snapshots: TaskTracker,
    ) -> Self {
        let local = identity.local();
        Self {
            connections: Arc::new(PeerConnections::new(local.config())),
            local,
            addresses: identity.addresses(),
            acknowledgements: identity.acknowledgements(),
            disk,
            liveness,
            shutdown_reason,
            unanswered_probes: Arc::default(),
            overload: OverloadDetector::new(),
            leader_overload: OverloadDetector::new(),
            awaited_index: watch::Sender::default(),
            closed: CancellationToken::new(),
            outgoing_snapshots,
        }
    }

    /// Makes the next calls to `address` use new connections, and so a new lookup of its name.
    pub(super) fn reconnect(&self, address: &str) {
        self.connections.reconnect(address);
    }

    /// Sends the entries up to `index`, and their commit, to all followers without waiting for more.
    pub(super) fn announce_commit(&self, index: u64) {
        self.awaited_index.send_replace(index);
    }

    /// Ends the calls that wait for the disk of a peer. A stopped openraft still waits for them, and keeps the store open.
    pub(super) fn close(&self) {
        self.closed.cancel();
    }

    /// Waits until new connections use new certificates.
    pub(super) async fn certificates_replaced(&self) {
        self.connections.replaced().await;
    }

    /// The envelope of a call to `receiver`; `None` if this node belongs to no cluster yet.
    fn envelope(&self, receiver: u64, instance: InstanceId) -> Option<wire::Envelope> {
        let local = &self.local;
        let (cluster, key) = (local.cluster()?, local.cluster_key()?);
        let committed = self.addresses.own_committed_address();
        Some(wire::Envelope {
            cluster_id: Bytes::copy_from_slice(&cluster.get().to_be_bytes()),
            sender_id: local.node_id(),
            sender_instance: Bytes::copy_from_slice(&local.instance().to_bytes()),
            receiver_id: receiver,
            receiver_instance: Bytes::copy_from_slice(&instance.to_bytes()),
            sender_secret: Bytes::copy_from_slice(&local.config().secret),
            held: self
                .acknowledgements
                .entries()
                .iter()
                .map(encode_held)
                .collect(),
            cluster_key: Bytes::copy_from_slice(&key.to_bytes()),
            sender_address: local.config().peer_address.clone(),
            membership: committed.as_ref().map(|own| encode_log_id(own.membership)),
            member_address: committed.map(|own| own.address).unwrap_or_default(),
        })
    }
}

fn encode_held((instance, last): (InstanceId, LogId)) -> wire::Held {
    wire::Held {
        instance: Bytes::copy_from_slice(&instance.to_bytes()),
        last: Some(encode_log_id(last)),
    }
}
