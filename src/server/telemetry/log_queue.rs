//! Queues log lines for standard error, so that a reader that stalls cannot block the node.
//!
//! A full queue drops its oldest lines, because the newest ones say why a node has stopped.

use std::{
    backtrace::{Backtrace, BacktraceStatus},
    io::{self, Write},
    panic::{self, PanicHookInfo},
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

use fencepost_core::secrets::hide_tokens;

use crate::write_queue::WriteQueue;

/// About 1,500 lines. At the default level, a node logs fewer in an hour of trouble.
const QUEUED_BYTES_MAX: usize = 256 << 10;

/// What remains of the queue if its reader is too slow at the exit: about 20 lines.
const LAST_LINES_BYTES: usize = 4 << 10;

/// How long a panic waits for its message, because the process may abort next.
const PANIC_TIMEOUT: Duration = Duration::from_millis(200);

static QUEUE: OnceLock<WriteQueue> = OnceLock::new();
static DROPPED: AtomicU64 = AtomicU64::new(0);

/// Returns how many lines this process has dropped, because standard error was too slow or failed.
pub(crate) fn dropped_log_lines() -> u64 {
    DROPPED.load(Ordering::Relaxed)
}

/// Blocks until the lines of [`start_queued_logging`](super::start_queued_logging) are written, for at most
/// `timeout`. After half of this time, it skips to the last lines. Call it before the process exits.
pub fn flush_log(timeout: Duration) {
    if let Some(queue) = QUEUE.get()
        && !queue.flush(timeout / 2)
    {
        DROPPED.fetch_add(queue.drop_oldest(LAST_LINES_BYTES), Ordering::Relaxed);
        queue.flush(timeout / 2);
    }
}

/// Queues each `write` as one line.
#[derive(Clone, Copy)]
pub(super) struct LogQueue(&'static WriteQueue);

impl LogQueue {
    /// Starts the queue of this process, and sends the messages of panics there too.
    pub(super) fn start() -> io::Result<Self> {
        let mut reported = 0;
        let queue =
            WriteQueue::start("fencepost-log", move |line| write_line(line, &mut reported))?;
        let queue = Self(QUEUE.get_or_init(|| queue));
        panic::set_hook(Box::new(move |panic| queue.push_panic(panic)));
        Ok(queue)
    }

    fn push(self, line: Vec<u8>) {
        self.0.push(line);
        DROPPED.fetch_add(self.0.drop_oldest(QUEUED_BYTES_MAX), Ordering::Relaxed);
    }

    fn push_panic(self, panic: &PanicHookInfo<'_>) {
        let thread = thread::current();
        let mut text = format!(
            "thread '{}' {panic}\n",
            thread.name().unwrap_or("<unnamed>")
        );
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            text.push_str(&format!("stack backtrace:\n{backtrace}"));
        }
        self.push(text.into_bytes());
        self.0
            .flush(PANIC_TIMEOUT.saturating_sub(self.0.oldest_write_age()));
    }
}

impl Write for LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // A line that the rate limit has left out is empty.
        if !line.is_empty() {
            // A misplaced token can be a valid setting, such as the name of a host.
            self.push(hide_tokens(&String::from_utf8_lossy(line)).into_bytes());
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes a line, and logs a warning if more than `reported` lines were dropped.
fn write_line(line: &[u8], reported: &mut u64) {
    if io::stderr().write_all(line).is_err() {
        DROPPED.fetch_add(1, Ordering::Relaxed);
        return;
    }
    let total = dropped_log_lines();
    // In a full queue, the warning would drop another line.
    let has_room = |queue: &WriteQueue| queue.queued_bytes() < QUEUED_BYTES_MAX / 2;
    if total > *reported && QUEUE.get().is_some_and(has_room) {
        *reported = total;
        tracing::warn!(
            total,
            "dropped log lines, because standard error did not accept them"
        );
    }
}
