//! The time at which a log entry was applied, within bounds.
//!
//! An operation that was invoked at `s` and created entry `i` shows that `i` and all later entries were applied
//! after `s`. A response at `t` that depends on entry `i` shows that `i` and all earlier entries had been applied by
//! `t`. With a hundred operations per second, the bounds are a few milliseconds apart.

use std::{collections::HashMap, time::Duration};

use crate::history::{Invocation, Operation, Outcome, Timestamp, applied::AppliedLog};

#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// Index, and the latest invocation that created this entry or an earlier one. Both increase.
    invocations: Vec<(u64, Timestamp)>,
    /// Index, and the earliest completion that depends on this entry or a later one. Both increase.
    completions: Vec<(u64, Timestamp)>,
    /// The times of all responses, in order.
    responses: Vec<Timestamp>,
}

impl Timeline {
    pub fn new(operations: &[Operation], log: &AppliedLog) -> Self {
        let requests = log.grants.iter().map(|g| (g.request_id.as_str(), g.index));
        let queued = log
            .events
            .iter()
            .filter(|(_, event)| event.event == "queued");
        let queued = queued.map(|(index, event)| (event.request_id.as_str(), *index));
        let mut first: HashMap<&str, u64> = HashMap::new();
        for (request, index) in requests.chain(queued) {
            let earliest = first.entry(request).or_insert(index);
            *earliest = (*earliest).min(index);
        }
        let invocations = operations.iter().filter_map(|op| {
            let index = first.get(op.request_id()?)?;
            Some((*index, op.invoked_at))
        });
        let completions = operations.iter().filter_map(|op| {
            let granted = op.grant().map(|granted| granted.index);
            Some((granted.max(op.applied_index)?, op.completed_at?))
        });
        // A lease check involves no node, and a node without a leader can answer some guard calls. Reads need no
        // sync, so they succeed while slow disks commit nothing. So do resumes without a new grant.
        let has_response = |op: &&Operation| {
            let failed = matches!(op.outcome, Outcome::Unknown(_) | Outcome::Failed(_));
            let is_read = op.ticket().is_some() && op.grant().is_none_or(|it| it.start_unknown);
            !failed
                && !is_read
                && !matches!(
                    op.invocation,
                    Invocation::LeaseCheck { .. } | Invocation::Admit { .. } | Invocation::Inspect
                )
        };
        let mut responses: Vec<Timestamp> = operations
            .iter()
            .filter(has_response)
            .filter_map(|op| op.completed_at)
            .collect();
        responses.sort_unstable();
        Self {
            invocations: prefix_maxima(invocations.collect()),
            completions: suffix_minima(completions.collect()),
            responses,
        }
    }

    /// The earliest time at which the entry can have been applied.
    pub fn not_before(&self, index: u64) -> Timestamp {
        let known = self.invocations.partition_point(|(at, _)| *at <= index);
        known
            .checked_sub(1)
            .map_or(Timestamp::ZERO, |last| self.invocations[last].1)
    }

    /// The latest time at which the entry can have been applied. `None` if no response depends on it.
    pub fn not_after(&self, index: u64) -> Option<Timestamp> {
        let first = self.completions.partition_point(|(at, _)| *at < index);
        self.completions
            .get(first)
            .map(|(_, completed_at)| *completed_at)
    }

    /// The total length of outages of at least `min_outage`, in which no client got a response. Causes are a missing
    /// leader, a slow machine, or a paused test process.
    pub fn outage_time(&self, from: Timestamp, until: Timestamp, min_outage: Duration) -> Duration {
        let first = self.responses.partition_point(|at| *at <= from);
        let inside = self.responses[first..].iter().take_while(|at| **at < until);
        let mut before = from;
        let mut outage_time = Duration::ZERO;
        for at in inside.copied().chain([until]) {
            let gap = at.saturating_sub(before);
            if gap >= min_outage {
                outage_time += gap;
            }
            before = at;
        }
        outage_time
    }
}

fn prefix_maxima(mut bounds: Vec<(u64, Timestamp)>) -> Vec<(u64, Timestamp)> {
    bounds.sort_unstable();
    let mut latest = Timestamp::ZERO;
    for (_, at) in &mut bounds {
        latest = latest.max(*at);
        *at = latest;
    }
    bounds
}

fn suffix_minima(mut bounds: Vec<(u64, Timestamp)>) -> Vec<(u64, Timestamp)> {
    bounds.sort_unstable();
    let mut earliest = Timestamp::MAX;
    for (_, at) in bounds.iter_mut().rev() {
        earliest = earliest.min(*at);
        *at = earliest;
    }
    bounds
}

#[cfg(test)]
mod tests {
    use crate::checks::builder::{HistoryBuilder, ms};

    #[test]
    fn invocations_and_completions_bound_the_time_of_an_entry() {
        let timeline = HistoryBuilder::default()
            .grant("r", "a", 100, 140, 1)
            .grant("s", "b", 150, 190, 2)
            .grant("t", "c", 120, 300, 4)
            .logged_grant("r", "a", 100, 1)
            .logged_grant("s", "b", 150, 2)
            .logged("")
            .logged_grant("t", "c", 120, 4)
            .build()
            .timeline;
        assert_eq!(timeline.not_before(0), ms(0));
        assert_eq!(timeline.not_before(1), ms(100));
        // The third entry follows the second, whose invocation was later than that of the fourth.
        assert_eq!(timeline.not_before(3), ms(150));
        assert_eq!(timeline.not_before(4), ms(150));
        assert_eq!(timeline.not_after(1), Some(ms(140)));
        assert_eq!(timeline.not_after(3), Some(ms(300)));
        assert_eq!(timeline.not_after(5), None);
    }

    #[test]
    fn an_outage_counts_only_within_the_range() {
        let timeline = HistoryBuilder::default()
            .grant("r", "a", 0, 100, 1)
            .grant("s", "b", 0, 150, 2)
            .grant("t", "c", 0, 900, 3)
            .build()
            .timeline;
        assert_eq!(timeline.outage_time(ms(0), ms(150), ms(200)), ms(0));
        assert_eq!(timeline.outage_time(ms(100), ms(950), ms(200)), ms(750));
        assert_eq!(timeline.outage_time(ms(400), ms(2_000), ms(200)), ms(1_600));
    }
}
