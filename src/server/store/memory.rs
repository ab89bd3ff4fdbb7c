//! An in-memory store with the same guarantees as the one on disk, for tests and simulations.
//!
//! A [`MemoryDisk`] outlives the stores opened on it. It can delay writes, and lose delayed writes
//! in a simulated power cut.

#[cfg(feature = "simulation")]
mod simulated;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::{Bytes, BytesMut};
use fencepost_issuer::CommitTimes;
use tokio::sync::watch;

use super::acknowledged::AcknowledgedEntries;
use super::contract::{Completion, NewSnapshot, SnapshotManifest, SnapshotReader, Store};
use super::entry::{LogEntry, LogId, LogState, StoredVote};
use super::error::StoreError;
use super::identity::{BindingError, ClusterBinding, Identity, IdentityState, InstanceId};
use super::open::RecoveredState;
use super::state::{EvictedRange, ReadBatch, StoreState};

#[cfg(feature = "simulation")]
pub use simulated::SimulatedDisk;

type Snapshot = (SnapshotManifest, Bytes);

#[derive(Debug, Clone)]
enum Write {
    Append(Vec<LogEntry>),
    Vote(StoredVote),
    Truncate(Option<LogId>),
    Purge(LogId),
    Committed(Option<LogId>),
    Acknowledged(AcknowledgedEntries),
    Snapshot(Snapshot),
    Flush,
}

/// The contents of the store: either all writes, as callers see them, or only the durable ones.
#[derive(Debug, Clone)]
struct DiskContents {
    state: StoreState,
    snapshot: Option<Snapshot>,
}

impl DiskContents {
    fn new() -> Self {
        Self {
            state: StoreState::new(usize::MAX),
            snapshot: None,
        }
    }

    fn apply(&mut self, write: Write) -> Result<(), String> {
        match write {
            Write::Append(entries) => {
                self.state.append(&entries);
            }
            Write::Vote(vote) => self.state.vote = Some(vote),
            Write::Truncate(last) => self.state.truncate_after(last)?,
            Write::Purge(upto) => {
                self.state.purge(upto);
            }
            Write::Committed(committed) => self.state.committed = committed,
            Write::Acknowledged(acknowledged) => self.state.acknowledged = acknowledged,
            Write::Snapshot(snapshot) => {
                let current = self.snapshot.as_ref().map(|(current, _)| current.last);
                if current <= Some(snapshot.0.last) {
                    self.snapshot = Some(snapshot);
                }
            }
            Write::Flush => {}
        }
        Ok(())
    }
}

struct MemoryDiskState {
    identity: Identity,
    boots: u64,
    durable: DiskContents,
    writes_paused: bool,
    pending: VecDeque<(Write, Option<Completion>)>,
    /// Incremented by each open and power cut. A store of an earlier generation can no longer
    /// write.
    generation: u64,
    #[cfg(feature = "simulation")]
    timer: super::sync_timer::SyncTimer,
}

/// A simulated disk. Clones share the same contents.
#[derive(Clone)]
pub struct MemoryDisk(Arc<Mutex<MemoryDiskState>>);

impl MemoryDisk {
    /// Creates an empty disk for a node.
    #[must_use]
    pub fn new(node_id: u64, instance: InstanceId) -> Self {
        Self(Arc::new(Mutex::new(MemoryDiskState {
            identity: Identity {
                node_id,
                instance,
                state: IdentityState::Forming,
                retired: false,
            },
            boots: 0,
            durable: DiskContents::new(),
            writes_paused: false,
            pending: VecDeque::new(),
            generation: 0,
            #[cfg(feature = "simulation")]
            timer: Default::default(),
        })))
    }

    /// Copies the durable contents to a new disk, like a backup.
    #[must_use]
    pub fn copy(&self) -> Self {
        let inner = self.lock();
        Self(Arc::new(Mutex::new(MemoryDiskState {
            identity: inner.identity.clone(),
            boots: inner.boots,
            durable: inner.durable.clone(),
            writes_paused: false,
            pending: VecDeque::new(),
            generation: 0,
            #[cfg(feature = "simulation")]
            timer: Default::default(),
        })))
    }

    fn lock(&self) -> MutexGuard<'_, MemoryDiskState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Delays all further writes and their acknowledgements until [`Self::resume_writes`], like a
    /// hanging fsync.
    pub fn pause_writes(&self) {
        self.lock().writes_paused = true;
    }

    /// Makes all delayed writes durable and acknowledges them.
    pub fn resume_writes(&self) {
        let mut inner = self.lock();
        inner.writes_paused = false;
        Self::complete_writes(inner, usize::MAX);
    }

    /// Makes the first `count` delayed writes durable, unlocks the disk, and acknowledges them.
    fn complete_writes(mut inner: MutexGuard<'_, MemoryDiskState>, count: usize) {
        let mut done = Vec::new();
        while done.len() < count
            && let Some((write, waiting)) = inner.pending.pop_front()
        {
            let applied = inner.durable.apply(write).map_err(StoreError::invalid);
            done.push(waiting.map(|waiting| (waiting, applied)));
        }
        drop(inner);
        for (waiting, applied) in done.into_iter().flatten() {
            waiting(applied);
        }
    }

    /// Simulates a power cut: the first `kept` delayed writes reach the disk and the others are
    /// lost. None of them is acknowledged. The open store can no longer write.
    pub fn cut_power(&self, kept: usize) {
        let lost = {
            let mut inner = self.lock();
            inner.writes_paused = false;
            inner.generation += 1;
            let mut pending = std::mem::take(&mut inner.pending);
            let kept = kept.min(pending.len());
            for (write, _) in pending.drain(..kept) {
                // The write was checked when it was submitted.
                let _applied = inner.durable.apply(write);
            }
            pending
        };
        drop(lost);
    }
}

impl std::fmt::Debug for MemoryDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemoryDisk").finish_non_exhaustive()
    }
}

/// An in-memory store. Completions run before a write returns, unless writes are paused.
pub struct MemoryStore {
    disk: MemoryDisk,
    generation: u64,
    boots: u64,
    contents: Mutex<DiskContents>,
    failure: watch::Sender<Option<StoreError>>,
}

impl MemoryStore {
    /// Opens the disk, like a starting node. A store that was open on it can no longer write.
    #[must_use]
    pub fn open(disk: &MemoryDisk) -> (Self, RecoveredState) {
        disk.cut_power(usize::MAX);
        let mut inner = disk.lock();
        inner.boots += 1;
        let contents = inner.durable.clone();
        let state = &contents.state;
        let recovered = RecoveredState {
            identity: inner.identity.clone(),
            boots: inner.boots,
            vote: state.vote,
            log: state.log,
            committed: state.committed,
            snapshot: contents
                .snapshot
                .as_ref()
                .map(|(manifest, _)| manifest.clone()),
            repairs: Vec::new(),
        };
        let store = Self {
            disk: disk.clone(),
            generation: inner.generation,
            boots: inner.boots,
            contents: Mutex::new(contents),
            failure: watch::Sender::new(None),
        };
        (store, recovered)
    }

    fn contents(&self) -> MutexGuard<'_, DiskContents> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn check_ready(&self) -> Result<(), StoreError> {
        match self.disk.lock().identity.state {
            IdentityState::Ready(_) => Ok(()),
            IdentityState::Forming => Err(StoreError::invalid(
                "this node does not belong to a cluster yet",
            )),
        }
    }

    /// Makes a write visible to readers and passes it to the disk.
    fn write(
        &self,
        check: impl FnOnce(&DiskContents) -> Result<Write, StoreError>,
        done: Option<Completion>,
    ) {
        let mut contents = self.contents();
        let applied = check(&contents).and_then(|write| {
            let applied = contents.apply(write.clone()).map_err(StoreError::invalid);
            applied.map(|()| write)
        });
        let mut waiting = done;
        let outcome = applied.map(|write| {
            let mut inner = self.disk.lock();
            if inner.generation != self.generation {
                // The disk lost power since this store was opened. Drop the completion.
                waiting = None;
            } else if inner.writes_paused {
                inner.pending.push_back((write, waiting.take()));
            } else {
                let _applied = inner.durable.apply(write);
            }
        });
        drop(contents);
        if let Some(done) = waiting {
            done(outcome);
        }
    }
}

impl Store for MemoryStore {
    fn log_state(&self) -> LogState {
        self.contents().state.log
    }

    fn append(&self, entries: Vec<LogEntry>, done: Completion) {
        let ready = self.check_ready();
        let check = |contents: &DiskContents| {
            ready?;
            contents
                .state
                .check_append(&entries)
                .map_err(StoreError::invalid)?;
            Ok(Write::Append(entries))
        };
        self.write(check, Some(done));
    }

    fn read(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<LogEntry>, StoreError> {
        let mut found = ReadBatch::new(bytes_max);
        match self.contents().state.read(&range, &mut found) {
            None => Ok(found.entries),
            Some(EvictedRange { range, .. }) => Err(StoreError::damaged(format!(
                "entries {range:?} are not in memory"
            ))),
        }
    }

    fn vote(&self) -> Option<StoredVote> {
        self.contents().state.vote
    }

    fn save_vote(&self, vote: StoredVote, done: Completion) {
        let ready = self.check_ready();
        let check = |contents: &DiskContents| {
            ready?;
            contents
                .state
                .check_vote(&vote)
                .map_err(StoreError::invalid)?;
            Ok(Write::Vote(vote))
        };
        self.write(check, Some(done));
    }

    fn truncate_after(&self, last: Option<LogId>, done: Completion) {
        self.write(|_| Ok(Write::Truncate(last)), Some(done));
    }

    fn purge(&self, upto: LogId, done: Completion) {
        self.write(|_| Ok(Write::Purge(upto)), Some(done));
    }

    fn flush(&self, done: Completion) {
        self.write(|_| Ok(Write::Flush), Some(done));
    }

    fn committed(&self) -> Option<LogId> {
        self.contents().state.committed
    }

    fn save_committed(&self, committed: Option<LogId>) {
        self.write(|_| Ok(Write::Committed(committed)), None);
    }

    fn last_durable(&self) -> Option<LogId> {
        let inner = self.disk.lock();
        let DiskContents { state, snapshot } = &inner.durable;
        let snapshot = snapshot.as_ref().and_then(|(manifest, _)| manifest.last);
        state.log.last.max(snapshot)
    }

    fn acknowledged(&self) -> AcknowledgedEntries {
        self.contents().state.acknowledged.clone()
    }

    fn save_acknowledged(&self, acknowledged: AcknowledgedEntries) {
        self.write(|_| Ok(Write::Acknowledged(acknowledged)), None);
    }

    /// Always empty, because each open may simulate a different machine.
    fn commit_times(&self) -> CommitTimes {
        CommitTimes::default()
    }

    fn snapshot(&self) -> Option<SnapshotManifest> {
        self.contents()
            .snapshot
            .as_ref()
            .map(|(manifest, _)| manifest.clone())
    }

    fn save_snapshot(&self, snapshot: NewSnapshot, done: Completion) {
        let ready = self.check_ready();
        let check = |contents: &DiskContents| {
            ready?;
            snapshot.check().map_err(StoreError::invalid)?;
            let number = contents
                .snapshot
                .as_ref()
                .map_or(1, |(before, _)| before.number + 1);
            let mut content = BytesMut::new();
            snapshot
                .pieces
                .for_each(|piece| content.extend_from_slice(&piece));
            let manifest = SnapshotManifest {
                number,
                last: snapshot.last,
                meta: snapshot.meta,
                bytes: content.len() as u64,
            };
            Ok(Write::Snapshot((manifest, content.freeze())))
        };
        self.write(check, Some(done));
    }

    fn read_snapshot(&self) -> Result<Option<SnapshotReader>, StoreError> {
        let snapshot = self.contents().snapshot.clone();
        Ok(snapshot.map(|(manifest, mut content)| {
            let pieces = std::iter::from_fn(move || {
                let piece = content.split_to(content.len().min(64 * 1024));
                (!piece.is_empty()).then_some(Ok(piece))
            });
            SnapshotReader {
                manifest,
                pieces: Box::new(pieces),
            }
        }))
    }

    fn identity(&self) -> Identity {
        self.disk.lock().identity.clone()
    }

    fn bind_to_cluster(&self, binding: ClusterBinding) -> Result<(), BindingError> {
        let mut inner = self.disk.lock();
        if !ClusterBinding::check(inner.identity.binding(), &binding)? {
            inner.identity.state = IdentityState::Ready(binding);
        }
        Ok(())
    }

    fn retire(&self) -> Result<(), StoreError> {
        self.disk.lock().identity.retired = true;
        Ok(())
    }

    fn boots(&self) -> u64 {
        self.boots
    }

    fn failure(&self) -> watch::Receiver<Option<StoreError>> {
        self.failure.subscribe()
    }

    fn space_low(&self) -> bool {
        false
    }

    #[cfg(feature = "simulation")]
    fn sync_times(&self) -> super::SyncTimes {
        self.disk.lock().timer.times(crate::clock::now())
    }
}

impl std::fmt::Debug for MemoryStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemoryStore")
            .field("boots", &self.boots)
            .finish_non_exhaustive()
    }
}
