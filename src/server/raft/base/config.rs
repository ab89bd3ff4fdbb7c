//! What the server passes to a node when it starts it. openraft's own settings follow from this (see
//! `adapter::openraft_config`).

use std::{
    collections::BTreeMap,
    fmt,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use fencepost_core::{grant::ClusterId, resource::IssuerName};
use fencepost_issuer::Level;
use fencepost_tls::NodeTls;
use thiserror::Error;

use crate::{
    peer_v1::ReplaceMode,
    store::{ClusterKey, IdSource},
};

/// Reads this node's monotonic clock. It is passed in, so that this module reads no clock itself.
pub type Clock = Arc<dyn Fn() -> Instant + Send + Sync>;

/// Reads this node's wall clock, in microseconds since 1970. It decides only where new tokens start.
pub type WallClock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// The configuration of a Raft node. The node id and the identity of the data directory come from the store.
#[derive(Clone)]
pub struct RaftConfig {
    /// The issuer's name, the same on every node of a cluster.
    pub issuer: IssuerName,
    /// Where the other nodes reach this one, `host:port`.
    pub peer_address: String,
    /// Where clients reach this one, `host:port`.
    pub client_address: String,
    /// The cluster id to use if this node creates a cluster: 128 random bits, new at each start.
    pub new_cluster_id: ClusterId,
    /// The key of that cluster, random as well.
    pub new_cluster_key: ClusterKey,
    /// Random bytes that identify this process. Only members see them, so no other process can impersonate
    /// it.
    pub secret: [u8; 16],
    /// How a blank node gets a cluster.
    pub bootstrap: Bootstrap,
    /// How careful a blank node is before it forms a cluster.
    pub forming: Forming,
    /// No operator has chosen `issuer`, so this node creates no cluster on request. It still joins one with that name.
    pub lacks_issuer: bool,
    /// Set if this node may replace the member at its address. The caller must then follow `RaftNode::restart_needed`.
    pub replace: Option<ReplaceSettings>,
    /// Where the node records that it has seen a cluster. `None` if it has no real directory.
    pub data_dir: Option<PathBuf>,
    /// How an operator forms a new cluster on this kind of deployment, as the end of a sentence.
    pub rebuild_step: &'static str,
    /// This node leads only while no other one can.
    pub avoids_leading: bool,
    /// The highest level that this node offers.
    pub level_max: Level,
    /// Heartbeat and election timeouts.
    pub timing: Timing,
    /// When to take a snapshot.
    pub snapshots: SnapshotPolicy,
    /// The maximum number of proposals in flight. Those that end or extend grants do not count.
    pub in_flight_max: usize,
    /// This node's monotonic clock, for lease deadlines.
    pub clock: Clock,
    /// TLS between the nodes. `None` for plain connections.
    pub tls: Option<NodeTls>,
    /// This node's wall clock.
    pub wall_clock: WallClock,
}

impl RaftConfig {
    /// Only a node without a fixed id may replace a member.
    pub(in crate::raft) fn id_source(&self) -> IdSource {
        match self.replace {
            Some(_) => IdSource::Derived,
            None => IdSource::Fixed,
        }
    }
}

/// How a blank node, which belongs to no cluster yet, gets one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Bootstrap {
    /// It forms a new cluster together with the others of this list, as soon as all answer.
    Form(InitialMembers),
    /// It waits until an operator forms a cluster of these nodes, or their running cluster adds it. It accepts its first
    /// call only from one of them. They are listed by id, with their peer addresses.
    Join(BTreeMap<u64, String>),
}

/// The `rebuild_step` of a node that does not run in one of our containers.
pub const REBUILD_BY_HAND: &str = "stop all nodes, move all their data directories away, start them again, \
    and run `fencepost cluster form`";

/// How careful a blank node is before it forms a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Forming {
    /// For a node that a program embeds, as `fencepost dev` does.
    Immediate,
    /// For a node that runs as a process, whose volume may be missing. It warns when it forms a cluster unasked. If it is the
    /// only initial member, it first listens for the members of an existing one.
    Guarded,
    /// For a node whose data directory records that it has seen a cluster. It only joins.
    Forbidden,
}

/// The settings of a node that may replace the member at its address: one without a fixed id.
#[derive(Debug, Clone)]
pub struct ReplaceSettings {
    /// Otherwise an operator must ask for it.
    pub is_automatic: bool,
    /// The initial members. One of them has this node's address.
    pub peers: BTreeMap<u64, String>,
}

impl ReplaceSettings {
    pub(in crate::raft) fn mode(&self) -> ReplaceMode {
        match self.is_automatic {
            true => ReplaceMode::Automatic,
            false => ReplaceMode::OnRequest,
        }
    }
}

/// The nodes that form a new cluster, by id, with their peer addresses: one, three or five.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitialMembers(BTreeMap<u64, String>);

impl InitialMembers {
    /// Checks the number of nodes and their ids.
    pub fn new(nodes: BTreeMap<u64, String>) -> Result<Self, InitialMembersError> {
        if nodes.contains_key(&0) {
            return Err(InitialMembersError::NodeZero);
        }
        match nodes.len() {
            1 | 3 | 5 => Ok(Self(nodes)),
            0 => Err(InitialMembersError::Empty),
            2 => Err(InitialMembersError::Two),
            4 => Err(InitialMembersError::Four),
            count => Err(InitialMembersError::TooMany { count }),
        }
    }

    /// The nodes, by id.
    #[must_use]
    pub fn nodes(&self) -> &BTreeMap<u64, String> {
        &self.0
    }

    /// The node that creates the cluster: the one with the lowest id.
    #[must_use]
    pub fn founder(&self) -> u64 {
        *self
            .0
            .keys()
            .next()
            .expect("there is at least one initial member")
    }
}

impl fmt::Display for InitialMembers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format_peers(&self.0))
    }
}

/// Formats nodes and their peer addresses as in the configuration: `1=host:port,2=host:port`.
pub(in crate::raft) fn format_peers(nodes: &BTreeMap<u64, String>) -> String {
    let each = nodes.iter().map(|(id, address)| format!("{id}={address}"));
    each.collect::<Vec<_>>().join(",")
}

/// Why a list of nodes cannot form a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum InitialMembersError {
    /// The list is empty.
    #[error("there are no initial members: name three or five nodes, or one for an experiment")]
    Empty,
    /// In the protocol, node id 0 means `none`.
    #[error("0 is not a node id: ids begin with 1")]
    NodeZero,
    /// The quorum of two nodes is both.
    #[error(
        "two nodes cannot form a cluster: both would have to be up for anything to happen, so two \
         fail more often than one; name three nodes, or one for an experiment"
    )]
    Two,
    /// The quorum of four nodes is three: they survive the loss of one node, as three nodes do.
    #[error(
        "four nodes cannot form a cluster: they survive the loss of one node, just as three do, and \
         there is one more that can fail; name three or five"
    )]
    Four,
    /// Every write goes to all nodes.
    #[error(
        "{count} nodes cannot form a cluster: five survive the loss of two, and every further node \
         only makes each grant wait for more disks; name three or five"
    )]
    TooMany {
        /// The number of nodes.
        count: usize,
    },
}

/// Heartbeat and election timeouts. A follower campaigns if it has not heard from the leader for
/// `election_max` plus a random time between `election_min` and `election_max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// The interval of the leader's heartbeats.
    pub heartbeat: Duration,
    /// The shortest random delay of a follower after the leader's lease has expired.
    pub election_min: Duration,
    /// The longest random delay, and the length of the leader's lease.
    pub election_max: Duration,
}

impl Default for Timing {
    /// Avoids false elections on a local network with disks that sync within milliseconds.
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(50),
            election_min: Duration::from_millis(150),
            election_max: Duration::from_millis(350),
        }
    }
}

/// When to take a snapshot: as soon as one of the limits is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotPolicy {
    /// Log entries since the last snapshot.
    pub entries: u64,
    /// Payload bytes since the last snapshot. A larger state waits until the log has grown by half to all of
    /// its size.
    pub bytes: u64,
}

impl Default for SnapshotPolicy {
    fn default() -> Self {
        Self {
            entries: 50_000,
            bytes: 16 << 20,
        }
    }
}
