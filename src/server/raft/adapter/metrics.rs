//! Access to openraft's metrics: its role, memberships and replication progress.
//!
//! The metrics are a watch channel. Raft waits for all readers before it updates them, and new readers wait for Raft. So
//! take each mutex either always before reading the metrics or always while reading them, never in both orders. Never read
//! the metrics again while you hold them.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use openraft::{RaftMetrics, async_runtime::watch::WatchReceiver};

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
