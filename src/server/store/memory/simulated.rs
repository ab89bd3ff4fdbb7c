//! A [`MemoryDisk`] whose syncs take time, as the data directory of a simulated node.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::{MemoryDisk, MemoryStore, Write};
use crate::clock;
use crate::store::{Identity, InstanceId, RecoveredState, StoredVote, sync_timer::SyncTimer};

/// A write that no caller waits for gets a sync after this time, as on a real disk.
const HINT_DELAY: Duration = Duration::from_secs(1);

/// A data directory, which is empty at first. Clones share it.
#[derive(Clone, Default)]
pub struct SimulatedDisk(Arc<Mutex<Option<Directory>>>);

struct Directory {
    disk: MemoryDisk,
    running: Option<GroupCommit>,
    synced_at: Instant,
}

/// The writes that were queued when the first of its syncs began.
struct GroupCommit {
    writes: usize,
    /// A vote needs a second one, for the watermark.
    syncs_left: u32,
    sync_started: Instant,
}

impl SimulatedDisk {
    fn lock(&self) -> MutexGuard<'_, Option<Directory>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `None` while the directory is empty.
    #[must_use]
    pub fn identity(&self) -> Option<Identity> {
        Some(self.lock().as_ref()?.disk.lock().identity.clone())
    }

    /// Returns the durable vote.
    #[must_use]
    pub fn vote(&self) -> Option<StoredVote> {
        self.lock().as_ref()?.disk.lock().durable.state.vote
    }

    /// Does the work of the storage thread up to now. A sync ends once it is `sync_time` old.
    pub fn work(&self, sync_time: Duration) {
        if let Some(directory) = &mut *self.lock() {
            directory.work(sync_time, clock::now());
        }
    }

    /// Loses the writes that are not synced, except for the first ones: `kept` gets their number and says how many.
    /// Returns how many are lost.
    pub fn cut_power(&self, kept: impl FnOnce(usize) -> usize) -> usize {
        let Some(Directory { disk, .. }) = &*self.lock() else {
            return 0;
        };
        let pending = disk.lock().pending.len();
        let kept = kept(pending).min(pending);
        disk.cut_power(kept);
        pending - kept
    }

    pub(crate) fn open(&self, node_id: u64, instance: InstanceId) -> (MemoryStore, RecoveredState) {
        let mut directory = self.lock();
        let disk = directory.take().map(|directory| directory.disk);
        let disk = disk.unwrap_or_else(|| MemoryDisk::new(node_id, instance));
        let opened = MemoryStore::open(&disk);
        disk.pause_writes();
        disk.lock().timer = SyncTimer::default();
        *directory = Some(Directory {
            disk,
            running: None,
            synced_at: clock::now(),
        });
        opened
    }

    /// Like [`renumber`](crate::store::renumber()).
    pub(crate) fn renumber(&self, node_id: u64) -> u64 {
        let Some(Directory { disk, .. }) = &*self.lock() else {
            return node_id;
        };
        let identity = &mut disk.lock().identity;
        if identity.binding().is_none() {
            identity.node_id = node_id;
        }
        identity.node_id
    }
}

impl Directory {
    fn work(&mut self, sync_time: Duration, now: Instant) {
        while let Some(mut commit) = self.running.take().or_else(|| self.begin_commit(now)) {
            let age = now - commit.sync_started;
            if age < sync_time {
                self.running = Some(commit);
                return;
            }
            self.disk.lock().timer.on_synced(age, now);
            (commit.syncs_left, commit.sync_started) = (commit.syncs_left - 1, now);
            if commit.syncs_left > 0 {
                self.running = Some(commit);
            } else {
                self.synced_at = now;
                MemoryDisk::complete_writes(self.disk.lock(), commit.writes);
            }
        }
    }

    fn begin_commit(&self, now: Instant) -> Option<GroupCommit> {
        let disk = self.disk.lock();
        let are_hints_due = now >= self.synced_at + HINT_DELAY;
        let pending = || disk.pending.iter();
        if !pending().any(|(_, waiting)| waiting.is_some() || are_hints_due) {
            disk.timer.on_idle();
            return None;
        }
        disk.timer.on_busy(now);
        if pending().any(|(write, _)| matches!(write, Write::Truncate(_))) {
            tracing::info!("the simulated disk truncates the log");
        }
        let has_vote = pending().any(|(write, _)| matches!(write, Write::Vote(_)));
        Some(GroupCommit {
            writes: disk.pending.len(),
            syncs_left: 1 + u32::from(has_vote),
            sync_started: now,
        })
    }
}
