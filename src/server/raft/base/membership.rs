//! The members of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use crate::store::InstanceId;

pub(in crate::raft) type NodeRecords = BTreeMap<u64, NodeRecord>;

/// What the membership stores about a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeRecord {
    /// The instance id of its data directory. A node with another data directory is not this member.
    pub instance: InstanceId,
    /// Where the other nodes reach it, `host:port`.
    pub peer_address: String,
    /// Where clients reach it, `host:port`. Empty if it has not said.
    pub client_address: String,
}

impl Default for NodeRecord {
    /// A placeholder, from which openraft's test suite makes memberships.
    fn default() -> Self {
        let instance = InstanceId::from_bytes([0; 16]);
        Self {
            instance,
            peer_address: String::new(),
            client_address: String::new(),
        }
    }
}

/// The members as this node has applied them, and the ids of all members ever.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AppliedMembership {
    /// The members, by node id.
    pub members: BTreeMap<u64, Member>,
    /// The ids of present and past members. They are never reused.
    pub used_ids: BTreeSet<u64>,
}

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its record in the membership.
    pub record: NodeRecord,
    /// Whether it votes; a learner only receives the log.
    pub is_voter: bool,
}

impl AppliedMembership {
    /// Compares the identity that a node claims with the membership.
    #[must_use]
    pub fn check(&self, id: u64, instance: InstanceId) -> MembershipCheck {
        match self.members.get(&id) {
            Some(member) if member.record.instance == instance => MembershipCheck::Member,
            Some(member) => MembershipCheck::Replaced {
                expected: member.record.instance,
            },
            None if self.used_ids.contains(&id) => MembershipCheck::Removed,
            None => MembershipCheck::Unknown,
        }
    }
}

/// The result of comparing a node's identity with the membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MembershipCheck {
    /// It is a member.
    Member,
    /// Its id belongs to a member with another data directory: the node was wiped or exchanged.
    Replaced {
        /// The instance id of that member's data directory.
        expected: InstanceId,
    },
    /// Its id belonged to a member that was removed. Ids are never reused.
    Removed,
    /// Its id was never used.
    Unknown,
}

/// Whether `nodes` include a majority of `voters`.
pub(in crate::raft) fn is_majority(nodes: &BTreeSet<u64>, voters: &BTreeSet<u64>) -> bool {
    voters.intersection(nodes).count() > voters.len() / 2
}
