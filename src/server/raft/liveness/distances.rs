//! How far away the other members are. `elections::round_trips` measures it.
//!
//! A member that stops answering keeps its last round trip. Without a restarting leader, its neighbour and a far node need
//! each other equally, but the neighbour is the better leader as soon as that node is back.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// The round trip is the shortest of this many calls. A new connection or a busy machine delays only some of them.
pub(in crate::raft) const ROUND_TRIP_CALLS: usize = 4;

#[derive(Default)]
pub(in crate::raft) struct Distances(Mutex<Measured>);

#[derive(Default)]
struct Measured {
    /// The times of the last calls to each member.
    calls: BTreeMap<u64, VecDeque<Duration>>,
    other_voters: BTreeSet<u64>,
    to_majority: Option<Duration>,
    longest: Duration,
}

impl Measured {
    fn round_trip(&self, member: u64) -> Option<Duration> {
        self.calls.get(&member)?.iter().min().copied()
    }

    /// Each reply to a heartbeat has the result, and the measurements change far less often.
    fn update_majority(&mut self) {
        let voters = self.other_voters.iter();
        let mut times: Vec<_> = voters.filter_map(|id| self.round_trip(*id)).collect();
        times.sort_unstable();
        let last_needed = self.other_voters.len().div_ceil(2).checked_sub(1);
        self.to_majority = last_needed.and_then(|last| times.get(last).copied());
    }
}

impl Distances {
    /// Forgets former members.
    pub(in crate::raft) fn set_members(
        &self,
        is_member: impl Fn(u64) -> bool,
        other_voters: BTreeSet<u64>,
    ) {
        let mut measured = self.lock();
        measured.calls.retain(|id, _| is_member(*id));
        measured.other_voters = other_voters;
        measured.update_majority();
    }

    pub(in crate::raft) fn record_call(&self, member: u64, took: Duration) {
        let mut measured = self.lock();
        let calls = measured.calls.entry(member).or_default();
        calls.push_front(took);
        calls.truncate(ROUND_TRIP_CALLS);
        measured.update_majority();
    }

    /// The round trip to a member, from its first call on.
    pub(in crate::raft) fn to(&self, member: u64) -> Option<Duration> {
        self.lock().round_trip(member)
    }

    /// Like [`Self::to`], but only after so many calls that one slow call cannot decide it.
    pub(in crate::raft) fn confirmed_to(&self, member: u64) -> Option<Duration> {
        let measured = self.lock();
        let is_confirmed = measured.calls.get(&member)?.len() == ROUND_TRIP_CALLS;
        measured.round_trip(member).filter(|_| is_confirmed)
    }

    /// The round trip within which this node reaches a majority. A commit under its leadership takes that long.
    pub(in crate::raft) fn to_majority(&self) -> Option<Duration> {
        self.lock().to_majority
    }

    /// The longest round trip to a member that answers.
    pub(in crate::raft) fn longest(&self) -> Duration {
        self.lock().longest
    }

    pub(in crate::raft) fn set_longest(&self, round_trip: Duration) {
        self.lock().longest = round_trip;
    }

    fn lock(&self) -> MutexGuard<'_, Measured> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_distance_is_that_of_the_last_voter_that_a_majority_needs() {
        let (distances, ms) = (Distances::default(), Duration::from_millis);
        let with_voters = |voters: &[u64]| {
            distances.set_members(|_| true, voters.iter().copied().collect());
            distances.to_majority()
        };
        for (member, took) in [(2, 60), (3, 1), (4, 10), (4, 500), (5, 11)] {
            distances.record_call(member, ms(took));
        }
        assert_eq!(with_voters(&[]), None);
        assert_eq!(with_voters(&[2, 4]), Some(ms(10)));
        assert_eq!(with_voters(&[2, 3, 5]), Some(ms(11)));
        assert_eq!(with_voters(&[2, 3, 4, 5]), Some(ms(10)));
        assert_eq!(with_voters(&[3, 6, 7, 8]), None);

        assert_eq!(distances.confirmed_to(3), None);
        (0..ROUND_TRIP_CALLS).for_each(|_| distances.record_call(3, ms(30)));
        assert_eq!(distances.confirmed_to(3), Some(ms(30)));
    }
}
