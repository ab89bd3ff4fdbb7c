//! Lets other threads see how long the storage thread has been waiting for the disk.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::contract::SyncTimes;

#[derive(Default)]
pub(super) struct SyncTimer(Mutex<TimerState>);

#[derive(Default)]
struct TimerState {
    /// When the thread woke up or completed its last sync. The writes before a sync count too, because they can hang
    /// as well. `None` while it waits for work.
    busy_since: Option<Instant>,
    last_sync: Duration,
    sync_before: Duration,
}

impl SyncTimer {
    fn lock(&self) -> MutexGuard<'_, TimerState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn on_busy(&self, now: Instant) {
        self.lock().busy_since = Some(now);
    }

    pub(super) fn on_synced(&self, took: Duration, now: Instant) {
        let mut state = self.lock();
        *state = TimerState {
            sync_before: state.last_sync,
            busy_since: Some(now),
            last_sync: took,
        };
    }

    pub(super) fn on_idle(&self) {
        self.lock().busy_since = None;
    }

    pub(super) fn times(&self, now: Instant) -> SyncTimes {
        let state = self.lock();
        SyncTimes {
            current: now.saturating_duration_since(state.busy_since.unwrap_or(now)),
            last: state.last_sync,
            usual: state.last_sync.min(state.sync_before),
        }
    }
}
