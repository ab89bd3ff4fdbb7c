//! Access to openraft's metrics: its role, memberships and replication progress.
//!
//! The metrics are a watch channel. Raft waits for all readers before it updates them, and new readers wait for Raft. So
//! take each mutex either always before reading the metrics or always while reading them, never in both orders. Never read
//! the metrics again while you hold them.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use openraft::{
    RaftMetrics, ServerState, async_runtime::watch::WatchReceiver, metrics::RaftServerMetrics,
};

use super::{
    state_machine::Raft,
    types::{RaftLogId, TypeConfig},
};
use crate::raft::base::NodeRecords;

type MetricsReceiver = openraft::alias::WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>;

/// The metrics for the parts that must exist before Raft does, because its network uses them. Clones share them.
#[derive(Clone, Default)]
pub(in crate::raft) struct SharedMetrics(Arc<OnceLock<MetricsReceiver>>);

impl SharedMetrics {
    pub(in crate::raft) fn connect(&self, metrics: MetricsReceiver) {
        self.0.get_or_init(|| metrics);
    }

    /// Reads the metrics; `None` before Raft has started. Raft waits until `read` returns.
    pub(in crate::raft) fn read<T>(
        &self,
        read: impl FnOnce(&RaftMetrics<TypeConfig>) -> T,
    ) -> Option<T> {
        Some(read(&self.0.get()?.borrow_watched()))
    }
}

/// The leader of the term of `metrics.vote`.
///
/// That vote is the saved one, whereas `current_leader` comes from the vote in memory. While a new vote waits for the disk,
/// `current_leader` can therefore be the leader of a later term.
pub(in crate::raft) fn leader_of_saved_term(
    metrics: &RaftServerMetrics<TypeConfig>,
) -> Option<u64> {
    // A winner has saved its own vote in this term, although perhaps not yet its victory.
    let is_elected = metrics.vote.committed || metrics.state == ServerState::Leader;
    let leader = metrics.current_leader?;
    (is_elected && leader == metrics.vote.leader_id.voted_for).then_some(leader)
}

/// The last entry that a member is known to have (Raft's `matchIndex`). Known only to the leader.
pub(in crate::raft) fn matched(metrics: &RaftMetrics<TypeConfig>, id: u64) -> Option<RaftLogId> {
    metrics.replication.as_ref()?.get(&id).copied().flatten()
}

/// The members in the latest membership of this node's log, committed or not.
pub(in crate::raft) fn latest_members(raft: &Raft) -> NodeRecords {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let members = metrics.membership_config.membership().nodes();
    members.map(|(id, record)| (*id, record.clone())).collect()
}

/// The peer addresses of [`latest_members`].
pub(in crate::raft) fn peer_addresses(raft: &Raft) -> BTreeMap<u64, String> {
    let members = latest_members(raft).into_iter();
    members
        .map(|(id, record)| (id, record.peer_address))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::adapter::Vote;

    /// What node 1 reports.
    fn leader(saved: Vote, state: ServerState, current_leader: Option<u64>) -> Option<u64> {
        leader_of_saved_term(&RaftServerMetrics {
            id: 1,
            vote: saved,
            state,
            current_leader,
            last_leader_contact: None,
            membership_config: Arc::default(),
            committed_membership_config: Arc::default(),
        })
    }

    #[test]
    fn a_leader_is_named_only_for_a_term_that_it_has_won() {
        use ServerState::{Follower, Leader};
        assert_eq!(
            leader(Vote::new_committed(5, 2), Follower, Some(2)),
            Some(2)
        );
        assert_eq!(leader(Vote::new(5, 1), Leader, Some(1)), Some(1));
        assert_eq!(leader(Vote::new_committed(5, 2), Follower, None), None);
        // Node 3 leads a later term.
        assert_eq!(leader(Vote::new_committed(5, 2), Follower, Some(3)), None);
        // Node 3 may have lost this term, and won a later one.
        assert_eq!(leader(Vote::new(5, 3), Follower, Some(3)), None);
    }
}
