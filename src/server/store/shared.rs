//! State shared by callers and the storage thread.

use std::fs::File;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use sled::Db;
use tokio::sync::watch;

use super::error::StoreError;
use super::identity::{Identity, IdentityState};
use super::panics;
use super::queue::JobQueue;
use super::state::StoreState;
use super::sync_timer::SyncTimer;
use super::trees::Trees;

/// The open database and the lock on its directory. The lock is released last.
pub(super) struct Database {
    open: Option<(Trees, Db)>,
    _lock: File,
}

impl Database {
    pub(super) fn new(db: Db, trees: Trees, lock: File) -> Self {
        Self {
            open: Some((trees, db)),
            _lock: lock,
        }
    }

    fn open(&self) -> &(Trees, Db) {
        self.open
            .as_ref()
            .expect("the database is open until it is dropped")
    }

    pub(super) fn trees(&self) -> &Trees {
        &self.open().0
    }

    pub(super) fn flush(&self) -> sled::Result<()> {
        self.open().1.flush().map(drop)
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        // sled flushes again when it is dropped, and panics if that fails. All acknowledged data
        // was flushed before.
        if let Err(message) = panics::catch(|| drop(self.open.take())) {
            tracing::warn!(message, "the database did not close cleanly");
        }
    }
}

pub(super) struct StoreShared {
    state: Mutex<StoreState>,
    identity: Mutex<Identity>,
    ready: AtomicBool,
    pub(super) queue: JobQueue,
    pub(super) space_low: AtomicBool,
    pub(super) sync_timer: SyncTimer,
    failure: watch::Sender<Option<StoreError>>,
}

impl StoreShared {
    pub(super) fn new(state: StoreState, identity: Identity) -> Self {
        Self {
            state: Mutex::new(state),
            ready: AtomicBool::new(matches!(identity.state, IdentityState::Ready(_))),
            identity: Mutex::new(identity),
            queue: JobQueue::default(),
            space_low: AtomicBool::new(false),
            sync_timer: SyncTimer::default(),
            failure: watch::Sender::new(None),
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, StoreState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn identity(&self) -> MutexGuard<'_, Identity> {
        self.identity.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_ready(&self) {
        self.ready.store(true, Ordering::Release);
    }

    /// A node may store votes and entries only after it is bound to a cluster.
    pub(super) fn check_ready(&self) -> Result<(), StoreError> {
        if self.ready.load(Ordering::Acquire) {
            return Ok(());
        }
        Err(StoreError::invalid(
            "this node does not belong to a cluster yet",
        ))
    }

    /// Stops the store. Only the first error is kept.
    pub(super) fn fail(&self, error: StoreError) {
        self.failure.send_if_modified(|failure| {
            let first = failure.is_none();
            if first {
                *failure = Some(error);
            }
            first
        });
        self.queue.close();
    }

    pub(super) fn failure(&self) -> Option<StoreError> {
        self.failure.borrow().clone()
    }

    pub(super) fn watch_failure(&self) -> watch::Receiver<Option<StoreError>> {
        self.failure.subscribe()
    }
}
