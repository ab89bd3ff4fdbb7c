//! Where the logs of the voters ended when they voted for this node. `append` shortens openraft's search with that.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use fencepost_issuer::LogId;

/// Where the log of another node ended when it voted for this node.
#[derive(Debug, Clone, Copy)]
pub(super) struct VoterLog {
    /// The term of the vote.
    pub(super) term: u64,
    pub(super) last: LogId,
    /// The last entry that openraft's search has found.
    pub(super) confirmed: Option<LogId>,
}

/// By node id.
#[derive(Default)]
pub(super) struct VoterLogs(Mutex<BTreeMap<u64, VoterLog>>);

impl VoterLogs {
    pub(super) fn record(&self, node: u64, log: VoterLog) {
        self.lock().insert(node, log);
    }

    pub(super) fn take(&self, node: u64) -> Option<VoterLog> {
        self.lock().remove(&node)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, VoterLog>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
