//! Gives an election on slow disks the time that it needs.
//!
//! The candidate saves its vote, then the voters do, and then the winner saves that it has won. If this takes longer than
//! the election timeout, some node starts the next term before a leader is known, again and again.
//!
//! So a node whose disk is slow backs off after each vote: it neither requests nor grants pre-votes. It still votes. Each
//! node judges only by its own disk. A majority with fast disks therefore elects a leader as quickly as ever, and a
//! majority that needs a slow node waits for it. Only in a transfer do all nodes wait for the chosen one.
//!
//! A node without a leader writes nothing, so it would not notice that its disk has recovered. During a long backoff, it
//! therefore measures a sync now and then.

use std::time::{Duration, Instant};

use super::STUCK_AFTER;

/// The backoff, in times of one vote: for the voters, for the winner, and for writes that were queued before theirs.
const BACKOFF_VOTES: u32 = 3;

/// The syncs of one vote: the database and the watermark, and two periodic ones that may be in progress.
const SYNCS_PER_VOTE: u32 = 4;

/// A shorter backoff is skipped. The election timeout covers it, and it would only delay the quick failover.
const BACKOFF_MIN: Duration = Duration::from_millis(100);

/// Enough for a disk that is almost stuck.
const BACKOFF_MAX: Duration = Duration::from_secs(15);

/// The time between two measurements. A vote may have to wait for one, so most backoffs end before the first.
const MEASURE_INTERVAL: Duration = STUCK_AFTER;

#[derive(Default)]
pub(super) struct ElectionBackoff {
    until: Option<Instant>,
    next_measurement: Option<Instant>,
    transfer_until: Option<Instant>,
    previous_vote: Duration,
}

impl ElectionBackoff {
    /// Records that a vote `took` this long to save.
    pub(super) fn on_vote_saved(&mut self, took: Duration, sync: Duration, now: Instant) {
        // A disk that hung once and works again needs no backoff.
        let usual = self.previous_vote.max(sync * SYNCS_PER_VOTE);
        // It can also hang twice in a row, and the length of a hang says nothing about its speed.
        self.previous_vote = took.min(STUCK_AFTER);
        self.until = end_of_backoff(took.min(usual), now);
        self.next_measurement = Some(now + MEASURE_INTERVAL);
    }

    /// Returns whether the node should measure a sync now, and if so schedules the next measurement.
    pub(super) fn begin_measurement(&mut self, now: Instant) -> bool {
        let is_due = Some(now) < self.until && Some(now) >= self.next_measurement;
        if is_due {
            self.next_measurement = Some(now + MEASURE_INTERVAL);
        }
        is_due
    }

    /// Shortens the backoff to what a disk with this `sync` time needs.
    pub(super) fn on_sync_measured(&mut self, sync: Duration, now: Instant) {
        self.until = self.until.min(end_of_backoff(sync * SYNCS_PER_VOTE, now));
    }

    /// Records that the leader has asked a node to campaign. That node first saves its vote.
    pub(super) fn on_transfer(&mut self, sync: Duration, now: Instant) {
        self.transfer_until = end_of_backoff(sync * SYNCS_PER_VOTE, now);
    }

    pub(super) fn on_leader_elected(&mut self) {
        self.transfer_until = None;
    }

    pub(super) fn is_active(&self, now: Instant) -> bool {
        Some(now) < self.until.max(self.transfer_until)
    }
}

fn end_of_backoff(vote: Duration, now: Instant) -> Option<Instant> {
    let backoff = (vote * BACKOFF_VOTES).min(BACKOFF_MAX);
    (backoff >= BACKOFF_MIN).then(|| now + backoff)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The backoff after votes with these times of the vote and of a usual sync, all in milliseconds.
    fn backoff_after(votes: &[(u64, u64)]) -> u128 {
        let (mut backoff, now) = (ElectionBackoff::default(), crate::clock::now());
        let ms = Duration::from_millis;
        for (took, sync) in votes {
            backoff.on_vote_saved(ms(*took), ms(*sync), now);
        }
        backoff.until.map_or(0, |until| (until - now).as_millis())
    }

    #[test]
    fn only_a_disk_that_is_still_slow_backs_off() {
        assert_eq!(backoff_after(&[(4, 2)]), 0);
        assert_eq!(backoff_after(&[(1_000, 500)]), 3_000);
        assert_eq!(backoff_after(&[(1_000, 500), (4, 2)]), 0);
        assert_eq!(backoff_after(&[(4, 2), (60_000, 2)]), 0);
        assert_eq!(backoff_after(&[(9_000, 2), (19_000, 2)]), 9_000);
        // Only the database is slow.
        assert_eq!(backoff_after(&[(400, 2), (400, 2)]), 1_200);
        assert_eq!(backoff_after(&[(60_000, 30_000)]), 15_000);
    }

    #[test]
    fn a_long_backoff_ends_when_a_measured_sync_is_fast() {
        let (mut backoff, start) = (ElectionBackoff::default(), crate::clock::now());
        let ms = Duration::from_millis;
        backoff.on_vote_saved(ms(5_400), ms(2_700), start);
        assert!(!backoff.begin_measurement(start + ms(2_999)));
        assert!(backoff.begin_measurement(start + ms(3_000)));
        assert!(!backoff.begin_measurement(start + ms(3_001)));

        backoff.on_sync_measured(ms(2_700), start + ms(5_700));
        assert_eq!(backoff.until, Some(start + BACKOFF_MAX));

        assert!(backoff.begin_measurement(start + ms(6_000)));
        backoff.on_sync_measured(ms(2), start + ms(6_002));
        assert!(!backoff.is_active(start + ms(6_002)));
        assert!(!backoff.begin_measurement(start + ms(9_000)));
    }
}
