//! A [`MemoryDisk`] whose syncs take time, as the data directory of a simulated node.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::{MemoryDisk, MemoryStore, Write};
use crate::clock;
use crate::store::{
    AcknowledgedEntries, Identity, InstanceId, LogId, RecoveredState, Store as _, StoredVote,
    sync_timer::SyncTimer,
    writer::periodic::{TICK, periodic_sync_interval},
};

/// A data directory, which is empty at first. Clones share it.
#[derive(Clone, Default)]
pub struct SimulatedDisk(Arc<Mutex<Option<Directory>>>);

struct Directory {
    disk: MemoryDisk,
    running: Option<GroupCommit>,
    periodic_sync_at: Instant,
    /// A real disk saves these hints later than the entries around them, so a crash returns to these values.
    committed: Option<LogId>,
    acknowledged: AcknowledgedEntries,
}

/// The writes that were queued when the first of its syncs began.
struct GroupCommit {
    writes: usize,
    /// It has more than entries, so a real disk would flush sled.
    is_flush: bool,
    is_periodic: bool,
    /// Votes and periodic syncs need a second one, for the watermark.
    syncs_left: u32,
    /// The start of the current sync, and its duration without a delay.
    sync: Option<(Instant, Duration)>,
}

tokio::task_local! {
    static MOUNTED: SimulatedDisk;
}

impl SimulatedDisk {
    /// Runs `node` with this disk in place of its data directory.
    pub(crate) async fn mount<T>(self, node: impl Future<Output = T>) -> T {
        MOUNTED.scope(self, node).await
    }

    /// The disk of the node that this task starts.
    pub(crate) fn mounted() -> Option<Self> {
        MOUNTED.try_with(Self::clone).ok()
    }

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

    /// Counts the votes that wait for a sync, and the waiting entries whose payload `is_counted`.
    #[must_use]
    pub fn unsynced(&self, is_counted: impl Fn(&[u8]) -> bool) -> usize {
        let Some(Directory { disk, .. }) = &*self.lock() else {
            return 0;
        };
        let count = |(write, _): &(Write, _)| match write {
            Write::Vote(_) => 1,
            Write::Append(entries) => entries.iter().filter(|it| is_counted(&it.payload)).count(),
            _ => 0,
        };
        disk.lock().pending.iter().map(count).sum()
    }

    /// Does the work of the storage thread up to now. Each sync takes what `sync_time` returns at its start, plus the
    /// current `delay`.
    pub fn work(&self, sync_time: &mut dyn FnMut() -> Duration, delay: Duration) {
        if let Some(directory) = &mut *self.lock() {
            directory.work(sync_time, delay, clock::now());
        }
    }

    /// Loses the writes that are not synced, except for the first ones: `kept` gets their number and says how many.
    /// Returns how many are lost.
    pub fn cut_power(&self, kept: impl FnOnce(usize) -> usize) -> usize {
        let Some(Directory {
            disk,
            committed,
            acknowledged,
            ..
        }) = &*self.lock()
        else {
            return 0;
        };
        let pending = disk.lock().pending.len();
        let kept = kept(pending).min(pending);
        disk.cut_power(kept);
        let durable = &mut disk.lock().durable.state;
        (durable.committed, durable.acknowledged) = (*committed, acknowledged.clone());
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
            periodic_sync_at: clock::now(),
            committed: opened.0.committed(),
            acknowledged: opened.0.acknowledged(),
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
    fn work(&mut self, sync_time: &mut dyn FnMut() -> Duration, delay: Duration, now: Instant) {
        while let Some(mut commit) = self.running.take().or_else(|| self.begin_commit(now)) {
            let (started, duration) = *commit.sync.get_or_insert_with(|| (now, sync_time()));
            if now < started + duration + delay {
                self.running = Some(commit);
                return;
            }
            self.disk.lock().timer.on_synced(now - started, now);
            (commit.syncs_left, commit.sync) = (commit.syncs_left - 1, None);
            match commit.syncs_left {
                0 => self.complete(&commit, now),
                _ => self.running = Some(commit),
            }
        }
    }

    fn begin_commit(&self, now: Instant) -> Option<GroupCommit> {
        let disk = self.disk.lock();
        let interval = periodic_sync_interval(disk.timer.times(now).usual);
        let is_periodic = now >= self.periodic_sync_at + interval.max(TICK)
            && (!disk.pending.is_empty() || disk.durable.state.committed != self.committed);
        let awaited = || {
            disk.pending
                .iter()
                .filter_map(|(write, done)| done.as_ref().and(Some(write)))
        };
        if !is_periodic && awaited().next().is_none() {
            disk.timer.on_idle();
            return None;
        }
        disk.timer.on_busy(now);
        if awaited().any(|write| matches!(write, Write::Truncate(_))) {
            tracing::info!("the simulated disk truncates the log");
        }
        let has_vote = awaited().any(|write| matches!(write, Write::Vote(_)));
        Some(GroupCommit {
            writes: disk.pending.len(),
            is_flush: awaited().any(|write| !matches!(write, Write::Append(_))),
            is_periodic,
            syncs_left: 1 + u32::from(has_vote || is_periodic),
            sync: None,
        })
    }

    fn complete(&mut self, commit: &GroupCommit, now: Instant) {
        MemoryDisk::complete_writes(self.disk.lock(), commit.writes);
        let durable = &self.disk.lock().durable.state;
        if commit.is_flush || commit.is_periodic {
            self.committed = durable.committed;
        }
        if commit.is_periodic {
            self.acknowledged = durable.acknowledged.clone();
            self.periodic_sync_at = now;
        }
    }
}
