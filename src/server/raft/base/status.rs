//! What a node knows about itself and its cluster.

use std::time::Duration;

use fencepost_core::grant::ClusterId;
use fencepost_issuer::LogId;
use tokio::sync::watch;

use super::membership::NodeRecord;
use crate::store::InstanceId;

/// The role of a node in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// It belongs to no cluster yet, or does not know the members.
    Forming,
    /// It receives the log and has no vote.
    Learner,
    /// It follows a leader, or waits for one.
    Follower,
    /// It campaigns for votes.
    Candidate,
    /// It is the leader.
    Leader,
}

impl Role {
    /// All roles.
    pub const ALL: [Self; 5] = [
        Self::Forming,
        Self::Learner,
        Self::Follower,
        Self::Candidate,
        Self::Leader,
    ];

    /// The role's name in logs, metrics and command output.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Forming => "forming",
            Self::Learner => "learner",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        }
    }
}

/// A leader and its addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderHint {
    /// The id of the leader.
    pub node_id: u64,
    /// Its address for nodes; empty if the membership does not have it.
    pub peer_address: String,
    /// Its address for clients; empty if the membership does not have it.
    pub client_address: String,
}

impl LeaderHint {
    pub(in crate::raft) fn new(node_id: u64, record: &NodeRecord) -> Self {
        let peer_address = record.peer_address.clone();
        Self {
            node_id,
            peer_address,
            client_address: record.client_address.clone(),
        }
    }

    /// A leader that is not in this node's membership yet.
    pub(in crate::raft) fn unknown(node_id: u64) -> Self {
        Self {
            node_id,
            peer_address: String::new(),
            client_address: String::new(),
        }
    }
}

/// The leader, and this node's role. It changes rarely, so it can be watched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leadership {
    /// This node's current term.
    pub term: u64,
    /// This node's role.
    pub role: Role,
    /// The leader of this term, if this node knows it.
    pub leader: Option<LeaderHint>,
}

impl Leadership {
    /// Waits until this node is the leader, and returns its term; `None` once Raft's tasks have ended.
    pub(crate) async fn wait_until_leader(current: &mut watch::Receiver<Self>) -> Option<u64> {
        // `wait_for` also accepts the last value of a closed channel, and a stopped node stays the leader there.
        current.has_changed().ok()?;
        let leads = current.wait_for(|now| now.role == Role::Leader).await;
        Some(leads.ok()?.term)
    }
}

/// The status of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The cluster id, once the node belongs to a cluster.
    pub cluster: Option<ClusterId>,
    /// The node id.
    pub node_id: u64,
    /// The instance id of the data directory.
    pub instance: InstanceId,
    /// How often the node was started with this data directory.
    pub boots: u64,
    /// The leader, and this node's role.
    pub leadership: Leadership,
    /// The last entry in this node's log.
    pub last_log_index: Option<u64>,
    /// The last entry known to be committed.
    pub committed: Option<LogId>,
    /// The last entry that this node has applied.
    pub applied: Option<LogId>,
    /// The last entry in this node's snapshot.
    pub snapshot: Option<LogId>,
    /// The last entry that was purged from this node's log.
    pub purged: Option<LogId>,
    /// The members, sorted by node id.
    pub members: Vec<MemberStatus>,
    /// How many new terms this node has seen since it started.
    pub elections: u64,
    /// Proposals of this node that are still in flight.
    pub proposals_in_flight: usize,
}

/// A member, as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberStatus {
    /// The id of the member, which is never reused.
    pub node_id: u64,
    /// Its record in the membership.
    pub record: NodeRecord,
    /// Whether it votes.
    pub is_voter: bool,
    /// On the leader: the last entry that the member is known to have.
    pub matched: Option<LogId>,
    /// On the leader: how long ago the last message was sent that the member has answered. `None` if it never
    /// answered, and on other nodes.
    pub last_contact: Option<Duration>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_leader_that_has_stopped_leads_no_more() {
        let leads = Leadership {
            term: 3,
            role: Role::Leader,
            leader: None,
        };
        let (sender, mut current) = watch::channel(leads);
        assert_eq!(Leadership::wait_until_leader(&mut current).await, Some(3));
        drop(sender);
        assert_eq!(Leadership::wait_until_leader(&mut current).await, None);
    }
}
