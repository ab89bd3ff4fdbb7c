//! Limits how many of something exist at once.

use std::{sync::Arc, time::Duration};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How long callers should wait after an overload error before they retry: a few group commits.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(50);

/// A limit on how many of something exist at once. Clones share the count.
#[derive(Clone, Debug)]
pub(crate) struct Limit {
    semaphore: Arc<Semaphore>,
    max: usize,
}

/// Counts as one until it is dropped.
pub(crate) type Permit = OwnedSemaphorePermit;

impl Limit {
    /// `max` is capped at what a semaphore can count.
    pub(crate) fn new(max: usize) -> Self {
        let max = max.min(Semaphore::MAX_PERMITS);
        Self {
            semaphore: Arc::new(Semaphore::new(max)),
            max,
        }
    }

    /// Returns `None` if the limit is reached.
    pub(crate) fn try_acquire(&self) -> Option<Permit> {
        Arc::clone(&self.semaphore).try_acquire_owned().ok()
    }

    pub(crate) fn in_use(&self) -> usize {
        self.max - self.semaphore.available_permits()
    }

    pub(crate) fn max(&self) -> usize {
        self.max
    }
}
