//! The entries at the end of this node's log that it has not applied. They may never be committed.

use std::time::Duration;

use fencepost_issuer::{Command, LogId};
use openraft::async_runtime::watch::WatchReceiver;

use super::RaftNode;
use crate::raft::adapter::stored_command;

/// Far below the 2^16 tokens of a term, so that no later term issues a token of these entries.
const ENTRIES_MAX: u64 = 256;
const BYTES_MAX: usize = 64 << 10;

impl RaftNode {
    /// The commands that follow the last applied entry, up to a limit or to an entry of another kind.
    pub(crate) fn unapplied_commands(&self) -> Vec<(LogId, Command)> {
        let applied = self.state().read(|replica| replica.machine().applied());
        let next = applied.unwrap_or_default().index + 1;
        // A store that cannot be read stops the node by itself.
        let entries = (self.groups.local).read_log(next..next + ENTRIES_MAX, BYTES_MAX);
        let entries = entries.unwrap_or_default().into_iter();
        entries
            .map_while(|entry| Some((entry.log_id(), stored_command(entry.payload)?)))
            .collect()
    }

    /// Waits until the log has an entry after `index`, and returns the index of its last one. Returns `None` if Raft stops.
    pub(crate) async fn appended_after(&self, index: u64) -> Option<u64> {
        let mut metrics = self.groups.raft.data_metrics();
        loop {
            let last = metrics.borrow_and_update().last_log.map(|id| id.index);
            if last > Some(index) {
                return last;
            }
            metrics.changed().await.ok()?;
        }
    }

    /// The part of a commit that the network takes, if this node leads. Zero before it is measured.
    pub(crate) fn round_trip_to_majority(&self) -> Duration {
        let distances = self.groups.liveness.distances();
        distances.to_majority().unwrap_or_default()
    }
}
