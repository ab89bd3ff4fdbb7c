//! What the API tells the port about the calls of a connection.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    task::{Context, Poll},
};

use futures_util::task::AtomicWaker;

/// With this many calls that wait for their turn, more could only be refused, which takes CPU time too. The libraries
/// have fewer calls in progress at a congested node, so their renewals are still read.
pub(super) const BACKLOG_MAX: usize = 256;

/// The caller of the connections that have not made a call yet.
const UNKNOWN_CALLER: u64 = 0;

/// The caller of the connections on which a proxy mixes callers. The backlog of one must not stop the others.
const SEVERAL_CALLERS: u64 = 1;

/// The caller of a connection, and its calls that wait for their turn.
#[derive(Debug, Default)]
pub(crate) struct ConnectionLoad {
    caller: AtomicU64,
    /// The calls without a wait. Only these can stop the reads.
    backlog: AtomicUsize,
    /// The calls with a wait. A library may start thousands together, and its claims and probes must still be read.
    waiter_backlog: AtomicUsize,
    /// Whether the connection has data that the port does not read yet.
    awaits_read: AtomicBool,
    reader: AtomicWaker,
}

impl ConnectionLoad {
    /// `caller` is the same hash for all connections of a caller.
    pub(crate) fn record_caller(&self, caller: u64) {
        match self.caller() {
            UNKNOWN_CALLER => self.caller.store(caller, Ordering::Relaxed),
            known if known == caller => {}
            _ => self.caller.store(SEVERAL_CALLERS, Ordering::Relaxed),
        }
    }

    pub(super) fn caller(&self) -> u64 {
        self.caller.load(Ordering::Relaxed)
    }

    /// Adds a call to the backlog. It must leave in a bounded time, and without further input.
    pub(crate) fn queue_call(&self, may_wait: bool) -> QueuedCall<'_> {
        let count = match may_wait {
            true => &self.waiter_backlog,
            false => &self.backlog,
        };
        count.fetch_add(1, Ordering::SeqCst);
        QueuedCall { load: self, count }
    }

    /// The number of calls that wait for their turn.
    pub(crate) fn backlog(&self) -> usize {
        self.backlog.load(Ordering::Relaxed) + self.waiter_backlog.load(Ordering::Relaxed)
    }

    /// Whether calls of this connection wait for their turn, or to be read.
    pub(crate) fn is_held_back(&self) -> bool {
        self.backlog() > 0 || self.awaits_read.load(Ordering::Relaxed)
    }

    pub(super) fn set_awaits_read(&self, awaits: bool) {
        self.awaits_read.store(awaits, Ordering::Relaxed);
    }

    pub(super) fn poll_short_backlog(&self, context: &Context<'_>) -> Poll<()> {
        self.reader.register(context.waker());
        let is_short = self.backlog.load(Ordering::SeqCst) < BACKLOG_MAX;
        match is_short || self.caller() == SEVERAL_CALLERS {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    }
}

/// Counts in the backlog of its connection until it is dropped.
#[derive(Debug)]
pub(crate) struct QueuedCall<'a> {
    load: &'a ConnectionLoad,
    count: &'a AtomicUsize,
}

impl Drop for QueuedCall<'_> {
    fn drop(&mut self) {
        if self.count.fetch_sub(1, Ordering::SeqCst) == BACKLOG_MAX {
            self.load.reader.wake();
        }
    }
}
