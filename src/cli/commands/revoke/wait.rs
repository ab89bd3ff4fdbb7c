//! Waits until revoked grants have ended, by reading them at intervals.
//!
//! A read needs no watch, of which a node has a limited number, and cannot miss anything during an outage. One pass
//! over the list serves any number of grants.

use std::time::Duration;

use fencepost::{Client, Error};

use crate::os::stop_signals::StopSignals;
use crate::output::console::ProgressLine;
use crate::output::exit::{Failure, UNKNOWN_OUTCOME};
use crate::session::caller::NextStep;
use crate::text::duration;

/// The command suggests `--now` if the wait can take longer than this, which is the default TTL.
const LONG_LEASE: Duration = Duration::from_secs(30);

/// The pause after a quick read grows with the wait, between these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// In a long wait, a pause takes this many times as long as the read before it, which may have listed a million grants.
const PAUSE_PER_READ: u32 = 20;

/// How long a cluster that answers may take to end a grant whose lease is over.
const OVERDUE_MAX: Duration = Duration::from_secs(30);

/// The revoked grants that have not ended.
#[derive(Clone, Copy, Default)]
pub(super) struct Pending {
    pub(super) count: u64,
    /// The time until the last of their leases ends.
    pub(super) remaining: Duration,
}

impl Pending {
    /// Adds a grant whose lease ends after `remaining`.
    pub(super) fn and(self, remaining: Duration) -> Self {
        Self {
            count: self.count + 1,
            remaining: self.remaining.max(remaining),
        }
    }

    /// Returns the lines that announce the wait for `holders`. The `options` make a repetition end these grants at once.
    pub(super) fn announcement(self, holders: &str, options: &str) -> String {
        let mut text = format!(
            "Waiting for {holders} to stop, for up to {}. Ctrl-C ends only the wait.\n\
             A dead holder may keep its lock until then.",
            duration::human(self.remaining)
        );
        if self.remaining > LONG_LEASE {
            text += &format!(
                "\nIf you know that the work has stopped, repeat the command with {options}."
            );
        }
        text
    }
}

/// Why the wait has ended before the grants have.
pub(super) enum WaitEnd {
    /// With the exit code of the signal.
    Signal(u8),
    /// The cluster has refused a read, or still does not answer after the end of the leases.
    Failed(Error),
    Overdue,
}

impl WaitEnd {
    /// Returns `outcome` for the JSON, and the failure. `next` says how to wait again.
    pub(super) fn into_failure(self, next: &NextStep) -> (&'static str, Failure) {
        let (outcome, code, why) = match self {
            Self::Signal(code) => ("interrupted", code, "interrupted".to_owned()),
            Self::Failed(error) => ("pending", UNKNOWN_OUTCOME, error.to_string()),
            Self::Overdue => {
                let why = "the cluster is late in ending leases: see `fencepost cluster status`";
                ("pending", UNKNOWN_OUTCOME, why.to_owned())
            }
        };
        let failure = Failure::new(code, format_args!("stopped waiting: {why}")).hint(
            "The revocation stays: a revoked lock passes on when its holder releases it, or when its lease ends.",
        );
        (outcome, next.add_to(failure))
    }
}

/// Calls `read` until nothing of `pending` is left. An outage ends the wait only once the leases are over.
pub(super) async fn until_ended(
    client: &Client,
    pending: Pending,
    signals: &mut StopSignals,
    read: impl AsyncFnMut() -> Result<Pending, Error>,
) -> Result<(), WaitEnd> {
    tokio::select! {
        biased;
        code = signals.recv() => Err(WaitEnd::Signal(code)),
        result = poll(client, pending, read) => result,
    }
}

async fn poll(
    client: &Client,
    mut pending: Pending,
    mut read: impl AsyncFnMut() -> Result<Pending, Error>,
) -> Result<(), WaitEnd> {
    let start = client.now();
    let mut end = start.plus(pending.remaining);
    let mut outage = ProgressLine::default();
    loop {
        let began = client.now();
        let result = read().await;
        let now = client.now();
        let read_time = match result {
            Ok(left) if left.count == 0 => return Ok(()),
            Ok(left) => {
                // A restart of the leader may extend leases, and many of them take a while to end.
                if !left.remaining.is_zero() || left.count < pending.count {
                    end = now.plus(left.remaining);
                } else if began.since(end) > OVERDUE_MAX {
                    return Err(WaitEnd::Overdue);
                }
                (pending, outage) = (left, ProgressLine::default());
                now.since(began)
            }
            Err(error) if error.may_retry() && began < end => {
                let line =
                    "The cluster does not answer. The revocation stays, and the wait continues.";
                outage.show(line.to_owned());
                Duration::ZERO
            }
            Err(error) => return Err(WaitEnd::Failed(error)),
        };
        tokio::time::sleep(pause(now.since(start), read_time, end.since(now))).await;
    }
}

/// Returns the time until the next read. Most holders stop soon, and the others keep their locks for all of `remaining`.
fn pause(waited: Duration, read_time: Duration, remaining: Duration) -> Duration {
    let usual = (waited / 10).min(PAUSE_MAX);
    let sparing = (read_time * PAUSE_PER_READ).min(waited / 2);
    let pause = usual.max(sparing).min(remaining);
    pause.max(read_time.min(PAUSE_MAX)).max(PAUSE_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_wait_reads_seldom_but_notices_the_end_of_the_leases() {
        for (case, expected) in [
            ([0, 1, 300_000], 50),
            ([5_000, 1, 300_000], 500),
            ([200_000, 1, 100_000], 2_000),
            ([4_000, 1_000, 300_000], 2_000),
            ([200_000, 1_000, 100_000], 20_000),
            ([200_000, 1_000, 3_000], 3_000),
            ([200_000, 1_000, 0], 1_000),
        ] {
            let [waited, read_time, remaining] = case.map(Duration::from_millis);
            let pause = pause(waited, read_time, remaining);
            assert_eq!(pause.as_millis(), expected, "{case:?}");
        }
    }
}
