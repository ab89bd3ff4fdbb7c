//! The disk-based store.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};
use std::thread::JoinHandle;

use fencepost_issuer::CommitTimes;
use tokio::sync::watch;

use super::acknowledged::AcknowledgedEntries;
use super::contract::{
    Completion, NewSnapshot, SnapshotManifest, SnapshotReader, Store, SyncTimes,
};
use super::entry::{LogEntry, LogId, LogState, StoredVote};
use super::error::{OpenError, StoreError};
use super::identity::{BindingError, ClusterBinding, Identity, IdentityState};
use super::open::{self, Options, RecoveredState};
use super::queue::{Append, Job};
use super::shared::{Database, StoreShared};
use super::state::{EvictedRange, ReadBatch, StoreState};
use super::writer::{self, Writer};
use super::{panics, reader};

/// A node's store on disk: sled, one storage thread, and a few small files.
///
/// Dropping it completes all queued writes, stops the storage thread and releases the directory
/// lock.
pub struct DiskStore {
    shared: Arc<StoreShared>,
    database: Arc<Database>,
    dir: PathBuf,
    boots: u64,
    thread: Option<JoinHandle<()>>,
}

impl DiskStore {
    /// Opens a data directory, or creates it if it does not exist or is empty.
    ///
    /// Reads and checks all data. Returns [`OpenError::Damaged`] if data that this node may have
    /// acknowledged is missing or changed; the error says what to do.
    pub fn open(dir: &Path, options: &Options) -> Result<(Self, RecoveredState), OpenError> {
        let mut opened = open::open(dir, options)?;
        let state = std::mem::take(&mut opened.found.state);
        let boots = opened.watermark.durable().boots;
        let recovered = RecoveredState {
            identity: opened.identity.clone(),
            boots,
            vote: state.vote,
            log: state.log,
            committed: state.committed,
            snapshot: state.snapshot.clone(),
            repairs: std::mem::take(&mut opened.repairs),
        };
        let shared = Arc::new(StoreShared::new(state, opened.identity.clone()));
        let (writer, database) = Writer::new(opened, Arc::clone(&shared), options.clone());
        let thread = std::thread::Builder::new()
            .name("fencepost-storage".to_owned())
            .spawn(move || writer.run())
            .map_err(|e| OpenError::io("start the storage thread of", dir, e))?;
        let dir = dir.to_owned();
        Ok((
            Self {
                shared,
                database,
                dir,
                boots,
                thread: Some(thread),
            },
            recovered,
        ))
    }

    /// Queues a job. If the queue is closed, completes the job with the store's error.
    fn enqueue(&self, job: Job) {
        if let Err(job) = self.shared.queue.push(job) {
            job.into_completion()(Err(self
                .shared
                .failure()
                .unwrap_or_else(StoreError::closed)));
        }
    }

    /// Queues a job while the caller holds the state lock, so that the queue has the same order as
    /// the changes to the state. Completions run without the lock.
    fn enqueue_locked(&self, state: MutexGuard<'_, StoreState>, job: Job) {
        let put = self.shared.queue.push(job);
        drop(state);
        if let Err(job) = put {
            job.into_completion()(Err(self
                .shared
                .failure()
                .unwrap_or_else(StoreError::closed)));
        }
    }

    fn replace_identity(&self, identity: &mut Identity, new: Identity) -> Result<(), StoreError> {
        if let Err(error) = open::write_identity(&self.dir, &new) {
            let error = StoreError::io("writing IDENTITY", &error);
            self.shared.fail(error.clone());
            return Err(error);
        }
        *identity = new;
        Ok(())
    }

    /// Reads once. Returns `None` if the log was truncated or purged during the read.
    ///
    /// Entries may be evicted from memory while older ones are read from the database, so the loop
    /// looks up the rest again until nothing is missing. openraft treats a short result as complete
    /// and would skip the missing entries.
    fn read_once(
        &self,
        range: &Range<u64>,
        bytes_max: usize,
    ) -> Result<Option<Vec<LogEntry>>, StoreError> {
        let mut batch = ReadBatch::new(bytes_max);
        let mut state = self.shared.state();
        loop {
            let next = batch.entries.last().map(|entry| entry.index + 1);
            let rest = next.unwrap_or(range.start)..range.end;
            let Some(part) = state.read(&rest, &mut batch) else {
                return Ok(Some(batch.entries));
            };
            drop(state);
            let read = self.read_evicted(&part, &mut batch);
            state = self.shared.state();
            // A truncation or purge explains missing entries, so check for one before reporting an
            // error.
            if !state.is_still_valid(&part) {
                return Ok(None);
            }
            read?;
            if batch.is_full() {
                return Ok(Some(batch.entries));
            }
        }
    }

    /// Reads entries that are only in the database. Stops early only when the batch is full.
    fn read_evicted(&self, part: &EvictedRange, batch: &mut ReadBatch) -> Result<(), StoreError> {
        let already = batch.entries.len();
        let read =
            panics::catch(|| reader::read_entries(self.database.trees(), &part.range, batch));
        read.unwrap_or_else(|m| Err(StoreError::panicked("reading the log", &m)))?;
        let Range { start, end } = part.range;
        let indexes = batch.entries[already..].iter().map(|entry| entry.index);
        let next = start + indexes.len() as u64;
        if indexes.eq(start..next) && (next == end || batch.is_full()) {
            return Ok(());
        }
        Err(StoreError::damaged(format!(
            "entries {start}..{end} have a gap"
        )))
    }
}

impl Store for DiskStore {
    fn log_state(&self) -> LogState {
        self.shared.state().log
    }

    fn append(&self, entries: Vec<LogEntry>, done: Completion) {
        let mut state = self.shared.state();
        let checked = self
            .shared
            .check_ready()
            .and_then(|()| state.check_append(&entries).map_err(StoreError::invalid));
        if let Err(error) = checked {
            drop(state);
            return done(Err(error));
        }
        let truncations = state.append(&entries);
        let append = Append {
            entries,
            truncations,
        };
        self.enqueue_locked(state, Job::Append { append, done });
    }

    fn read(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<LogEntry>, StoreError> {
        loop {
            match self.read_once(&range, bytes_max) {
                Ok(Some(batch)) => return Ok(batch),
                // The log was truncated or purged during the read. Read again.
                Ok(None) => {}
                Err(error) => {
                    self.shared.fail(error.clone());
                    return Err(error);
                }
            }
        }
    }

    fn vote(&self) -> Option<StoredVote> {
        self.shared.state().vote
    }

    fn save_vote(&self, vote: StoredVote, done: Completion) {
        let mut state = self.shared.state();
        let checked = self
            .shared
            .check_ready()
            .and_then(|()| state.check_vote(&vote).map_err(StoreError::invalid));
        if let Err(error) = checked {
            drop(state);
            return done(Err(error));
        }
        state.vote = Some(vote);
        self.enqueue_locked(state, Job::Vote { vote, done });
    }

    fn truncate_after(&self, last: Option<LogId>, done: Completion) {
        let mut state = self.shared.state();
        match state.truncate_after(last) {
            Ok(()) => self.enqueue_locked(state, Job::Truncate { last, done }),
            Err(what) => {
                drop(state);
                done(Err(StoreError::invalid(what)));
            }
        }
    }

    fn purge(&self, upto: LogId, done: Completion) {
        let mut state = self.shared.state();
        state.purge(upto);
        self.enqueue_locked(state, Job::Purge { upto, done });
    }

    fn flush(&self, done: Completion) {
        self.enqueue(Job::Flush { done });
    }

    fn committed(&self) -> Option<LogId> {
        self.shared.state().committed
    }

    fn save_committed(&self, committed: Option<LogId>) {
        self.shared.state().committed = committed;
    }

    fn last_durable(&self) -> Option<LogId> {
        self.shared.state().last_durable
    }

    fn acknowledged(&self) -> AcknowledgedEntries {
        self.shared.state().acknowledged.clone()
    }

    fn save_acknowledged(&self, acknowledged: AcknowledgedEntries) {
        self.shared.state().acknowledged = acknowledged;
    }

    fn commit_times(&self) -> CommitTimes {
        self.shared.state().commit_times.clone()
    }

    fn snapshot(&self) -> Option<SnapshotManifest> {
        self.shared.state().snapshot.clone()
    }

    fn save_snapshot(&self, snapshot: NewSnapshot, done: Completion) {
        let checked = self.shared.check_ready();
        match checked.and_then(|()| snapshot.check().map_err(StoreError::invalid)) {
            Ok(()) => self.enqueue(Job::Snapshot { snapshot, done }),
            Err(error) => done(Err(error)),
        }
    }

    fn read_snapshot(&self) -> Result<Option<SnapshotReader>, StoreError> {
        if let Some(error) = self.shared.failure() {
            return Err(error);
        }
        Ok(self.snapshot().map(|manifest| {
            reader::read_snapshot(
                Arc::clone(&self.database),
                Arc::clone(&self.shared),
                manifest,
            )
        }))
    }

    fn identity(&self) -> Identity {
        self.shared.identity().clone()
    }

    fn bind_to_cluster(&self, binding: ClusterBinding) -> Result<(), BindingError> {
        let mut identity = self.shared.identity();
        if ClusterBinding::check(identity.binding(), &binding)? {
            return Ok(());
        }
        let bound = Identity {
            state: IdentityState::Ready(binding),
            ..identity.clone()
        };
        self.replace_identity(&mut identity, bound)?;
        self.shared.set_ready();
        Ok(())
    }

    fn retire(&self) -> Result<(), StoreError> {
        let mut identity = self.shared.identity();
        let retired = Identity {
            retired: true,
            ..identity.clone()
        };
        self.replace_identity(&mut identity, retired)
    }

    fn boots(&self) -> u64 {
        self.boots
    }

    fn failure(&self) -> watch::Receiver<Option<StoreError>> {
        self.shared.watch_failure()
    }

    fn space_low(&self) -> bool {
        self.shared.space_low.load(Ordering::Relaxed)
    }

    fn sync_times(&self) -> SyncTimes {
        self.shared.sync_timer.times(writer::now())
    }
}

impl Drop for DiskStore {
    fn drop(&mut self) {
        self.shared.queue.close();
        // A completion may drop the last handle on the storage thread, which cannot join itself.
        let thread = self
            .thread
            .take()
            .filter(|thread| thread.thread().id() != std::thread::current().id());
        if let Some(thread) = thread
            && thread.join().is_err()
        {
            tracing::error!("the storage thread panicked");
        }
    }
}

impl std::fmt::Debug for DiskStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DiskStore")
            .field("dir", &self.dir)
            .finish_non_exhaustive()
    }
}
