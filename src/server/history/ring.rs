//! A ring of recent events.

use std::{collections::VecDeque, mem::size_of, sync::Arc};

use fencepost_core::grant::Revocation;
use fencepost_issuer::{Event, LogId};

/// What an `Arc<str>` takes besides its text, and what the ring takes for one entry.
const NAME_HEADER_BYTES: usize = 16;
const SLOT_BYTES: usize = size_of::<Arc<EntryEvents>>() + NAME_HEADER_BYTES;

/// The events of one log entry.
#[derive(Debug, PartialEq, Eq)]
pub struct EntryEvents {
    /// The position of the entry.
    pub at: LogId,
    /// The leader's wall clock when it proposed the entry, in milliseconds since 1970. For display only.
    pub at_ms: u64,
    /// The events in order. There is at least one.
    pub events: Box<[Event]>,
}

impl EntryEvents {
    /// The memory in use. Names count in full, although a live grant shares them: once it has ended, only
    /// the history keeps them.
    fn bytes(&self) -> usize {
        let names: usize = self.events.iter().map(names_bytes).sum();
        SLOT_BYTES + size_of::<EntryEvents>() + self.events.len() * size_of::<Event>() + names
    }
}

fn names_bytes(event: &Event) -> usize {
    let text = |text: &str| NAME_HEADER_BYTES + text.len();
    let revocation = event.revocation().map_or(0, |revocation| {
        let Revocation { reason, operator } = revocation;
        NAME_HEADER_BYTES
            + size_of::<Revocation>()
            + reason.as_ref().map_or(0, |reason| text(reason.as_str()))
            + operator.as_ref().map_or(0, |name| text(name.as_str()))
    });
    event.resource().map_or(0, |name| text(name.as_str()))
        + event.holder().map_or(0, |name| text(name.as_str()))
        + revocation
}

/// The newest events, within a limit in bytes.
#[derive(Debug)]
pub(super) struct EventRing {
    entries: VecDeque<Arc<EntryEvents>>,
    bytes: usize,
    bytes_max: usize,
    /// The oldest cursor from which a watch can continue: nothing after this index was dropped.
    oldest: u64,
    /// No dropped entry is later than this, in milliseconds since 1970.
    oldest_ms: u64,
}

impl EventRing {
    pub(super) fn new(bytes_max: usize) -> Self {
        EventRing {
            entries: VecDeque::new(),
            bytes: 0,
            bytes_max,
            oldest: 0,
            oldest_ms: 0,
        }
    }

    /// The newest entry always stays, so that a reader that keeps up can continue.
    pub(super) fn push(&mut self, entry: Arc<EntryEvents>) {
        self.bytes += entry.bytes();
        self.entries.push_back(entry);
        while self.bytes > self.bytes_max && self.entries.len() > 1 {
            let Some(dropped) = self.entries.pop_front() else {
                return;
            };
            self.bytes -= dropped.bytes();
            self.oldest = dropped.at.index;
            self.oldest_ms = dropped.at_ms;
        }
    }

    /// What happened before `at` is unknown here.
    pub(super) fn restart(&mut self, at: u64) {
        self.entries.clear();
        self.bytes = 0;
        self.oldest = at;
    }

    pub(super) fn oldest(&self) -> u64 {
        self.oldest
    }

    /// Returns a time after which no entry was dropped; `None` if none was.
    pub(super) fn oldest_ms(&self) -> Option<u64> {
        (self.oldest > 0).then_some(self.oldest_ms)
    }

    pub(super) fn set_oldest_ms(&mut self, at_ms: u64) {
        self.oldest_ms = at_ms;
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn after(&self, index: u64) -> impl Iterator<Item = &Arc<EntryEvents>> {
        let first = self
            .entries
            .partition_point(|entry| entry.at.index <= index);
        self.entries.range(first..)
    }

    /// Returns the entries up to `index`, the newest first.
    pub(super) fn back_from(&self, index: u64) -> impl Iterator<Item = &Arc<EntryEvents>> {
        let end = self
            .entries
            .partition_point(|entry| entry.at.index <= index);
        self.entries.range(..end).rev()
    }
}
