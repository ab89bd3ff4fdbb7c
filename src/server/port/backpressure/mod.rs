//! Reads less from clients while the node is [delayed or overloaded](crate::overload).
//!
//! The runtime runs its tasks in the order in which they become ready. If a node read all that its clients send, heartbeats
//! and renewals would wait behind thousands of calls and handshakes. So the surplus stays in the sockets, where it costs nothing.
//!
//! - All connections read freely from one *allowance* of bytes. When it is used up, a connection with data waits for a *read*.
//! - One task hands out reads, after it has let the tasks run that are ready. So Raft and the calls in progress go first.
//!   It renews the allowance once no connection waits, unless the node is delayed.
//! - Callers get reads in rotation, however many connections they have. All new TLS handshakes count as one caller ([`queue`]).
//! - While the node is overloaded, a connection gets no read as long as many of its calls wait in the fair queue ([`load`]).
//!
//! The peer port has no backpressure. An overloaded leader asks its followers to forward fewer calls instead.

mod load;
mod queue;
#[cfg(test)]
mod tests;

use std::{
    pin::Pin,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicIsize, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::sync::oneshot;

use crate::{clock, overload::OverloadDetector};
use queue::{Group, ReadQueue};

pub(crate) use load::ConnectionLoad;

/// Some hundred calls. This much work can arrive before the node notices its delay.
const ALLOWANCE_BYTES: isize = 32 << 10;

/// The size of a read: about a dozen calls. With more, each of many connections would wait for seconds.
const READ_BYTES: usize = 1 << 10;

/// A step of a handshake counts as this many reads.
const HANDSHAKE_STEP_READS: usize = 4;

/// The reads that are handed out together if the node is on time, if it is delayed but has nothing else to do, and otherwise.
const READS_ON_TIME: usize = 64;
const READS_WHEN_IDLE: usize = 16;
const READS_WHEN_BUSY: usize = 4;

/// A yield that returns this soon has found little else to run.
const IDLE_YIELD_MAX: Duration = Duration::from_micros(200);

/// A node that never becomes idle still reads after this many yields. In each, tokio runs up to 61 tasks.
const YIELDS_MAX: usize = 8;

/// The backpressure of one port. Clones share it.
#[derive(Clone, Debug)]
pub struct Backpressure(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    overload: OverloadDetector,
    /// Negative if the last reads have exceeded it.
    allowance: AtomicIsize,
    /// `Some` while the task runs that hands out reads.
    queue: Mutex<Option<ReadQueue>>,
}

impl Backpressure {
    pub(crate) fn new(overload: OverloadDetector) -> Self {
        Backpressure(Arc::new(Shared {
            overload,
            allowance: AtomicIsize::new(ALLOWANCE_BYTES),
            queue: Mutex::default(),
        }))
    }

    fn has_allowance(&self) -> bool {
        self.0.allowance.load(Ordering::Relaxed) > 0
    }

    fn request_read(&self, group: Group) -> oneshot::Receiver<()> {
        let mut queue = self.lock();
        let is_first = queue.is_none();
        let read = queue.get_or_insert_default().push(group);
        drop(queue);
        if is_first {
            tokio::spawn(self.clone().hand_out_reads());
        }
        read
    }

    /// Runs until no connection waits.
    async fn hand_out_reads(self) {
        loop {
            let is_idle = let_others_run().await;
            let is_delayed = self.0.overload.is_delayed(clock::now());
            let reads = match (is_delayed, is_idle) {
                (false, _) => READS_ON_TIME,
                (true, true) => READS_WHEN_IDLE,
                (true, false) => READS_WHEN_BUSY,
            };
            let mut queue = self.lock();
            if !queue.as_mut().is_some_and(|queue| queue.start(reads)) {
                if !is_delayed {
                    self.0.allowance.store(ALLOWANCE_BYTES, Ordering::Relaxed);
                }
                *queue = None;
                return;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<ReadQueue>> {
        // No code here panics halfway through a change.
        self.0.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns whether the runtime has run out of work.
async fn let_others_run() -> bool {
    for _ in 0..YIELDS_MAX {
        let before = clock::now();
        tokio::task::yield_now().await;
        if clock::now().saturating_duration_since(before) <= IDLE_YIELD_MAX {
            return true;
        }
    }
    false
}

/// Decides when one connection is read.
#[derive(Debug)]
pub(super) struct ReadGate {
    port: Backpressure,
    load: Arc<ConnectionLoad>,
    handshake_group: Group,
    requested: Option<oneshot::Receiver<()>>,
    /// What remains of the current read.
    bytes_left: usize,
}

impl ReadGate {
    pub(super) fn new(port: Backpressure, load: Arc<ConnectionLoad>) -> Self {
        ReadGate {
            port,
            load,
            handshake_group: Group::NewHandshakes,
            requested: None,
            bytes_left: 0,
        }
    }

    /// Ready if the connection may be read, with the limit in bytes if there is one. Only a connection that has data
    /// asks for a read, because HTTP/2 also tries to read whenever it sends.
    pub(super) fn poll_read_limit(
        &mut self,
        context: &mut Context<'_>,
        poll_data: impl FnOnce(&mut Context<'_>) -> Poll<()>,
    ) -> Poll<Option<usize>> {
        if self.needs_request() {
            ready!(poll_data(context));
            self.load.set_awaits_read(true);
            if self.port.0.overload.is_overloaded(clock::now()) {
                ready!(self.load.poll_short_backlog(context));
            }
            self.requested = Some(self.port.request_read(Group::Caller(self.load.caller())));
        }
        ready!(self.poll_requested(context));
        self.load.set_awaits_read(false);
        Poll::Ready((self.bytes_left > 0).then_some(self.bytes_left))
    }

    /// Counts what was read. A read ends with its bytes, or when there is no more data.
    pub(super) fn record_read(&mut self, bytes: usize) {
        match (self.bytes_left, bytes) {
            (_, 0) => self.bytes_left = 0,
            (0, _) => {
                let allowance = &self.port.0.allowance;
                allowance.fetch_sub(bytes.cast_signed(), Ordering::Relaxed);
            }
            _ => self.bytes_left = self.bytes_left.saturating_sub(bytes),
        }
    }

    /// Ready if a handshake may take its next step.
    pub(super) fn poll_handshake_step(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.needs_request() {
            self.requested = Some(self.port.request_read(self.handshake_group));
        }
        ready!(self.poll_requested(context));
        self.handshake_group = Group::BegunHandshakes;
        self.record_read(HANDSHAKE_STEP_READS * READ_BYTES);
        Poll::Ready(())
    }

    fn needs_request(&self) -> bool {
        self.bytes_left == 0 && self.requested.is_none() && !self.port.has_allowance()
    }

    fn poll_requested(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(read) = &mut self.requested {
            // The queue drops no sender whose receiver is open.
            let _ = ready!(Pin::new(read).poll(context));
            (self.requested, self.bytes_left) = (None, READ_BYTES);
        }
        Poll::Ready(())
    }
}
