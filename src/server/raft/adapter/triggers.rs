//! Tells openraft when to take a snapshot.

use std::sync::Arc;

use tokio::sync::Notify;

use super::state_machine::Raft;

/// Asks for a snapshot when the log has grown by enough bytes. openraft itself counts only entries.
pub(in crate::raft) async fn trigger_snapshots(raft: Raft, snapshot_due: Arc<Notify>) {
    loop {
        snapshot_due.notified().await;
        if raft.trigger().snapshot().await.is_err() {
            return;
        }
    }
}
