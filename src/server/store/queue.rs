//! The queue of writes for the storage thread.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use super::contract::{Completion, NewSnapshot};
use super::entry::{LogEntry, LogId, StoredVote};

/// Consecutive entries of one or several calls of [`Store::append`](super::Store::append).
#[derive(Default)]
pub(super) struct Append {
    pub(super) entries: Vec<LogEntry>,
    /// How often the log had been truncated before.
    pub(super) truncations: u64,
}

pub(super) enum Job {
    Append {
        append: Append,
        done: Completion,
    },
    Vote {
        vote: StoredVote,
        done: Completion,
    },
    Truncate {
        last: Option<LogId>,
        done: Completion,
    },
    Purge {
        upto: LogId,
        done: Completion,
    },
    Snapshot {
        snapshot: NewSnapshot,
        done: Completion,
    },
    Flush {
        done: Completion,
    },
}

impl Job {
    pub(super) fn into_completion(self) -> Completion {
        match self {
            Self::Append { done, .. }
            | Self::Vote { done, .. }
            | Self::Truncate { done, .. }
            | Self::Purge { done, .. }
            | Self::Snapshot { done, .. }
            | Self::Flush { done } => done,
        }
    }
}

#[derive(Default)]
struct QueueState {
    jobs: VecDeque<Job>,
    closed: bool,
    /// Whether the storage thread is waiting. If it is not, waking it would waste a system call.
    asleep: bool,
}

/// A queue with many producers and one consumer, which takes all jobs at once.
#[derive(Default)]
pub(super) struct JobQueue {
    state: Mutex<QueueState>,
    wake: Condvar,
}

/// Whether more jobs may follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QueueStatus {
    Open,
    /// The jobs just taken are the last ones.
    Closed,
}

impl JobQueue {
    /// Adds a job, or returns it if the queue is closed.
    pub(super) fn push(&self, job: Job) -> Result<(), Job> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.closed {
            return Err(job);
        }
        state.jobs.push_back(job);
        let asleep = std::mem::take(&mut state.asleep);
        drop(state);
        if asleep {
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Moves all jobs into `jobs`. If there are none, waits up to `timeout` for the first.
    pub(super) fn drain(&self, jobs: &mut VecDeque<Job>, timeout: Duration) -> QueueStatus {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.jobs.is_empty() && !state.closed && !timeout.is_zero() {
            state.asleep = true;
            let woken = self
                .wake
                .wait_timeout_while(state, timeout, |state| state.asleep);
            state = woken.unwrap_or_else(PoisonError::into_inner).0;
            state.asleep = false;
        }
        jobs.append(&mut state.jobs);
        if state.closed {
            QueueStatus::Closed
        } else {
            QueueStatus::Open
        }
    }

    /// Rejects new jobs. Jobs already queued are still processed.
    pub(super) fn close(&self) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.closed = true;
        state.asleep = false;
        drop(state);
        self.wake.notify_one();
    }
}
