//! The background tasks of a node, which all end when it shuts down.

use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// Clones share the tasks.
#[derive(Clone, Default)]
pub(in crate::raft) struct Tasks {
    tracker: TaskTracker,
    stop: CancellationToken,
}

impl Tasks {
    /// Runs `task` until it ends or the node stops.
    pub(in crate::raft) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        self.tracker.spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = task => {}
            }
        });
    }

    /// A token that is cancelled when the node starts to stop.
    pub(in crate::raft) fn stop_token(&self) -> CancellationToken {
        self.stop.clone()
    }

    pub(in crate::raft) fn is_stopping(&self) -> bool {
        self.stop.is_cancelled()
    }

    /// Cancels all tasks and waits until they have ended.
    pub(in crate::raft) async fn stop(&self) {
        self.stop.cancel();
        self.tracker.close();
        self.tracker.wait().await;
    }
}
