//! How far the history has come, and whether this node has contact with its cluster.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::MissedTickBehavior};

use super::History;
use crate::{
    clock,
    raft::{ClusterContact, RaftNode},
};

/// How often to check the contact with the cluster. This is much shorter than any sensible election timeout,
/// and costs little compared to the heartbeats.
const CONTACT_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Why all watches of a node end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WatchEndReason {
    /// The node has heard from no leader, or as the leader from no majority, for twice `election_max`.
    NoContact,
    /// The node is stopping.
    Stopping,
}

/// The status of a node's history. It changes with every batch of applied entries.
///
/// A node without a leader receives no events, and would leave its watches waiting forever. It ends
/// them within twice `election_max`, so that they continue at another node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HistoryStatus {
    /// The last index applied here.
    pub applied: u64,
    /// While this is set, watches end.
    pub end_reason: Option<WatchEndReason>,
}

impl History {
    /// Ends all watches and rejects new ones.
    pub fn stop(&self) {
        self.update(|status| status.end_reason = Some(WatchEndReason::Stopping));
    }

    /// Subscribes to the reason why all watches end.
    pub(crate) fn end_reason(&self) -> watch::Receiver<Option<WatchEndReason>> {
        self.end_reason.subscribe()
    }

    fn update(&self, change: impl FnOnce(&mut HistoryStatus)) {
        self.status.send_if_modified(|status| {
            let before = *status;
            change(status);
            if status.end_reason != before.end_reason {
                self.end_reason.send_replace(status.end_reason);
            }
            *status != before
        });
    }

    pub(super) fn advance(&self) {
        // Read while the status is locked, or a concurrent call could replace a newer index.
        self.update(|status| status.applied = self.state().applied);
    }

    /// Updates whether this node has contact with its cluster. After a suspension, the other nodes first get a moment to answer.
    pub fn set_contact(&self, contact: ClusterContact) {
        if contact != ClusterContact::InTouch && clock::running::has_just_resumed() {
            return;
        }
        self.update(|status| {
            status.end_reason = match (status.end_reason, contact) {
                (Some(WatchEndReason::Stopping), _) => Some(WatchEndReason::Stopping),
                (_, ClusterContact::InTouch) => None,
                (_, ClusterContact::NoLeader | ClusterContact::NoQuorum) => {
                    Some(WatchEndReason::NoContact)
                }
            }
        });
    }
}

/// Keeps the status up to date and wakes the watches, for as long as the node runs.
pub async fn run(history: Arc<History>, raft: RaftNode) {
    let mut contact_check = tokio::time::interval(CONTACT_CHECK_INTERVAL);
    contact_check.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = history.entries_applied.notified() => {
                history.advance();
                history.wake_watches();
            }
            _ = contact_check.tick() => history.set_contact(raft.recent_contact(clock::now())),
        }
    }
}
