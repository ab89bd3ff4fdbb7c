//! Lets all tabs share their calls to the cluster.
//!
//! Each query has at most one task that reads from the cluster. A request waits for it only briefly, and otherwise
//! gets the previous reading. The task continues, so the page also works with a slow cluster.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::reading::{Reading, now};

/// A tab has up to seven queries. Beyond the limit, the query that was not asked for the longest time is forgotten.
const QUERIES_MAX: usize = 64;

/// How long a request waits for a new reading. Browsers have few connections, which all tabs share.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// What the task of a query shares with the requests.
#[derive(Default)]
pub(super) struct Slot {
    pub(super) reading: watch::Sender<Reading>,
    asked_at: Mutex<Option<Instant>>,
}

impl Slot {
    /// Whether a page has asked for this query within `period`.
    pub(super) fn is_asked_within(&self, period: Duration) -> bool {
        let asked_at = self.asked_at.lock().unwrap_or_else(PoisonError::into_inner);
        asked_at.is_some_and(|at| now() < at + period)
    }
}

struct Entry<Q> {
    query: Q,
    slot: Arc<Slot>,
    task: Option<JoinHandle<()>>,
}

impl<Q> Drop for Entry<Q> {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

pub(super) struct SharedReads<Q> {
    /// The most recently asked query is last.
    entries: Mutex<VecDeque<Entry<Q>>>,
}

impl<Q: Clone + PartialEq> SharedReads<Q> {
    pub(super) fn new() -> Self {
        Self {
            entries: Mutex::default(),
        }
    }

    /// Returns the slot of `query`. If no task runs for it, this starts `read`. Until that task ends, it is the only
    /// one for the query, so a task limits the rate of calls by sleeping before its end.
    pub(super) async fn get<F>(&self, query: &Q, read: impl FnOnce(Arc<Slot>) -> F) -> Arc<Slot>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (slot, mut changes) = self.start(query, read);
        if let Some(changes) = &mut changes {
            let _ = timeout(WAIT_MAX, changes.changed()).await;
        }
        slot
    }

    /// Also returns a receiver if a new reading is about to come.
    fn start<F>(
        &self,
        query: &Q,
        read: impl FnOnce(Arc<Slot>) -> F,
    ) -> (Arc<Slot>, Option<watch::Receiver<Reading>>)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        let position = entries.iter().position(|entry| entry.query == *query);
        let known = position.and_then(|position| entries.remove(position));
        let mut entry = known.unwrap_or_else(|| Entry {
            query: query.clone(),
            slot: Arc::default(),
            task: None,
        });
        let slot = Arc::clone(&entry.slot);
        *slot.asked_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(now());
        let is_idle = entry.task.as_ref().is_none_or(JoinHandle::is_finished);
        let is_coming = is_idle || slot.reading.borrow().is_empty();
        let changes = is_coming.then(|| slot.reading.subscribe());
        if is_idle {
            entry.task = Some(tokio::spawn(read(Arc::clone(&slot))));
        }
        if entries.len() == QUERIES_MAX {
            entries.pop_front();
        }
        entries.push_back(entry);
        (slot, changes)
    }
}
