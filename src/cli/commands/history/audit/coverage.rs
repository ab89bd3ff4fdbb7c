//! Which log entries the files contain. A lost file or a snapshot leaves a gap, which another node's file may fill.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use fencepost_core::grant::ClusterId;

use crate::commands::history::report::Gap;
use crate::commands::history::time::Time;

/// Files and restarts make few runs. A filtered file may make one for each line.
const RUNS_MAX: usize = 10_000;

/// By how much the time of an entry may exceed that of a later one, because the clocks of nodes differ.
const CLOCK_DIFFERENCE_MS: u64 = 60_000;

/// Lines of one file with consecutive indexes.
#[derive(Debug, Clone, Copy)]
pub(super) struct IndexRun {
    /// The index before the first entry.
    after: u64,
    last_index: u64,
    /// The time of the earliest line.
    first: Time,
    /// The time of the last line that was parsed.
    last: Time,
}

impl IndexRun {
    pub(super) fn new(after: u64, last_index: u64, time: Time) -> Self {
        Self {
            after,
            last_index,
            first: time,
            last: time,
        }
    }

    pub(super) fn continues_with(&self, index: u64) -> bool {
        self.last_index.checked_add(1) == Some(index)
    }

    pub(super) fn extend(&mut self, index: u64, time: Option<Time>) {
        self.last_index = index;
        if let Some(time) = time {
            self.last = time;
            // Replayed entries are older than the `start` line before them.
            self.first = std::cmp::min_by_key(self.first, time, |time| time.latest());
        }
    }

    /// Whether the node may still have been catching up, so that the next line can have an earlier time.
    pub(super) fn is_catching_up(&self) -> bool {
        matches!(self.last, Time::Before(_))
    }

    /// Returns a time that no entry before the run is later than.
    pub(super) fn first_ms(&self) -> u64 {
        self.first.latest()
    }
}

#[derive(Debug, Default)]
pub(super) struct Coverage {
    runs: Vec<IndexRun>,
    /// The earliest and the latest time of all runs.
    extent: Option<(u64, Time)>,
    cluster: Option<ClusterId>,
    /// Runs were dropped, or their indexes are those of different logs.
    has_unknown_gaps: bool,
}

impl Coverage {
    pub(super) fn add(&mut self, run: Option<IndexRun>) {
        let Some(run) = run else { return };
        let (first_ms, last) = self.extent.unwrap_or((run.first_ms(), run.last));
        let last = std::cmp::max_by_key(last, run.last, |time| time.latest());
        self.extent = Some((first_ms.min(run.first_ms()), last));
        if self.runs.len() < RUNS_MAX {
            self.runs.push(run);
        } else {
            self.has_unknown_gaps = true;
        }
    }

    pub(super) fn add_cluster(&mut self, cluster: ClusterId) {
        self.has_unknown_gaps |= *self.cluster.get_or_insert(cluster) != cluster;
    }

    /// Ends the adding of runs. Rotated files do not name their cluster, but one that was formed anew shows in its low
    /// indexes at late times.
    pub(super) fn finish(&mut self) {
        let is_later =
            |time: Time, than_ms: u64| time.is_after(than_ms.saturating_add(CLOCK_DIFFERENCE_MS));
        self.runs.sort_by_key(|run| Reverse(run.last_index));
        let mut earliest_above_ms = u64::MAX;
        for run in &self.runs {
            // The time of writing proves nothing here: the node may have been behind.
            self.has_unknown_gaps |=
                matches!(run.last, Time::At(_)) && is_later(run.last, earliest_above_ms);
            earliest_above_ms = earliest_above_ms.min(run.last.latest());
        }
        self.runs.sort_by_key(|run| (run.after, run.first_ms()));
        self.has_unknown_gaps |= self
            .all_gaps()
            .iter()
            .any(|gap| is_later(gap.from, gap.to.latest()));
    }

    /// Returns the time of the first and of the last entry; `None` without any.
    pub(super) fn extent(&self) -> Option<(u64, Time)> {
        let (first_ms, latest) = self.extent?;
        // A node that is behind writes late lines about early entries.
        let last_index = self.runs.iter().map(|run| run.last_index).max()?;
        let ends = self.runs.iter().filter(|run| run.last_index == last_index);
        let last = ends.map(|run| run.last).reduce(Time::best)?;
        Some((first_ms, if self.has_unknown_gaps { latest } else { last }))
    }

    /// Returns the gaps that may overlap `period`; `None` if they are unknown.
    pub(super) fn gaps(&self, period: &RangeInclusive<u64>) -> Option<Vec<Gap>> {
        let mut gaps = self.all_gaps();
        gaps.retain(|gap| gap.to.latest() >= *period.start() && !gap.from.is_after(*period.end()));
        (!self.has_unknown_gaps).then_some(gaps)
    }

    /// The runs must be in the order of their first indexes.
    fn all_gaps(&self) -> Vec<Gap> {
        let mut gaps = Vec::new();
        let Some(mut furthest) = self.runs.first() else {
            return gaps;
        };
        for run in &self.runs {
            if run.after > furthest.last_index {
                gaps.push(Gap {
                    entries: run.after - furthest.last_index,
                    from: furthest.last,
                    to: run.first,
                });
            }
            if run.last_index > furthest.last_index {
                furthest = run;
            }
        }
        gaps
    }
}
