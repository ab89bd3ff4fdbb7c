//! The audit log: one JSON object per line for each log entry that this node applied, and for each call that it
//! refused or that operates the cluster.
//!
//! It tells operators who acquired what, when, and how each grant ended. The lines of a batch are
//! written before its responses are sent, with a single `write` and no fsync. A killed process
//! loses no lines; a power cut may lose the last ones. The Raft log remains authoritative, so
//! errors of the audit log are counted and logged but do not stop the node.
//!
//! A separate thread writes. While a write hangs, the state machine waits for it, so no entry is answered without its
//! line. Calls wait only briefly and leave their lines in the queue, so that an operator can still move the leadership.
//!
//! At each start the node rebuilds its state from snapshot and log. The lines after a `start` line
//! therefore repeat entries from before the restart. `docs/audit-log.md` describes the format.

mod file;
mod lines;

use std::{
    io,
    net::IpAddr,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use fencepost_core::{grant::ClusterId, resource::IssuerName};
use fencepost_issuer::{LogId, Machine, Replica};
use lines::LineHeader;

use crate::{
    clock,
    limit::Limit,
    raft::{AppliedRecord, AppliedSink},
    store::SharedStore,
    telemetry::{Metrics, RateBucket, RateLimit},
    write_queue::WriteQueue,
};

/// Appends applied entries to a file.
pub struct AuditLog {
    issuer: IssuerName,
    store: SharedStore,
    queue: WriteQueue,
    waiting_calls: Limit,
    out: Mutex<AuditLines>,
}

#[derive(Debug)]
struct AuditLines {
    started: bool,
    buffer: Vec<u8>,
    refusals: RateBucket,
    refusals_left_out: u64,
}

/// Limits the lines about refused calls, so that a client in a loop cannot fill the disk: 10 a second after a
/// burst. The next line has the number of those that were left out.
const REFUSALS: RateLimit = RateLimit {
    burst: 1_000,
    refill_interval: Duration::from_millis(100),
};

/// Calls do not wait for their lines while a write is older than this.
const CALL_WAIT_MAX: Duration = Duration::from_millis(500);

/// How many refused calls may wait for their lines. Each occupies a thread.
const WAITING_CALLS_MAX: usize = 32;

/// Behind a write that hangs, refused calls are only counted if the queue is larger than this: about 1,000 lines.
const REFUSALS_BYTES_MAX: usize = 256 << 10;

/// Behind a write that hangs, calls of operators are refused if the queue is larger than this. Refused calls cannot
/// use up this room.
pub(crate) const QUEUED_BYTES_MAX: usize = 4 * REFUSALS_BYTES_MAX;

/// A call that was refused, or that operates the cluster.
#[derive(Clone, Copy, Debug)]
pub struct CallRecord<'a> {
    /// The name of the method.
    pub method: &'static str,
    /// The address of the client, if known.
    pub client: Option<IpAddr>,
    /// The name of the caller. Empty if it is not known.
    pub caller: &'a str,
    /// The resource that the call concerns, if it is one.
    pub resource: Option<&'a str>,
    /// Why it was refused. `None` if it was accepted.
    pub refusal: Option<&'a str>,
}

impl AuditLog {
    /// Opens or creates the file.
    ///
    /// # Errors
    ///
    /// The file cannot be opened for appending.
    pub fn open(
        path: &Path,
        issuer: IssuerName,
        store: SharedStore,
        metrics: Arc<Metrics>,
    ) -> io::Result<Self> {
        let queue = file::open(path, metrics.audit_failures.clone())?;
        let out = AuditLines {
            started: false,
            buffer: Vec::new(),
            refusals: RateBucket::new(REFUSALS, clock::now()),
            refusals_left_out: 0,
        };
        Ok(AuditLog {
            issuer,
            store,
            queue,
            waiting_calls: Limit::new(WAITING_CALLS_MAX),
            out: Mutex::new(out),
        })
    }

    /// Writes a line about a call that this node has received. If the disk hangs, the line is written later.
    pub fn record_call(&self, call: &CallRecord<'_>) {
        let mut out = self.out.lock().unwrap_or_else(PoisonError::into_inner);
        if call.refusal.is_some()
            && (self.hangs_with(REFUSALS_BYTES_MAX) || !out.refusals.take(REFUSALS, clock::now()))
        {
            out.refusals_left_out += 1;
            return;
        }
        let left_out = std::mem::take(&mut out.refusals_left_out);
        lines::call(&mut out.buffer, call, left_out, clock::wall_ms());
        let permit = self.waiting_calls.try_acquire();
        let timeout = match permit.is_some() || call.refusal.is_none() {
            true => CALL_WAIT_MAX.saturating_sub(self.write_age()),
            false => Duration::ZERO,
        };
        self.flush(out, timeout);
    }

    /// Whether calls of operators must be refused, because there is no room for their lines.
    pub(crate) fn is_full(&self) -> bool {
        self.hangs_with(QUEUED_BYTES_MAX)
    }

    /// Whether a write hangs while more than `bytes` are queued. One large batch on a healthy disk does not count.
    fn hangs_with(&self, bytes: usize) -> bool {
        self.queue.queued_bytes() > bytes && self.write_age() >= CALL_WAIT_MAX
    }

    fn cluster(&self) -> Option<ClusterId> {
        let identity = self.store.identity();
        Some(identity.binding()?.cluster)
    }

    /// Writes the `start` line, with the state that the following entries build on.
    fn start(&self, out: &mut AuditLines, at: LogId, hash: [u8; 32]) {
        out.started = true;
        let life = lines::ProcessStart {
            cluster: self.cluster(),
            node_id: self.store.identity().node_id,
            boot: self.store.boots(),
        };
        let head = LineHeader::new(at, hash, clock::wall_ms());
        lines::start(&mut out.buffer, &head, &life);
    }

    /// Queues the buffered lines, unlocks `out`, and waits for the write for at most `timeout`.
    fn flush(&self, mut out: MutexGuard<'_, AuditLines>, timeout: Duration) {
        let write = self.queue.push(std::mem::take(&mut out.buffer));
        drop(out);
        file::wait_for(&self.queue, write, timeout);
    }
}

impl Drop for AuditLog {
    fn drop(&mut self) {
        // The process may exit next, and not all calls have waited for their lines.
        if !self.queue.flush(CALL_WAIT_MAX) {
            let bytes = self.queue.queued_bytes();
            tracing::warn!(
                bytes,
                "a write to the audit log hangs; its last lines may be lost"
            );
        }
    }
}

impl AppliedSink for AuditLog {
    fn write_age(&self) -> Duration {
        self.queue.oldest_write_age()
    }

    fn on_applied(&self, records: &[Arc<AppliedRecord>]) {
        let mut out = self.out.lock().unwrap_or_else(PoisonError::into_inner);
        if !out.started
            && let Some(cluster) = self.cluster()
        {
            let empty = Machine::new(self.issuer.clone(), cluster);
            self.start(&mut out, LogId::default(), empty.chain());
        }
        let now_ms = clock::wall_ms();
        // Entry 0 is the initial membership. It is not part of the state machine.
        for record in records.iter().filter(|record| record.at.index > 0) {
            let head = LineHeader::new(record.at, record.hash, now_ms);
            lines::entry(&mut out.buffer, &head, &record.kind);
        }
        self.flush(out, Duration::MAX);
    }

    fn on_snapshot(&self, at: LogId, replica: &Replica) {
        let mut out = self.out.lock().unwrap_or_else(PoisonError::into_inner);
        let hash = replica.machine().chain();
        if out.started {
            let head = LineHeader::new(at, hash, clock::wall_ms());
            lines::snapshot(&mut out.buffer, &head, replica.machine());
        } else {
            self.start(&mut out, at, hash);
        }
        self.flush(out, Duration::MAX);
    }
}
