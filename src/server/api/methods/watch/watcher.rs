//! The stream of messages of one watch.

use std::{pin::Pin, sync::Arc, time::Duration};

use fencepost_proto::{
    failure::{Failure, Reason},
    v1,
};
use tokio::{
    sync::watch::Receiver,
    time::{Instant, Sleep, sleep_until},
};
use tonic::Status;

use crate::{
    api::{
        base::{failure_status, leader_message},
        methods::Backend,
    },
    clock,
    history::{EntryEvents, Filter, History, TooManyWatches, WatchEndReason, WatchPermit},
    raft::Leadership,
    telemetry::Metrics,
};

use super::{ValidatedWatch, event, history_lost, too_many_watches, watches_ended};

/// How long a node that is behind the cursor of a watch may take to reach it.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of entries in one read of the history. Reads only get this large while no entry
/// matches.
const READ_MAX: usize = 256;

/// One open watch: a cursor that moves through the history. It holds nothing that the node must release to stop,
/// because a client that does not read could keep it forever.
pub(in crate::api) struct Watcher {
    history: Arc<History>,
    metrics: Arc<Metrics>,
    leadership: Receiver<Leadership>,
    header: v1::ResponseHeader,
    filter: Filter,
    /// Everything up to this index was delivered or filtered out.
    cursor: u64,
    /// The first message says where the watch starts.
    has_started: bool,
    has_ended: bool,
    /// Doubles while nothing matches, so that a narrow watch skips quickly, and a wide one reads only what it can
    /// deliver.
    read_max: usize,
    progress_interval: Duration,
    progress_timer: Pin<Box<Sleep>>,
    /// By then this node must have applied the entry at the cursor.
    catch_up_deadline: Instant,
    end_reason: Receiver<Option<WatchEndReason>>,
    permit: WatchPermit,
}

impl Watcher {
    pub(super) fn new(
        backend: &Backend,
        validated: ValidatedWatch,
        after: u64,
        permit: WatchPermit,
    ) -> Self {
        let now = Instant::from_std(clock::now());
        Watcher {
            history: Arc::clone(&backend.history),
            metrics: Arc::clone(backend.node.metrics()),
            leadership: backend.node.leadership().clone(),
            header: backend.node.header(after),
            end_reason: backend.history.end_reason(),
            filter: validated.filter,
            cursor: after,
            has_started: false,
            has_ended: false,
            read_max: 1,
            progress_interval: validated.progress,
            progress_timer: Box::pin(sleep_until(now + validated.progress)),
            catch_up_deadline: now + CATCH_UP_TIMEOUT,
            permit,
        }
    }

    /// Returns the next message, or `None` once the watch has ended.
    pub(in crate::api) async fn next(&mut self) -> Option<Result<v1::WatchResponse, Status>> {
        if self.has_ended {
            return None;
        }
        let message = self.message().await;
        self.has_ended = message.is_err();
        if message.is_ok() {
            let now = Instant::from_std(clock::now());
            self.progress_timer
                .as_mut()
                .reset(now + self.progress_interval);
        }
        Some(message.map_err(|failure| failure_status(&self.metrics, failure)))
    }

    async fn message(&mut self) -> Result<v1::WatchResponse, Failure> {
        if !self.has_started {
            self.has_started = true;
            return Ok(self.response(Vec::new()));
        }
        let mut must_have_caught_up = false;
        loop {
            if let Some(end_reason) = *self.end_reason.borrow_and_update() {
                return Err(watches_ended(end_reason));
            }
            let behind = match self.read_history()? {
                HistoryScan::Events(events) => return Ok(self.response(events)),
                HistoryScan::More => {
                    tokio::task::yield_now().await;
                    continue;
                }
                HistoryScan::End { applied } => applied < self.cursor,
            };
            if behind && must_have_caught_up {
                return Err(node_behind());
            }
            let Some(idle) = self.history.idle_watch(&self.filter, self.cursor) else {
                continue;
            };
            let mut is_progress_due = false;
            tokio::select! {
                () = idle.woken() => {}
                changed = self.end_reason.changed() => if changed.is_err() {
                    return Err(watches_ended(WatchEndReason::Stopping));
                },
                () = self.progress_timer.as_mut() => is_progress_due = true,
                () = sleep_until(self.catch_up_deadline), if behind => must_have_caught_up = true,
                () = self.permit.evicted() => {
                    let max = usize::try_from(self.history.stats().watchers_max).unwrap_or(usize::MAX);
                    return Err(too_many_watches(TooManyWatches { max }));
                }
            }
            self.cursor = self.cursor.max(idle.skip_to());
            if is_progress_due {
                return Ok(self.response(Vec::new()));
            }
        }
    }

    /// Returns the next matching events and moves the cursor past the others.
    fn read_history(&mut self) -> Result<HistoryScan, Failure> {
        let read = self
            .history
            .read(self.cursor, self.filter.renewals, self.read_max);
        let read = read.map_err(|error| {
            self.metrics.watches_lost.inc();
            let what = "this watch is too slow and fell behind the history of this node";
            history_lost(self.header.cluster_id.clone(), error, what)
        })?;
        let more = read.entries.len() >= self.read_max;
        for entry in read.entries {
            let events = self.matching_events(&entry);
            if !events.is_empty() {
                self.cursor = entry.at.index;
                self.read_max = 1;
                return Ok(HistoryScan::Events(events));
            }
        }
        self.cursor = read.last_read;
        self.read_max = (self.read_max * 2).min(READ_MAX);
        Ok(if more {
            HistoryScan::More
        } else {
            HistoryScan::End {
                applied: read.applied,
            }
        })
    }

    fn matching_events(&self, entry: &EntryEvents) -> Vec<v1::WatchEvent> {
        let matching_events = entry
            .events
            .iter()
            .filter(|event| self.filter.matches(event));
        matching_events
            .filter_map(|event| event::to_message(event, entry.at_ms))
            .collect()
    }

    fn response(&self, events: Vec<v1::WatchEvent>) -> v1::WatchResponse {
        let count = u64::try_from(events.len()).unwrap_or(u64::MAX);
        self.metrics.watch_events.add(count);
        v1::WatchResponse {
            cursor: Some(v1::Cursor {
                cluster_id: self.header.cluster_id.clone(),
                index: self.cursor,
            }),
            header: Some(v1::ResponseHeader {
                // Not beyond the cursor: a client that continues from this index must not miss anything.
                applied_index: self.cursor,
                leader: leader_message(&self.leadership.borrow()),
                ..self.header.clone()
            }),
            events,
        }
    }
}

enum HistoryScan {
    Events(Vec<v1::WatchEvent>),
    /// No match so far.
    More,
    /// No match, and nothing more to read.
    End {
        /// The last index applied here.
        applied: u64,
    },
}

fn node_behind() -> Failure {
    Failure::new(
        Reason::NoLeader,
        "this node has not reached the cursor in time: resume from it at another node",
    )
}
