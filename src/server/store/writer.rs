//! The storage thread, which performs all writes.
//!
//! A caller queues a [`Job`] with a completion. The thread calls the completion when the write is durable.
//!
//! # Group commit
//!
//! A sync takes about as long for many small writes as for one. So the thread works in rounds: it takes all queued jobs,
//! writes them, syncs once, updates the watermark and calls the completions in order. While one sync runs, the jobs for
//! the next one accumulate in the queue. No timer delays a write: groups grow with the load, and on slow disks.
//!
//! # The journal, or sled
//!
//! Most groups only append log entries. For these, the thread syncs the journal, which costs much less than a flush of
//! sled. sled receives the entries later, those of several rounds in one record. Until then, readers find them in memory,
//! and a start after a crash finds them in the journal.
//!
//! A group with a vote, a truncation or a purge flushes sled instead, and so does a group that the journal cannot take.
//! Before each flush, sled receives all entries that it lacks. Afterwards the journal begins again.
//!
//! # Long work
//!
//! Appends must not wait until a snapshot is saved or a purged log is removed. Each round therefore does only a small
//! slice of such work, after it has acknowledged the entries in the journal. While work remains, the next round begins at
//! once. So a snapshot can complete after jobs that were queued later.
//!
//! # Errors
//!
//! The thread stops at the first error or panic. It passes the error to all completions that it has not called yet,
//! because it is unknown which writes reached the disk. It never retries: after a failed sync, Linux may discard the data
//! and let the next sync succeed.
//!
//! # Files
//!
//! [`Writer::round`] decides what happens when. [`log`] appends, truncates and purges entries, [`commit`] makes a group
//! durable, and [`periodic`] has the work that runs once a second. [`SnapshotWriter`] cuts snapshots into slices.

mod commit;
mod log;
pub(super) mod periodic;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::acknowledged::AcknowledgedEntries;
use super::commit_times::CommitTimesFile;
use super::contract::Completion;
use super::entry::{LogId, LogState, StoredVote};
use super::error::StoreError;
use super::journal::Journal;
use super::open::{OpenedDirectory, Options};
use super::panics;
use super::queue::{Append, Job, QueueStatus};
use super::run::Run;
use super::shared::{Database, StoreShared};
use super::snapshot_writer::{SliceOutcome, SnapshotWriter};
use super::trees::{self, MetaRecord};
use super::watermark::Watermark;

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
    /// The runs of entries in sled, oldest first. Includes purged ones that are not removed yet.
    runs: VecDeque<Run>,
    log: LogState,
    vote: Option<StoredVote>,
    /// The value last written to sled, like `acknowledged`. The current ones are in `shared`.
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

/// The writes that the next sync makes durable.
#[derive(Default)]
struct Group {
    done: Vec<Completion>,
    /// Entries that are neither synced in the journal nor written to sled.
    appends: Vec<Append>,
    entries: usize,
    bytes: usize,
    /// Whether sled must be flushed before the completions are called. Entries alone are in the journal.
    needs_flush: bool,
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
        // Only Linux identifies its monotonic clock.
        let commit_times = cfg!(target_os = "linux")
            .then(|| CommitTimesFile::open(&dir, identity.instance, now))
            .and_then(|opened| opened.map_err(warn_without_commit_times).ok());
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
                needs_flush: true,
                sync_watermark: true,
                ..Group::default()
            },
            shared,
        };
        (writer, database)
    }

    /// Runs rounds until the queue is closed or a write fails.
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
        self.time_until_tick()
    }

    /// Makes `jobs` durable, and does some background work. After an error, `jobs` has those that were not begun.
    fn round(&mut self, jobs: &mut VecDeque<Job>) -> Result<(), StoreError> {
        while let Some(job) = jobs.pop_front() {
            self.write(job)?;
        }
        // Entries alone need only the journal. Their callers do not wait for the rest of the round.
        self.group.needs_flush |= !self.journal.has_room();
        if self.group.entries > 0 && !self.group.needs_flush {
            self.sync_journal()?;
        }
        // One slice each of a purge and a snapshot.
        self.remove_purged()?;
        self.group.needs_flush |= self.save_slice()?;
        let ticks = self.time_until_tick().is_zero();
        let syncs = ticks && self.is_periodic_sync_due();
        // A flush discards the journal, so sled must have all entries first.
        if self.group.needs_flush || syncs {
            self.write_entries()?;
            self.write_committed()?;
        }
        if syncs {
            self.write_acknowledged()?;
        }
        if self.group.needs_flush || (syncs && self.unflushed) {
            self.flush()?;
        }
        self.complete_group();
        if ticks {
            self.tick(syncs)?;
        }
        Ok(())
    }

    /// Begins a job. Its completion joins the group, or stays with its snapshot until that is saved.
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
                self.group.needs_flush = true;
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
            Job::Flush { done } => {
                self.group.done.push(done);
                self.group.needs_flush = true;
                Ok(())
            }
        }
    }

    fn write_record(&self, name: &str, record: &impl MetaRecord) -> Result<(), StoreError> {
        let put = self.database.trees().meta.insert(name, record.encode(name));
        put.map(drop)
            .map_err(|e| StoreError::sled("writing a record", &e))
    }

    /// Continues to save a snapshot, or to delete an old one. Returns whether sled must be flushed.
    fn save_slice(&mut self) -> Result<bool, StoreError> {
        let saved = self.snapshots.run_slice(self.database.trees());
        let slice = saved.map_err(|e| StoreError::sled("saving a snapshot", &e))?;
        self.unflushed |= slice != SliceOutcome::Nothing;
        self.group.done.extend(self.snapshots.superseded());
        Ok(slice == SliceOutcome::MustFlush)
    }

    /// Flushes everything, and abandons unfinished snapshots.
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

    /// Marks the store as failed, and passes `error` to all callers that still wait.
    fn fail_all(mut self, error: &StoreError, mut jobs: VecDeque<Job>) {
        self.shared.fail(error.clone());
        self.shared.queue.drain(&mut jobs, Duration::ZERO);
        let done = self.group.done.drain(..).chain(self.snapshots.abandon());
        for done in done.chain(jobs.into_iter().map(Job::into_completion)) {
            done(Err(error.clone()));
        }
    }
}
