//! The storage thread, which performs all writes.
//!
//! Each round drains the queue, writes everything, syncs it and calls the completions in order. While one sync runs, the
//! writes for the next one accumulate in the queue. If there are only new entries, the journal is synced, before a purge
//! or a snapshot continues, and sled receives the entries of several rounds together. Other writes flush sled.
//!
//! The thread stops at the first error, and passes it to all completions that it has not called yet.

mod log;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::acknowledged::AcknowledgedEntries;
use super::commit_times::CommitTimesFile;
use super::contract::{Completion, DiskSpace, GroupCommit};
use super::entry::{LogId, LogState, StoredVote};
use super::error::StoreError;
use super::journal::Journal;
use super::open::{OpenedDirectory, Options};
use super::queue::{Append, Job, QueueStatus};
use super::run::{self, Run};
use super::shared::{Database, StoreShared};
use super::snapshot_writer::{SliceOutcome, SnapshotWriter};
use super::trees::{self, MetaRecord};
use super::watermark::{DurableState, Watermark};
use super::{files, panics, scan};

/// The time between two checks of the free disk space, and usually between two periodic syncs.
const TICK: Duration = Duration::from_secs(1);

/// The periodic syncs of sled and the watermark are at least this many sync times apart, up to [`SYNC_INTERVAL_MAX`].
/// Otherwise they would leave a slow disk no time for new entries.
const SYNC_INTERVAL_SYNCS: u32 = 20;
const SYNC_INTERVAL_MAX: Duration = Duration::from_secs(10);

pub(super) struct Writer {
    database: Arc<Database>,
    shared: Arc<StoreShared>,
    options: Options,
    dir: PathBuf,
    watermark: Watermark,
    journal: Journal,
    /// `None` if the file cannot be written.
    commit_times: Option<CommitTimesFile>,
    /// Appended entries that are in the journal, but not in sled yet.
    journaled: Vec<Append>,
    runs: VecDeque<Run>,
    log: LogState,
    vote: Option<StoredVote>,
    committed: Option<LogId>,
    acknowledged: AcknowledgedEntries,
    snapshots: SnapshotWriter,
    /// Whether there are unflushed writes that no completion waits for. The next group commit or tick flushes
    /// them.
    unflushed: bool,
    last_tick: Option<Instant>,
    last_periodic_sync: Option<Instant>,
    group: Group,
}

#[derive(Default)]
struct Group {
    done: Vec<Completion>,
    appends: Vec<Append>,
    entries: usize,
    bytes: usize,
    /// Whether sled must be flushed before the completions are called. Entries alone are in the journal.
    dirty: bool,
    /// Whether the watermark must be synced before the completions are called.
    sync_watermark: bool,
}

/// The clock of the storage thread. It is used to measure and schedule disk work, and to record commit times.
#[expect(
    clippy::disallowed_methods,
    reason = "it measures flushes and paces the storage thread"
)]
pub(super) fn now() -> Instant {
    Instant::now()
}

fn elapsed_since(start: Instant) -> Duration {
    now().saturating_duration_since(start)
}

#[expect(clippy::needless_pass_by_value, reason = "used with `map_err`")]
fn warn_without_commit_times(error: std::io::Error) {
    tracing::warn!(
        %error,
        "cannot write COMMIT-TIMES: after a restart of this node, leases get their full length \
         again"
    );
}

impl Writer {
    /// Takes over an opened directory. Also returns the database, for readers.
    pub(super) fn new(
        opened: OpenedDirectory,
        shared: Arc<StoreShared>,
        options: Options,
    ) -> (Self, Arc<Database>) {
        let OpenedDirectory {
            dir,
            database,
            watermark,
            journal,
            identity,
            found,
            ..
        } = opened;
        let database = Arc::new(database);
        let commit_times = CommitTimesFile::open(&dir, identity.instance, now);
        let commit_times = commit_times.map_err(warn_without_commit_times).ok();
        let commit_times = commit_times.map(|(file, times)| {
            shared.state().commit_times = times;
            file
        });
        let writer = Self {
            database: Arc::clone(&database),
            options,
            dir,
            watermark,
            journal,
            commit_times,
            journaled: Vec::new(),
            runs: found.runs,
            log: found.log,
            vote: found.vote,
            committed: None,
            acknowledged: AcknowledgedEntries::default(),
            snapshots: SnapshotWriter::new(found.manifest, found.orphans),
            unflushed: false,
            last_tick: None,
            last_periodic_sync: None,
            // The self-test flushed the recovered data, so the first round records it in the
            // watermark.
            group: Group {
                dirty: true,
                sync_watermark: true,
                ..Group::default()
            },
            shared,
        };
        (writer, database)
    }

    pub(super) fn run(mut self) {
        let mut jobs = VecDeque::new();
        loop {
            self.shared.sync_timer.on_busy(now());
            let round = panics::catch(|| self.round(&mut jobs));
            self.shared.sync_timer.on_idle();
            let round = round
                .unwrap_or_else(|message| Err(StoreError::panicked("writing", &message)))
                .and_then(|()| self.shared.failure().map_or(Ok(()), Err));
            if let Err(error) = round {
                return self.fail_all(&error, jobs);
            }
            let timeout = self.idle_timeout();
            if self.shared.queue.drain(&mut jobs, timeout) == QueueStatus::Closed && jobs.is_empty()
            {
                return self.close();
            }
        }
    }

    /// How long to wait for jobs. Zero while a snapshot or a purge is in progress.
    fn idle_timeout(&self) -> Duration {
        if self.snapshots.has_work() || self.purge_is_behind() {
            return Duration::ZERO;
        }
        let due = self
            .last_tick
            .map(|last_tick| TICK.saturating_sub(elapsed_since(last_tick)));
        due.unwrap_or(Duration::ZERO)
    }

    fn round(&mut self, jobs: &mut VecDeque<Job>) -> Result<(), StoreError> {
        while let Some(job) = jobs.pop_front() {
            self.write(job)?;
        }
        self.group.dirty |= !self.journal.has_room();
        if self.group.entries > 0 && !self.group.dirty {
            self.sync_journal()?;
        }
        self.remove_purged()?;
        self.group.dirty |= self.save_slice()?;
        let ticks = self
            .last_tick
            .is_none_or(|last_tick| elapsed_since(last_tick) >= TICK);
        let syncs = ticks && self.is_periodic_sync_due();
        if self.group.dirty || syncs {
            self.write_entries()?;
            self.write_committed()?;
        }
        if syncs {
            self.write_acknowledged()?;
        }
        if self.group.dirty || (syncs && self.unflushed) {
            self.flush()?;
        }
        self.complete_group();
        if ticks {
            self.tick(syncs)?;
        }
        Ok(())
    }

    fn is_periodic_sync_due(&self) -> bool {
        let sync = self.shared.sync_timer.times(now()).usual;
        let interval = (sync * SYNC_INTERVAL_SYNCS).min(SYNC_INTERVAL_MAX);
        self.last_periodic_sync
            .is_none_or(|last| elapsed_since(last) >= interval)
    }

    /// Tells the callers of this group that their writes are durable, and begins the next group.
    fn complete_group(&mut self) {
        for done in std::mem::take(&mut self.group).done {
            done(Ok(()));
        }
    }

    fn write(&mut self, job: Job) -> Result<(), StoreError> {
        match job {
            Job::Append { append, done } => {
                self.group.done.push(done);
                self.append(append);
                Ok(())
            }
            Job::Vote { vote, done } => {
                self.group.done.push(done);
                self.vote = Some(vote);
                self.group.sync_watermark = true;
                self.group.dirty = true;
                self.write_record(trees::VOTE, &vote)
            }
            Job::Truncate { last, done } => {
                self.group.done.push(done);
                self.truncate_after(last)
            }
            Job::Purge { upto, done } => {
                self.group.done.push(done);
                self.purge(upto)
            }
            Job::Snapshot { snapshot, done } => {
                self.snapshots.add(snapshot, done);
                Ok(())
            }
        }
    }

    fn write_record(&self, name: &str, record: &impl MetaRecord) -> Result<(), StoreError> {
        let put = self.database.trees().meta.insert(name, record.encode(name));
        put.map(drop)
            .map_err(|e| StoreError::sled("writing a record", &e))
    }

    fn save_slice(&mut self) -> Result<bool, StoreError> {
        let saved = self.snapshots.run_slice(self.database.trees());
        let slice = saved.map_err(|e| StoreError::sled("saving a snapshot", &e))?;
        self.unflushed |= slice != SliceOutcome::Nothing;
        self.group.done.extend(self.snapshots.superseded());
        Ok(slice == SliceOutcome::MustFlush)
    }

    fn write_committed(&mut self) -> Result<(), StoreError> {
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

    fn write_acknowledged(&mut self) -> Result<(), StoreError> {
        let acknowledged = self.shared.state().acknowledged.clone();
        if acknowledged == self.acknowledged {
            return Ok(());
        }
        self.write_record(trees::ACKNOWLEDGED, &acknowledged)?;
        self.acknowledged = acknowledged;
        self.unflushed = true;
        Ok(())
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        self.write_record(trees::JOURNAL, &self.journal.next_epoch())?;
        let started = now();
        let flushed = self.database.flush();
        flushed.map_err(|e| StoreError::sled("flushing the database", &e))?;
        let flush = elapsed_since(started);
        self.journal.restart();
        self.unflushed = false;
        if let Some(saved) = self.snapshots.on_flush() {
            self.shared.state().snapshot = Some(saved.manifest);
            self.group.done.push(saved.done);
        }
        self.on_durable(flush)
    }

    /// Completes a group that only appends entries. sled receives them later.
    fn sync_journal(&mut self) -> Result<(), StoreError> {
        let started = now();
        let synced = self.journal.commit();
        synced.map_err(|e| StoreError::io("writing the journal", &e))?;
        self.on_durable(elapsed_since(started))?;
        let appends = std::mem::take(&mut self.group.appends);
        self.complete_group();
        let together = self.journaled.iter().chain(&appends);
        let entries = together.flat_map(|append| &append.entries);
        if !run::fit_one_record(entries, self.options.record_bytes_max) {
            self.write_entries()?;
        }
        self.journaled.extend(appends);
        Ok(())
    }

    /// Reports a group commit, and records it in the watermark.
    fn on_durable(&mut self, flush: Duration) -> Result<(), StoreError> {
        self.shared.sync_timer.on_synced(flush, now());
        let tip = self.tip();
        self.shared.state().last_durable = tip;
        let Group { entries, bytes, .. } = self.group;
        let writes = self.group.done.len();
        self.options.observer.on_group_commit(&GroupCommit {
            flush,
            writes,
            entries,
            bytes,
        });
        let boots = self.watermark.durable().boots;
        let durable = DurableState {
            boots,
            vote: self.vote,
            tip,
            purged: self.log.purged,
        };
        self.write_watermark(
            durable,
            self.group.sync_watermark || self.options.sync_watermark_always,
        )
    }

    fn tip(&self) -> Option<LogId> {
        scan::tip(
            &self.log,
            self.snapshots.current().and_then(|manifest| manifest.last),
        )
    }

    /// Records in the watermark which data is already durable.
    fn write_watermark(&mut self, durable: DurableState, sync: bool) -> Result<(), StoreError> {
        let recorded = self.watermark.write(durable);
        recorded.map_err(|e| StoreError::io("writing the watermark", &e))?;
        if sync && self.watermark.is_unsynced() {
            let started = now();
            let synced = self.watermark.sync();
            synced.map_err(|e| StoreError::io("syncing the watermark", &e))?;
            let took = elapsed_since(started);
            self.shared.sync_timer.on_synced(took, now());
            self.options.observer.on_watermark_sync(took);
        }
        Ok(())
    }

    /// Records the current commit index and time. After a restart, the node uses them to compute how much of
    /// each lease is left.
    fn record_commit_time(&mut self) {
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

    fn tick(&mut self, syncs: bool) -> Result<(), StoreError> {
        self.last_tick = Some(now());
        self.record_commit_time();
        if syncs {
            self.last_periodic_sync = self.last_tick;
            let durable = *self.watermark.durable();
            self.write_watermark(durable, true)?;
        }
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

    fn close(mut self) {
        self.record_commit_time();
        let closing = panics::catch(|| {
            self.write_entries()?;
            self.write_committed()?;
            self.write_acknowledged()?;
            self.flush()?;
            let durable = *self.watermark.durable();
            self.write_watermark(durable, true)
        });
        let closing =
            closing.unwrap_or_else(|message| Err(StoreError::panicked("closing", &message)));
        if let Err(error) = closing {
            tracing::warn!(%error, "the store did not close cleanly; no acknowledged data is lost");
        }
        for done in self.snapshots.abandon() {
            done(Err(StoreError::closed()));
        }
    }

    fn fail_all(mut self, error: &StoreError, mut jobs: VecDeque<Job>) {
        self.shared.fail(error.clone());
        self.shared.queue.drain(&mut jobs, Duration::ZERO);
        let done = self.group.done.drain(..).chain(self.snapshots.abandon());
        for done in done.chain(jobs.into_iter().map(Job::into_completion)) {
            done(Err(error.clone()));
        }
    }
}
