//! openraft's type configuration, and conversions between its types and ours.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use fencepost_issuer::{LogId, Outcome};
use openraft::{impls::leader_id_std::LeaderId, raft::responder::Responder, vote::RaftLeaderId};
use tokio::sync::oneshot;

use super::runtime::RaftRuntime;
use crate::{limit::Permit, raft::NodeRecord};

/// openraft's type configuration. Each term has one leader, as in the Raft paper, so the term of a token
/// identifies its leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig;

impl openraft::RaftTypeConfig for TypeConfig {
    type D = Proposal;
    type R = Reply;
    type NodeId = u64;
    type Node = NodeRecord;
    type Term = u64;
    type LeaderId = LeaderId<u64, u64>;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = RaftMembership;
    type MembershipEdit = openraft::impls::ChangeMembers<u64, NodeRecord>;
    type Payload = openraft::EntryPayload<Proposal, RaftMembership>;
    type Entry = openraft::impls::Entry<<Self::LeaderId as RaftLeaderId>::Committed, Self::Payload>;
    type AsyncRuntime = RaftRuntime;
    type Responder<T>
        = ProposalResponder<T>
    where
        T: Send + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

pub(in crate::raft) type Vote = openraft::alias::VoteOf<TypeConfig>;
pub(in crate::raft) type Entry = openraft::alias::EntryOf<TypeConfig>;
pub(in crate::raft) type EntryPayload = openraft::alias::PayloadOf<TypeConfig>;
pub(in crate::raft) type RaftLogId = openraft::alias::LogIdOf<TypeConfig>;
pub(super) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(super) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
pub(in crate::raft) type RaftMembership = openraft::Membership<u64, NodeRecord>;

/// Ids begin with 1. A transfer to this one only lifts the leader's lease.
pub(in crate::raft) const NO_NODE: u64 = 0;

/// An encoded command on its way into the log. The leader encodes it once, followers receive and store the
/// same bytes, and each node decodes them when it applies the entry.
#[derive(Clone, PartialEq, Eq)]
pub struct Proposal(pub(in crate::raft) Bytes);

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proposal({} bytes)", self.0.len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of an applied entry: `None` for Raft's own entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply(pub(in crate::raft) Option<Outcome>);

/// Counts one proposal until Raft has finished with it. Clones belong to the same proposal.
pub(in crate::raft) type ProposalPermit = Arc<Permit>;

/// Sends the result of a proposal to the task that waits for it, if it still does.
///
/// It holds the proposal's permit, so a proposal counts as in flight until Raft has finished with it, even if
/// its caller has given up.
pub struct ProposalResponder<T> {
    sender: oneshot::Sender<T>,
    _permit: ProposalPermit,
}

impl<T: Send + 'static> ProposalResponder<T> {
    pub(in crate::raft) fn channel(permit: ProposalPermit) -> (Self, oneshot::Receiver<T>) {
        let (sender, receiver) = oneshot::channel();
        (
            Self {
                sender,
                _permit: permit,
            },
            receiver,
        )
    }
}

impl<T: Send + 'static> Responder<TypeConfig, T> for ProposalResponder<T> {
    fn on_complete(self, result: T) {
        drop(self.sender.send(result));
    }
}

pub(in crate::raft) fn to_log_id(id: RaftLogId) -> LogId {
    LogId::new(id.leader_id.term, id.index)
}

pub(in crate::raft) fn to_raft_log_id(id: LogId) -> RaftLogId {
    RaftLogId::new(id.term.into(), id.index)
}
