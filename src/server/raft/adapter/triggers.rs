//! Tasks that tell openraft when to take a snapshot, and when to pause its clock.

use std::{sync::Arc, time::Duration};

use tokio::sync::{Notify, watch};

use super::state_machine::Raft;
use crate::raft::{Leadership, Role, disk::Disk};

/// Ticks resume this soon after a slow write, which is well before any election timeout.
const BLOCKED_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Asks for a snapshot when the log has grown by enough bytes. openraft itself counts only entries.
pub(in crate::raft) async fn trigger_snapshots(raft: Raft, snapshot_due: Arc<Notify>) {
    loop {
        snapshot_due.notified().await;
        if raft.trigger().snapshot().await.is_err() {
            return;
        }
    }
}

/// Stops openraft's clock ticks while it waits for the disk. They would fill its queue within minutes, and it would then
/// wait forever to add its own message.
pub(in crate::raft) async fn pause_ticks(
    raft: Raft,
    disk: Arc<Disk>,
    leadership: watch::Receiver<Leadership>,
) {
    let mut was_blocked = false;
    loop {
        tokio::time::sleep(BLOCKED_CHECK_INTERVAL).await;

        // It may also wait for the state machine, behind a stuck audit log. A leader needs its ticks for heartbeats.
        let is_leader = leadership.borrow().role == Role::Leader;
        let is_blocked = disk.blocks_raft() || (disk.is_stuck() && !is_leader);
        raft.runtime_config().tick(!(was_blocked && is_blocked));
        was_blocked = is_blocked;
    }
}
