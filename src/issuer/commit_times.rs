//! Commit times, from which a restarted node computes how much of each lease is left.
//!
//! A restarted node applies its log again. If each lease then started again with its full duration, every
//! crash would extend the leases of dead holders. Therefore a node records the commit index
//! about once a second, with the time on its monotonic clock. All entries up to that index were requested
//! before that time, so their leases can be counted from it. Such a lease never ends before the holder's own
//! deadline. It ends late by at most the interval between two records.

use std::time::Instant;

/// The maximum number of records. It allows an interval of one second between records, or of 3 % of their
/// age.
const RECORDS_MAX: usize = 512;

/// Pairs of a commit index and the time at which it was reached. Both increase from record to record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CommitTimes(Vec<(u64, Instant)>);

impl CommitTimes {
    /// Records that the log is committed up to `index` at `now`. Returns whether the record was added.
    pub fn note(&mut self, index: u64, now: Instant) -> bool {
        let advances = |(last, at): &(u64, Instant)| *last < index && *at <= now;
        if !self.0.last().is_none_or(advances) {
            return false;
        }
        self.0.push((index, now));
        if self.0.len() > RECORDS_MAX {
            self.thin_out(now);
        }
        true
    }

    /// Returns the time from which to count a lease or wait that the entry at `index` started. This is the
    /// first recorded time at which the entry was committed, or `now` if there is none.
    #[must_use]
    pub fn started(&self, index: u64, now: Instant) -> Instant {
        let at = self.0.partition_point(|(committed, _)| *committed < index);
        self.0.get(at).map_or(now, |(_, at)| now.min(*at))
    }

    /// Returns all records, the oldest first.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (u64, Instant)> {
        self.0.iter().copied()
    }

    /// Removes one record: the one whose removal delays the end of leases the least, relative to their age.
    /// Keeps the last record, because it covers the newest entries.
    fn thin_out(&mut self, now: Instant) {
        let loss = |three: &[(u64, Instant)]| {
            let since = |at: Instant| now.saturating_duration_since(at).as_nanos();
            let [(_, before), _, (_, after)] = three else {
                return u128::MAX;
            };
            (since(*before) - since(*after)) * 1_000_000 / since(*before).max(1)
        };
        let losses = self.0.windows(3).map(loss);
        if let Some((at, _)) = losses.enumerate().min_by_key(|(_, loss)| *loss) {
            self.0.remove(at + 1);
        }
    }
}
