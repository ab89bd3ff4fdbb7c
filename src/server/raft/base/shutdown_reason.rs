//! Why a node must shut down. The first reason wins, and everyone who asks gets the same one.

use std::sync::Arc;

use tokio::sync::watch;

use super::error::{FatalError, FatalKind};

/// Holds the first fatal error of a node. Clones share it.
#[derive(Clone)]
pub(in crate::raft) struct ShutdownReason {
    error: Arc<watch::Sender<Option<FatalError>>>,
}

impl ShutdownReason {
    pub(in crate::raft) fn new() -> Self {
        Self {
            error: Arc::new(watch::Sender::new(None)),
        }
    }

    /// Sets the reason, unless there is one already.
    pub(in crate::raft) fn set(&self, kind: FatalKind, message: impl Into<String>) {
        let error = FatalError {
            kind,
            message: message.into(),
        };
        self.error.send_if_modified(|current| {
            if current.is_some() {
                return false;
            }
            *current = Some(error);
            true
        });
    }

    pub(in crate::raft) fn set_identity_error(&self, message: impl Into<String>) {
        self.set(FatalKind::Identity, message);
    }

    pub(in crate::raft) fn get(&self) -> Option<FatalError> {
        self.error.borrow().clone()
    }

    pub(in crate::raft) async fn wait(&self) -> FatalError {
        let mut receiver = self.error.subscribe();
        let error = receiver.wait_for(Option::is_some).await;
        let error = error.expect("`self` keeps the sender alive");
        error
            .clone()
            .expect("`wait_for` returns once there is a reason")
    }
}
