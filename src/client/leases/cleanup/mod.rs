//! The releases and withdrawals that are still to be made. `api/cleanup.rs` makes the calls.

mod minimum;
mod queue;

pub(crate) use queue::{BRIEF_WAIT, Call, CleanupResult, Job, JobId, Request};

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use crate::base::log::Log;
use minimum::MinimumHolds;
use queue::CleanupQueue;

pub(crate) struct Cleanup {
    queue: Mutex<CleanupQueue>,
    pub(crate) emptied: Notify,
    pub(crate) minimum_holds: MinimumHolds,
}

impl Cleanup {
    /// `timeout` is that of the client's calls.
    pub(crate) fn new(timeout: Duration) -> Self {
        Self {
            queue: Mutex::new(CleanupQueue::new(timeout)),
            emptied: Notify::new(),
            minimum_holds: MinimumHolds::default(),
        }
    }

    pub(crate) fn queue(&self) -> MutexGuard<'_, CleanupQueue> {
        // Each change under the lock is complete, so the queue is valid even after a panic in another thread.
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs the warnings of the queue, and wakes the callers of `finish` if it is empty.
    pub(crate) fn publish(&self, log: &Log) {
        let mut queue = self.queue();
        let (warnings, is_empty) = (std::mem::take(&mut queue.warnings), queue.is_empty());
        drop(queue);
        for warning in warnings {
            warning.write_to(log);
        }
        if is_empty {
            self.emptied.notify_waiters();
        }
    }
}
