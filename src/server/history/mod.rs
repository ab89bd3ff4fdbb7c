//! Recent events, kept on every node for watches and for the past grants of a resource.
//!
//! A watch consists of a cursor and reads at its own pace, so a slow watch costs nothing. If the history no
//! longer has what follows the cursor, the watch gets [`HistoryLost`]: it never skips events silently.
//! The history is not stored on disk: after a restart the replayed log fills it again. A snapshot
//! restarts it, because what the snapshot skipped is unknown here.
//!
//! A watch that has read everything [sleeps](idle_watches) until an entry concerns it.
//!
//! Most events are renewals, and few watches want them. They have a separate ring, so that they never
//! displace the other events.

mod filter;
mod idle_watches;
mod past_grants;
mod ring;
mod status;
#[cfg(test)]
mod tests;
mod watch_limit;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fencepost_issuer::{Command, Event, Replica};
use idle_watches::IdleWatches;
use ring::EventRing;
use tokio::sync::{Notify, watch};

use crate::{
    clock,
    raft::{AppliedRecord, AppliedRecordKind, AppliedSink},
};

pub use fencepost_issuer::LogId;
pub(crate) use filter::{Filter, NameFilter};
pub(crate) use past_grants::{GrantSearch, GrantStart, PastGrant};
pub use ring::EntryEvents;
pub use status::{HistoryStatus, WatchEndReason, run};
pub use watch_limit::{TooManyWatches, WatchOrigin, WatchPermit};

/// Renewals get this fraction of the bytes: one in four.
const RENEWALS_SHARE: usize = 4;

/// The history no longer has everything that follows the cursor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryLost {
    /// The oldest cursor from which a watch can continue.
    pub oldest: u64,
}

/// The result of one read.
#[derive(Debug, Default)]
pub struct HistoryRead {
    /// The events, in log order.
    pub entries: Vec<Arc<EntryEvents>>,
    /// Everything up to this index was read. The next read starts here.
    pub last_read: u64,
    /// The last index applied here.
    pub applied: u64,
}

/// Statistics of a history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HistoryStats {
    /// The oldest cursor from which a watch without renewals can continue.
    pub oldest: u64,
    /// The memory in use.
    pub bytes: u64,
    /// The number of open watches.
    pub watchers: u64,
    /// The limit on open watches.
    pub watchers_max: u64,
}

/// The recent events of this node.
#[derive(Debug)]
pub struct History {
    state: Mutex<HistoryState>,
    /// Wakes the task that wakes the watches, which may be thousands. The thread that applies entries must not
    /// wait for that.
    entries_applied: Notify,
    status: watch::Sender<HistoryStatus>,
    /// A part of the status, for watches. They must not wake for each entry.
    end_reason: watch::Sender<Option<WatchEndReason>>,
    watch_limit: watch_limit::WatchLimit,
}

#[derive(Debug)]
struct HistoryState {
    changes: EventRing,
    renewals: EventRing,
    applied: u64,
    idle: IdleWatches,
    /// A snapshot was installed, and no command with a time has followed yet.
    is_after_snapshot: bool,
}

impl History {
    /// Creates an empty history, with limits on its bytes and on the open watches.
    #[must_use]
    pub fn new(bytes_max: usize, watchers_max: usize) -> Self {
        let renewals = bytes_max / RENEWALS_SHARE;
        History {
            state: Mutex::new(HistoryState {
                changes: EventRing::new(bytes_max - renewals),
                renewals: EventRing::new(renewals),
                applied: 0,
                idle: IdleWatches::default(),
                is_after_snapshot: false,
            }),
            entries_applied: Notify::new(),
            status: watch::Sender::default(),
            end_reason: watch::Sender::default(),
            watch_limit: watch_limit::WatchLimit::new(watchers_max),
        }
    }

    /// Admits one more watch, until the permit is dropped.
    ///
    /// # Errors
    ///
    /// The limit is reached, and no client has more than its share.
    pub fn watch_permit(&self, origin: WatchOrigin) -> Result<WatchPermit, TooManyWatches> {
        self.watch_limit.acquire(origin)
    }

    /// Reads up to `max` entries after a cursor. A cursor ahead of the last applied entry reads nothing.
    ///
    /// # Errors
    ///
    /// Something after the cursor was dropped, because of a snapshot or the limit in bytes.
    pub fn read(&self, after: u64, renewals: bool, max: usize) -> Result<HistoryRead, HistoryLost> {
        let state = self.state();
        let oldest = state.oldest(renewals);
        if after < oldest {
            return Err(HistoryLost { oldest });
        }
        let entries = if renewals {
            merge(&state, after, max)
        } else {
            state.changes.after(after).take(max).cloned().collect()
        };
        // Only a full read can leave entries between its last one and the last applied one.
        let last_read = match entries.last() {
            Some(last) if entries.len() >= max => last.at.index,
            _ => state.applied.max(after),
        };
        Ok(HistoryRead {
            entries,
            last_read,
            applied: state.applied,
        })
    }

    /// Subscribes to the status of the history.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<HistoryStatus> {
        let status = self.status.subscribe();
        // Without subscribers, the status was not kept up to date.
        self.advance();
        status
    }

    /// Returns the statistics.
    #[must_use]
    pub fn stats(&self) -> HistoryStats {
        let (oldest, bytes) = {
            let state = self.state();
            (
                state.oldest(false),
                state.changes.bytes() + state.renewals.bytes(),
            )
        };
        HistoryStats {
            oldest,
            bytes: to_u64(bytes),
            watchers: to_u64(self.watch_limit.open_count()),
            watchers_max: to_u64(self.watch_limit.max()),
        }
    }

    fn state(&self) -> MutexGuard<'_, HistoryState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl HistoryState {
    fn oldest(&self, renewals: bool) -> u64 {
        let changes = self.changes.oldest();
        if renewals {
            changes.max(self.renewals.oldest())
        } else {
            changes
        }
    }
}

/// No entry is in both rings.
fn merge(state: &HistoryState, after: u64, max: usize) -> Vec<Arc<EntryEvents>> {
    let mut changes = state.changes.after(after).peekable();
    let mut renewals = state.renewals.after(after).peekable();
    let mut entries = Vec::new();
    while entries.len() < max {
        let next = match (changes.peek(), renewals.peek()) {
            (Some(change), Some(renewal)) if renewal.at.index < change.at.index => renewals.next(),
            (Some(_), _) => changes.next(),
            (None, _) => renewals.next(),
        };
        let Some(entry) = next else { break };
        entries.push(Arc::clone(entry));
    }
    entries
}

impl AppliedSink for History {
    fn on_applied(&self, records: &[Arc<AppliedRecord>]) {
        let Some(last) = records.last() else { return };
        // Built before the lock is taken, so that readers wait only briefly.
        let entries: Vec<_> = records
            .iter()
            .filter_map(|record| entry_events(record))
            .map(Arc::new)
            .collect();
        let concerns_watches = {
            let mut state = self.state();
            if state.is_after_snapshot
                && let Some(at_ms) = records.iter().find_map(|record| proposed_at_ms(record))
            {
                // After a restart, this is much earlier than the installation of the snapshot.
                state.changes.set_oldest_ms(at_ms);
                state.is_after_snapshot = false;
            }
            for entry in entries {
                state.idle.match_entry(&entry);
                let renewed = |event: &Event| matches!(event, Event::Renewed { .. });
                if entry.events.iter().all(renewed) {
                    state.renewals.push(entry);
                } else {
                    state.changes.push(entry);
                }
            }
            state.applied = last.at.index;
            state.idle.has_due()
        };
        if concerns_watches || self.status.receiver_count() > 0 {
            self.entries_applied.notify_one();
        }
    }

    fn on_snapshot(&self, at: LogId, _: &Replica) {
        {
            let mut state = self.state();
            let applied = state.applied;
            state.idle.match_all(applied);
            state.changes.restart(at.index);
            state.changes.set_oldest_ms(clock::wall_ms());
            state.is_after_snapshot = true;
            state.renewals.restart(at.index);
            state.applied = at.index;
        }
        self.entries_applied.notify_one();
    }
}

/// The marks of the guard register increase as often as holders write, and must not displace grants.
fn entry_events(record: &AppliedRecord) -> Option<EntryEvents> {
    match &record.kind {
        AppliedRecordKind::Command {
            command, events, ..
        } if events.iter().any(is_watched) => Some(EntryEvents {
            at: record.at,
            at_ms: stamped_at_ms(command),
            events: events.as_slice().into(),
        }),
        AppliedRecordKind::Command { .. }
        | AppliedRecordKind::Blank
        | AppliedRecordKind::Members(_) => None,
    }
}

fn proposed_at_ms(record: &AppliedRecord) -> Option<u64> {
    match &record.kind {
        AppliedRecordKind::Command { command, .. } => command.proposed_at_ms(),
        AppliedRecordKind::Blank | AppliedRecordKind::Members(_) => None,
    }
}

fn is_watched(event: &Event) -> bool {
    !matches!(event, Event::Admitted { .. })
}

fn stamped_at_ms(command: &Command) -> u64 {
    match command {
        // An operator may choose a number ahead of the clock.
        Command::RaiseFloor(raise) => raise.stamped_at_us.min(clock::wall_us()) / 1_000,
        command => command.proposed_at_ms().unwrap_or_default(),
    }
}

fn to_u64(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}
