//! `Issuer.Watch`: reports events from this node's own history.
//!
//! Any node reports what it has applied itself, and asks the leader only for the current position. A watch reads
//! the history at the pace of its client, so the HTTP/2 flow-control window is the only buffer that grows.

mod current_index;
mod event;
mod validate;
mod watcher;

use std::time::{Duration, Instant};

use fencepost_proto::{
    failure::{Failure, Reason},
    v1,
};
use tonic::Status;
use validate::{Cursor, ValidatedWatch};

use super::Backend;
use crate::{
    api::base::node_stopping,
    history::{HistoryLost, TooManyWatches, WatchEndReason, WatchOrigin},
};

pub(in crate::api) use current_index::CurrentIndex;
pub(in crate::api) use watcher::Watcher;

impl Backend {
    /// Starts a watch whose caller has the right to it. `current_index` asks the leader, and is awaited only if this node
    /// cannot tell where the watch starts.
    pub(in crate::api) async fn start_watch(
        &self,
        request: &v1::WatchRequest,
        origin: WatchOrigin,
        received_at: Instant,
        current_index: impl Future<Output = Result<u64, Status>>,
    ) -> Result<Watcher, Status> {
        let failed = |failure| self.node.failure_status(failure);
        let validated = validate::watch(request).map_err(failed)?;
        let permit = self.history.watch_permit(origin);
        let permit = permit.map_err(|limit| failed(too_many_watches(limit)))?;
        // The periodic check may be outdated on a node that has just found its leader.
        self.history
            .set_contact(self.node.raft().recent_contact(received_at));
        if let Some(end_reason) = *self.history.end_reason().borrow() {
            return Err(failed(watches_ended(end_reason)));
        }
        let after = match &validated.after {
            Some(cursor) => {
                let known = self.check_cursor(cursor, validated.filter.renewals);
                known.map_err(failed)?
            }
            None => None,
        };
        // This node may be behind the one that returned the cursor. Or the cursor is made up, or belongs to
        // a history that was lost with the disks. The leader can tell.
        let after = match after {
            Some(index) => index,
            None => {
                let now = current_index.await?;
                match &validated.after {
                    None => now,
                    Some(cursor) if cursor.index <= now => cursor.index,
                    Some(cursor) => {
                        return Err(failed(self.cursor_ahead(cursor.index, now)));
                    }
                }
            }
        };
        Ok(Watcher::new(self, validated, after, permit))
    }

    /// Returns the index of the cursor, or `None` if this node has not reached it yet.
    fn check_cursor(&self, cursor: &Cursor, renewals: bool) -> Result<Option<u64>, Failure> {
        let own = self.node.cluster_id();
        if own.is_empty() {
            let message = "this node does not belong to a cluster yet: use another node";
            return Err(Failure::new(Reason::NoLeader, message));
        }
        if cursor.cluster.to_string() != own {
            let oldest = self.history.stats().oldest;
            let message = format!(
                "the cursor belongs to the cluster {}, but this is {own}: start a new watch here",
                cursor.cluster
            );
            self.node.metrics().watches_lost.inc();
            return Err(Failure::new(Reason::HistoryLost, message).oldest(own, oldest));
        }
        match self.history.read(cursor.index, renewals, 0) {
            Ok(read) => Ok((cursor.index <= read.applied).then_some(cursor.index)),
            Err(error) => {
                self.node.metrics().watches_lost.inc();
                Err(history_lost(
                    own,
                    error,
                    "the cursor is older than the history of this node",
                ))
            }
        }
    }

    fn cursor_ahead(&self, index: u64, now: u64) -> Failure {
        self.node.metrics().watches_lost.inc();
        let message = format!(
            "the cursor {index} is ahead of the cluster, whose last index is {now}: it does not \
             belong to this cluster's history"
        );
        Failure::new(Reason::HistoryLost, message).oldest(self.node.cluster_id(), now)
    }
}

fn history_lost(cluster_id: String, error: HistoryLost, what: &str) -> Failure {
    let message = format!(
        "{what}, which starts at index {}. Call List, and watch from the applied_index of its \
         header",
        error.oldest
    );
    Failure::new(Reason::HistoryLost, message).oldest(cluster_id, error.oldest)
}

fn watches_ended(end_reason: WatchEndReason) -> Failure {
    match end_reason {
        WatchEndReason::NoContact => Failure::new(
            Reason::NoLeader,
            "this node has lost contact with its cluster and receives no events: resume from the \
             last cursor at another node",
        ),
        WatchEndReason::Stopping => node_stopping(),
    }
}

/// The limit is reached, or this watch was closed in favour of another client.
fn too_many_watches(limit: TooManyWatches) -> Failure {
    let message = format!(
        "{} watches are open on this node, the most that --max-watchers allows: close some, or watch \
         another node",
        limit.max
    );
    Failure::new(Reason::Limit, message).retry_after(Duration::from_secs(1))
}
