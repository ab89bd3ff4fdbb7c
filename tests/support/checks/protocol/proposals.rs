//! Which node proposed an entry, and when.
//!
//! A commit can take seconds, and so hides that a leader decided too early. But each command has the leader's wall clock,
//! and the harness knows the error and the rate of that clock.

use std::{
    collections::{BTreeSet, HashMap},
    time::{Duration, UNIX_EPOCH},
};

use super::CallHistory;
use crate::history::{Timestamp, audit::AuditLine, calls::Call};

/// The clocks of the nodes count whole milliseconds.
pub(super) const ROUNDING: Duration = Duration::from_millis(2);

/// The clock of a machine.
#[derive(Clone, Copy, Debug)]
pub struct MachineClock {
    /// The wall clock at the start of the run, since 1970.
    pub wall_at_start: Duration,
    /// In millionths.
    pub rate: u32,
}

impl MachineClock {
    /// How far it has advanced at this time. In whole milliseconds, like the timers of tokio.
    pub fn elapsed(&self, time: Timestamp) -> Duration {
        let millis = (time * self.rate / 1_000_000).as_millis();
        Duration::from_millis(millis.try_into().unwrap())
    }
}

/// The leader's machine, by term. It omits the terms that no response names, and nodes that have moved.
pub(super) fn leaders(calls: &[Call], loads: &[(u64, &AuditLine)]) -> HashMap<u64, u64> {
    let named = calls.iter().filter_map(|call| {
        let leader = call.response()?.header()?.leader.as_ref()?;
        Some((leader.term, leader.node_id))
    });
    let located = BTreeSet::from_iter(named)
        .into_iter()
        .filter_map(|(term, id)| {
            let mut starts = loads.iter().filter(|(_, line)| line.node_id == Some(id));
            let (node, _) = starts.next()?;
            starts
                .all(|(other, _)| other == node)
                .then_some((term, *node))
        });
    located.collect()
}

impl CallHistory<'_> {
    pub(super) fn proposer(&self, line: &AuditLine) -> Option<u64> {
        self.leaders.get(&line.term).copied()
    }

    /// Whether the leader has certainly run from `since` until this entry. A restart within a term resets its deadlines.
    pub(super) fn has_steady_proposer(&self, line: &AuditLine, since: Timestamp) -> bool {
        self.proposer(line)
            .is_some_and(|leader| !self.circumstances.is_impaired(leader, since..line.seen_at))
    }

    /// The leader's clock, and how far it had advanced at the proposal.
    pub(super) fn stamp(&self, line: &AuditLine) -> Option<(MachineClock, Duration)> {
        let clock = *self.circumstances.clocks.get(&self.proposer(line)?)?;
        let wall = humantime::parse_rfc3339(line.proposed_at.as_deref()?).unwrap();
        let elapsed = wall.duration_since(UNIX_EPOCH + clock.wall_at_start);
        Some((clock, elapsed.unwrap()))
    }

    /// Exact within [`ROUNDING`].
    pub(super) fn proposed_at(&self, line: &AuditLine) -> Option<Timestamp> {
        let (clock, elapsed) = self.stamp(line)?;
        Some(elapsed * 1_000_000 / clock.rate)
    }

    /// The entry was not proposed after this time.
    pub(super) fn proposed_by(&self, line: &AuditLine) -> Timestamp {
        self.proposed_at(line)
            .map_or(line.seen_at, |at| at + ROUNDING)
    }
}
