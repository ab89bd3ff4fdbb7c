//! The work of the storage thread that no caller waits for.
//!
//! A *tick*, once a second, records the commit time and checks the free disk space. Usually it includes a *periodic
//! sync*, which flushes sled and syncs the watermark. The commit index and the entries that members have acknowledged
//! change all the time, so they cause no sync themselves: they are written together with other data.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Writer, elapsed_since, now, warn_without_commit_times};
use crate::store::contract::DiskSpace;
use crate::store::error::StoreError;
use crate::store::{files, trees};

/// The time between two checks of the free disk space, and usually between two periodic syncs.
pub(in crate::store) const TICK: Duration = Duration::from_secs(1);

/// The periodic syncs of sled and the watermark are at least this many sync times apart, up to [`SYNC_INTERVAL_MAX`].
/// Otherwise they would leave a slow disk no time for new entries.
const SYNC_INTERVAL_SYNCS: u32 = 20;
const SYNC_INTERVAL_MAX: Duration = Duration::from_secs(10);

pub(in crate::store) fn periodic_sync_interval(usual_sync: Duration) -> Duration {
    (usual_sync * SYNC_INTERVAL_SYNCS).min(SYNC_INTERVAL_MAX)
}

impl Writer {
    /// Zero if a tick is due.
    pub(super) fn time_until_tick(&self) -> Duration {
        self.last_tick.map_or(Duration::ZERO, |last| {
            TICK.saturating_sub(elapsed_since(last))
        })
    }

    pub(super) fn is_periodic_sync_due(&self) -> bool {
        let interval = periodic_sync_interval(self.shared.sync_timer.times(now()).usual);
        self.last_periodic_sync
            .is_none_or(|last| elapsed_since(last) >= interval)
    }

    /// Runs at the end of a round. `syncs` says whether this round is a periodic sync.
    pub(super) fn tick(&mut self, syncs: bool) -> Result<(), StoreError> {
        self.last_tick = Some(now());
        self.record_commit_time();
        if syncs {
            self.last_periodic_sync = self.last_tick;
            let durable = *self.watermark.durable();
            self.write_watermark(durable, true)?;
        }
        self.check_disk_space()
    }

    fn check_disk_space(&self) -> Result<(), StoreError> {
        let database = files::database_file(&self.dir.join(files::DATABASE));
        let used = std::fs::metadata(database).map(|file| file.len());
        let space = used.and_then(|used_bytes| {
            let free_bytes = files::free_bytes(&self.dir)?;
            let low = free_bytes < self.options.space_floor_bytes;
            Ok(DiskSpace {
                used_bytes,
                free_bytes,
                low,
            })
        });
        let space = space.map_err(|e| StoreError::io("checking the free disk space", &e))?;
        self.shared.space_low.store(space.low, Ordering::Relaxed);
        self.options.observer.on_disk_space(&space);
        Ok(())
    }

    pub(super) fn write_committed(&mut self) -> Result<(), StoreError> {
        let committed = self.shared.state().committed;
        // After a crash, a committed id beyond the written log would refer to missing entries.
        if committed == self.committed || committed > self.log.last {
            return Ok(());
        }
        self.committed = committed;
        self.unflushed = true;
        match committed {
            Some(committed) => self.write_record(trees::COMMITTED, &committed),
            None => Ok(()),
        }
    }

    pub(super) fn write_acknowledged(&mut self) -> Result<(), StoreError> {
        let acknowledged = self.shared.state().acknowledged.clone();
        if acknowledged == self.acknowledged {
            return Ok(());
        }
        self.write_record(trees::ACKNOWLEDGED, &acknowledged)?;
        self.acknowledged = acknowledged;
        self.unflushed = true;
        Ok(())
    }

    /// Records the current commit index and time. After a restart, the node uses them to compute how much of
    /// each lease is left.
    pub(super) fn record_commit_time(&mut self) {
        let Some(file) = &self.commit_times else {
            return;
        };
        let mut state = self.shared.state();
        let Some(committed) = state.committed else {
            return;
        };
        let now = now();
        if !state.commit_times.note(committed.index, now) {
            return;
        }
        let times = state.commit_times.clone();
        drop(state);
        if let Err(error) = file.write(&times, now) {
            warn_without_commit_times(error);
            self.commit_times = None;
        }
    }
}
