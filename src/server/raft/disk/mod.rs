//! The state of this node's disk, and the writes that wait for it.
//!
//! Raft knows only nodes that work and nodes that are down. A node whose disk hangs is neither: it still sends heartbeats.
//! The followers alone can commit an entry. So a leader whose disk hangs continues to grant, while its entries pile up in
//! memory and the cluster survives one failure less. Such a node does not stop, because the disk may recover.
//!
//! [`Disk`] measures. The log reports its writes here, and the store and the sinks say how old theirs are. Other
//! groups act on the result:
//!
//! - While too many entries wait for the disk, the leader refuses proposals (`proposals::limits`).
//! - Each reply to a heartbeat carries the state of the disk. A leader whose disk is stuck or nearly full hands over to a
//!   voter whose disk works (`elections::hand_over`).
//! - While openraft waits for a vote or a truncation, it handles no messages and its metrics are outdated.
//!   [`Disk::blocks_raft`] tells the others not to wait for it.
//!
//! After a slow vote, [`Disk`] also gives that election time to end (`election_backoff`).

mod election_backoff;

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use crate::{
    peer_v1::DiskState,
    raft::{AppliedSink, Clock},
    store::{CompletionReceiver, LogEntry, SharedStore, StoreError, completion},
};

use election_backoff::ElectionBackoff;

/// A disk is stuck if a write has not ended after this time.
pub(crate) const STUCK_AFTER: Duration = Duration::from_secs(3);

/// A disk with such syncs is no better than a stuck one, and its node does not take over. The gap between the two
/// limits keeps the leadership from moving back and forth.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// The memory of a queued entry besides its payload.
const ENTRY_OVERHEAD_BYTES: usize = 256;

pub(super) struct Disk {
    store: SharedStore,
    sinks: Vec<Arc<dyn AppliedSink>>,
    clock: Clock,
    queued_bytes: Arc<AtomicUsize>,
    blocks_raft: AtomicBool,
    backoff: Mutex<ElectionBackoff>,
}

/// Counts entries as queued until it is dropped.
pub(super) struct QueuedEntries {
    bytes: usize,
    total: Arc<AtomicUsize>,
}

impl Drop for QueuedEntries {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Disk {
    pub(super) fn new(store: SharedStore, sinks: Vec<Arc<dyn AppliedSink>>, clock: Clock) -> Self {
        Self {
            store,
            sinks,
            clock,
            queued_bytes: Arc::default(),
            blocks_raft: AtomicBool::new(false),
            backoff: Mutex::default(),
        }
    }

    /// The age of the oldest write in progress, of the store or of a sink.
    pub(super) fn write_age(&self) -> Duration {
        let sinks = self.sinks.iter().map(|sink| sink.write_age());
        sinks.fold(self.store.sync_times().current, Duration::max)
    }

    pub(super) fn is_stuck(&self) -> bool {
        self.write_age() >= STUCK_AFTER
    }

    /// A sentence that says for how long this node's disk has been stuck; `None` if it works.
    pub(super) fn why_stuck(&self) -> Option<String> {
        let age = self.write_age();
        (age >= STUCK_AFTER).then(|| {
            format!(
                "the disk of this node is stuck: a write has not ended for {} s",
                age.as_secs()
            )
        })
    }

    /// Whether this node can store entries and votes. A stuck audit log does not prevent that.
    pub(super) fn can_store(&self) -> bool {
        self.store.sync_times().current < STUCK_AFTER
    }

    /// How long a sync takes at present.
    pub(super) fn sync_ms(&self) -> u32 {
        u32::try_from(self.store.sync_times().usual.as_millis()).unwrap_or(u32::MAX)
    }

    pub(super) fn state(&self) -> DiskState {
        let age = self.write_age();
        if age >= STUCK_AFTER {
            DiskState::Stuck
        } else if self.store.space_low() {
            DiskState::SpaceLow
        } else if age.max(self.store.sync_times().last) >= SLOW_AFTER {
            DiskState::Slow
        } else {
            DiskState::Working
        }
    }

    pub(super) fn count_as_queued(&self, entries: &[LogEntry]) -> QueuedEntries {
        let size = |entry: &LogEntry| entry.payload.len() + ENTRY_OVERHEAD_BYTES;
        let bytes = entries.iter().map(size).sum();
        self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        let total = Arc::clone(&self.queued_bytes);
        QueuedEntries { bytes, total }
    }

    /// The memory of the entries that wait for the disk.
    pub(super) fn queued_bytes(&self) -> usize {
        self.queued_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn has_stuck_sink(&self) -> bool {
        self.sinks
            .iter()
            .any(|sink| sink.write_age() >= STUCK_AFTER)
    }

    /// Waits for a write during which openraft handles no messages.
    pub(super) async fn wait_for(&self, write: CompletionReceiver) -> Result<(), StoreError> {
        self.blocks_raft.store(true, Ordering::Relaxed);
        let written = write.wait_async().await;
        self.blocks_raft.store(false, Ordering::Relaxed);
        written
    }

    /// Like [`Self::wait_for`], and then backs off if the disk is slow.
    pub(super) async fn wait_for_vote(
        &self,
        write: CompletionReceiver,
        is_elected: bool,
    ) -> Result<(), StoreError> {
        let started = (self.clock)();
        self.wait_for(write).await?;
        let (now, sync) = ((self.clock)(), self.store.sync_times().usual);
        let took = now.saturating_duration_since(started);
        let mut backoff = self.backoff();
        backoff.on_vote_saved(took, sync, now);
        if is_elected {
            backoff.on_leader_elected();
        }
        Ok(())
    }

    /// Whether openraft waits for the disk. Its metrics do not change meanwhile.
    pub(super) fn blocks_raft(&self) -> bool {
        self.blocks_raft.load(Ordering::Relaxed)
    }

    /// Leaves the next election to the node that the leader has chosen, whose syncs take `sync_ms`.
    pub(super) fn back_off_for_transfer(&self, sync_ms: u32) {
        let sync = Duration::from_millis(sync_ms.max(self.sync_ms()).into());
        self.backoff()
            .on_transfer(sync.min(SLOW_AFTER), (self.clock)());
    }

    /// Measures a sync if a long backoff is due for that, and shortens the backoff if the disk has recovered.
    pub(super) async fn review_backoff(&self) {
        let started = (self.clock)();
        if !self.backoff().begin_measurement(started) {
            return;
        }
        let (done, flushed) = completion();
        self.store.flush(done);
        // The store itself reports a failure, and the node then exits.
        if flushed.wait_async().await.is_ok() {
            let now = (self.clock)();
            let sync = now.saturating_duration_since(started);
            self.backoff().on_sync_measured(sync, now);
        }
    }

    /// Whether this node neither requests nor grants pre-votes.
    pub(super) fn is_backing_off(&self) -> bool {
        self.backoff().is_active((self.clock)())
    }

    fn backoff(&self) -> MutexGuard<'_, ElectionBackoff> {
        self.backoff.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
