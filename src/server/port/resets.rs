//! Counts the streams that HTTP/2 remembers after a reset against the memory budget.
//!
//! A node resets a stream if it answers before the request is complete, as when it refuses a call. h2 then remembers
//! the stream for a while, to ignore its late frames. The table of these streams can grow to megabytes, and does not
//! shrink while the connection is open. hyper neither limits it nor reports each reset, so this module counts the
//! RST_STREAM frames that the node sends.
//!
//! Only closing a connection frees its table. Calls are refused when the budget is used up, and that must not also end the
//! renewals on their connection. So the tables always get their memory from the budget, and have a second limit, for which
//! they compete only with each other.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{Budget, BudgetLimits, Connection, ConnectionBudget};
use crate::clock;

/// How long h2 remembers a stream.
const REMEMBERED_FOR: Duration = Duration::from_secs(5);

/// h2 remembers this many streams for each that may be open.
const REMEMBERED_PER_STREAM: usize = 2;

/// An entry of h2's table, with its index and the room to grow.
const ENTRY_BYTES: usize = 512;

/// Any connection may have this many resets, even if the memory for tables is used up.
const FREE_ENTRIES: usize = 50;

/// The type of the frame (RFC 9113, section 6.4).
const RST_STREAM: u8 = 3;

/// Returns the limit for all tables of a port. With a quarter of its shared bytes, they alone never make its memory low.
pub(super) fn table_budget(port: BudgetLimits) -> Budget {
    Budget::new(BudgetLimits {
        shared_bytes: port.shared_bytes / 4,
        connection_bytes: 0,
        ..port
    })
}

/// An HTTP/2 connection that fails if its table would take more memory than it leaves for the other tables.
pub(super) struct CountResets {
    connection: Connection,
    frames: FrameTracker,
    table: ResetTable,
}

impl CountResets {
    pub(super) fn new(connection: Connection, table: ResetTable) -> Self {
        CountResets {
            connection,
            frames: FrameTracker::default(),
            table,
        }
    }

    fn record_write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self.frames.count_resets(bytes) {
            0 => Ok(()),
            resets => self.table.add(resets, clock::now()),
        }
    }
}

impl AsyncRead for CountResets {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_read(context, buffer)
    }
}

impl AsyncWrite for CountResets {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.connection).poll_write(context, bytes))?;
        self.record_write(&bytes[..written])?;
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.connection).poll_write_vectored(context, slices))?;
        let mut left = written;
        for slice in slices {
            let count = left.min(slice.len());
            self.record_write(&slice[..count])?;
            left -= count;
        }
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(context)
    }
}

/// Finds the frames in the output of a connection. Each begins with three bytes of length, its type, and five more bytes.
#[derive(Debug, Default)]
struct FrameTracker {
    header: [u8; 9],
    header_bytes: usize,
    payload_left: usize,
}

impl FrameTracker {
    fn count_resets(&mut self, mut bytes: &[u8]) -> usize {
        let mut resets = 0;
        loop {
            let skipped = bytes.len().min(self.payload_left);
            self.payload_left -= skipped;
            let missing = &mut self.header[self.header_bytes..];
            let count = missing.len().min(bytes.len() - skipped);
            missing[..count].copy_from_slice(&bytes[skipped..][..count]);
            bytes = &bytes[skipped + count..];
            self.header_bytes += count;
            if self.header_bytes < self.header.len() {
                return resets;
            }
            let [high, middle, low, kind, ..] = self.header;
            self.header_bytes = 0;
            self.payload_left = u32::from_be_bytes([0, high, middle, low]) as usize;
            resets += usize::from(kind == RST_STREAM);
        }
    }
}

/// Reserves the memory for the largest size that h2's table can have had, until the connection ends.
#[derive(Debug)]
pub(super) struct ResetTable {
    budget: ConnectionBudget,
    /// The [`table_budget`], and the share of this connection in it.
    tables: Budget,
    share: ConnectionBudget,
    entries_max: usize,
    /// Resets are counted in periods of [`REMEMBERED_FOR`], so the last two include all that h2 remembers.
    period_began: Instant,
    in_period: usize,
    in_previous_period: usize,
    held: usize,
}

impl ResetTable {
    pub(super) fn new(budget: ConnectionBudget, tables: &Budget, streams_max: u32) -> Self {
        ResetTable {
            budget,
            tables: tables.clone(),
            share: tables.connection(),
            entries_max: (streams_max as usize).saturating_mul(REMEMBERED_PER_STREAM),
            period_began: clock::now(),
            in_period: 0,
            in_previous_period: 0,
            held: 0,
        }
    }

    fn add(&mut self, resets: usize, now: Instant) -> io::Result<()> {
        let age = now.saturating_duration_since(self.period_began);
        if age >= REMEMBERED_FOR {
            let is_adjacent = age < 2 * REMEMBERED_FOR;
            self.in_previous_period = if is_adjacent { self.in_period } else { 0 };
            (self.period_began, self.in_period) = (now, 0);
        }
        self.in_period += resets;
        let entries = (self.in_previous_period + self.in_period).min(self.entries_max);
        let bytes = entries.saturating_sub(FREE_ENTRIES) * ENTRY_BYTES;
        let more = bytes.saturating_sub(self.held);
        if more == 0 {
            return Ok(());
        }
        // A burst with a wrong access token gets its errors, but unknown callers must leave room for the known ones.
        let must_yield = self.budget.has_only_own() && self.tables.is_low();
        if must_yield || !self.share.has_room(more, true) {
            tracing::warn!(
                resets = entries,
                "closed a connection, because there is no memory to remember its refused calls"
            );
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        self.budget.reserve(more);
        self.share.reserve(more);
        self.held = bytes;
        Ok(())
    }
}

impl Drop for ResetTable {
    fn drop(&mut self) {
        self.budget.release(self.held);
        self.share.release(self.held);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tables may have 1,000 entries in all.
    const LIMITS: BudgetLimits = BudgetLimits {
        shared_bytes: 4_000 * ENTRY_BYTES,
        connection_bytes: 0,
        stall_timeout: Duration::MAX,
        stall_timeout_when_low: Duration::MAX,
    };

    #[test]
    fn resets_are_counted_however_the_frames_are_split() {
        let frame = |kind, length: u16| {
            let [high, low] = length.to_be_bytes();
            let mut frame = vec![0, high, low, kind, 0, 0, 0, 0, 1];
            frame.resize(9 + usize::from(length), RST_STREAM);
            frame
        };
        let reset = || frame(RST_STREAM, 4);
        let bytes = [frame(4, 0), reset(), frame(0, 300), reset(), reset()].concat();
        for size in 1..=bytes.len() {
            let mut frames = FrameTracker::default();
            let resets = bytes.chunks(size).map(|part| frames.count_resets(part));
            assert_eq!(resets.sum::<usize>(), 3, "in parts of {size}");
        }
    }

    #[test]
    fn a_table_holds_the_memory_of_its_largest_size_until_it_is_dropped() {
        let (budget, tables) = (Budget::new(LIMITS), table_budget(LIMITS));
        let mut table = ResetTable::new(budget.connection(), &tables, 200);
        let start = table.period_began;
        for (seconds, resets, entries) in [
            (4, FREE_ENTRIES, 0),
            (6, 100, 100),
            (60, 150, 100),
            (120, 10, 100),
            (180, 10_000, 400 - FREE_ENTRIES),
        ] {
            table
                .add(resets, start + Duration::from_secs(seconds))
                .unwrap();
            assert_eq!(table.held, entries * ENTRY_BYTES, "after {seconds} s");
        }
        let is_unused = |budget: &Budget, bytes| budget.connection().has_room(bytes, false);
        assert!(!is_unused(&budget, LIMITS.shared_bytes));
        drop(table);
        assert!(is_unused(&budget, LIMITS.shared_bytes));
        assert!(is_unused(&tables, LIMITS.shared_bytes / 4));
    }

    #[test]
    fn only_other_tables_limit_a_table_and_unknown_callers_yield() {
        let (budget, tables) = (Budget::new(LIMITS), table_budget(LIMITS));
        budget.connection().reserve(LIMITS.shared_bytes);
        let new_table = || ResetTable::new(budget.connection(), &tables, 4_096);
        let (mut first, mut second, mut unknown) = (new_table(), new_table(), new_table());
        let now = clock::now();
        first.add(FREE_ENTRIES + 500, now).unwrap();
        first.add(1, now).unwrap_err();
        unknown.budget.limit_to_own();
        unknown.add(FREE_ENTRIES + 100, now).unwrap();
        unknown.add(1, now).unwrap_err();
        second.add(FREE_ENTRIES + 200, now).unwrap();
        second.add(1, now).unwrap_err();
    }
}
