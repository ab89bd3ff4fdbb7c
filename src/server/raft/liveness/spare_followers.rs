//! Which followers a leader does not need for a quick commit.
//!
//! A majority commits an entry. So the fastest followers get new entries immediately, and the spare ones up to 20 ms
//! later, many at once. A grant to a caller that waits at a follower ends this delay (`network::append`).
//!
//! If the leader dies, the others do not vote for a follower that lacks their last entries. So this order breaks the ties
//! between successors, and the first successor is never spare (see `elections::successor`).

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

/// A follower is not spare if more entries than this wait for it: about as many as one message has.
pub(super) const SPARE_LAG_MAX: u64 = 64;

/// The weight of a new reply time in the average is one in this many.
const SMOOTHING: u32 = 8;

/// How fast the followers reply.
#[derive(Default)]
pub(super) struct ReplyTimes {
    /// The average reply time of each follower, the preferred followers first.
    followers: Mutex<Vec<(u64, Duration)>>,
}

impl ReplyTimes {
    /// Records a reply time. The followers are sorted by id at first. One passes others only if it is twice as fast, so
    /// the order seldom changes.
    pub(super) fn record(&self, follower: u64, time: Duration) {
        let mut followers = self.lock();
        let Some(at) = followers.iter().position(|(id, _)| *id == follower) else {
            let next = followers.iter().position(|(id, _)| *id > follower);
            let at = next.unwrap_or(followers.len());
            followers.insert(at, (follower, time));
            return;
        };
        let average = (followers[at].1 * (SMOOTHING - 1) + time) / SMOOTHING;
        followers[at].1 = average;
        let slower = followers[..at]
            .iter()
            .position(|(_, other)| *other > average * 2);
        if let Some(slower) = slower {
            followers[slower..=at].rotate_right(1);
        }
    }

    /// Sorts voters: the leader, the preferred followers, and those that have not replied yet.
    pub(super) fn sort(&self, leader: u64, voters: impl Iterator<Item = u64>) -> Vec<u64> {
        let followers = self.lock();
        let place = |voter: &u64| followers.iter().position(|(id, _)| id == voter);
        let mut voters: Vec<u64> = voters.collect();
        voters.sort_by_key(|voter| (*voter != leader, place(voter).unwrap_or(usize::MAX)));
        voters
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Vec<(u64, Duration)>> {
        self.followers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether entries are committed without this follower: a majority of the voters is preferred to it, and has as many
/// entries on disk. `last` returns the index of a node's last one.
pub(super) fn is_spare(
    follower: u64,
    preferred: &[u64],
    last: impl Fn(u64) -> Option<u64>,
) -> bool {
    let Some(stored) = last(follower) else {
        return false;
    };
    let others = preferred.iter().take_while(|id| **id != follower);
    let up_to_date = others.filter(|id| last(**id) >= Some(stored));
    up_to_date.count() > preferred.len() / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 leads. Records `count` reply times of each other node, in milliseconds.
    fn record(times: &ReplyTimes, count: usize, replies: &[(u64, u64)]) {
        for _ in 0..count {
            for (follower, ms) in replies {
                times.record(*follower, Duration::from_millis(*ms));
            }
        }
    }

    /// The spare followers, if the voters have these last entries. The first voter leads.
    fn spare(times: &ReplyTimes, voters: &[(u64, u64)]) -> Vec<u64> {
        let ids = || voters.iter().map(|(id, _)| *id);
        let last = |id: u64| {
            let mut voters = voters.iter();
            voters.find(|voter| voter.0 == id).map(|voter| voter.1)
        };
        let preferred = times.sort(voters[0].0, ids());
        let followers = ids().skip(1);
        followers
            .filter(|id| is_spare(*id, &preferred, last))
            .collect()
    }

    #[test]
    fn a_minority_is_spare() {
        let times = ReplyTimes::default();
        record(&times, 1, &[(3, 4), (2, 5), (4, 4), (5, 4)]);
        assert!(spare(&times, &[(1, 9), (3, 9)]).is_empty());
        assert_eq!(spare(&times, &[(1, 9), (2, 9), (3, 9)]), [3]);
        assert_eq!(spare(&times, &[(1, 9), (2, 9), (3, 9), (4, 9)]), [4]);
        let five = [(1, 9), (2, 9), (3, 9), (4, 9), (5, 9)];
        assert_eq!(spare(&times, &five), [4, 5]);
    }

    #[test]
    fn a_much_faster_follower_replaces_a_preferred_one() {
        let times = ReplyTimes::default();
        let order = |times: &ReplyTimes| times.sort(1, 1..=4);
        record(&times, 100, &[(2, 5), (3, 3)]);
        assert_eq!(order(&times), [1, 2, 3, 4]);
        record(&times, 10, &[(2, 20), (3, 3)]);
        assert_eq!(order(&times), [1, 3, 2, 4]);
        // One that no longer replies does not stay between them.
        let times = ReplyTimes::default();
        record(&times, 1, &[(2, 1), (3, 1), (4, 1)]);
        record(&times, 50, &[(2, 5), (4, 1)]);
        assert_eq!(order(&times), [1, 4, 2, 3]);
    }

    #[test]
    fn a_follower_is_needed_while_a_preferred_voter_lags() {
        let times = ReplyTimes::default();
        record(&times, 1, &[(2, 1), (3, 1)]);
        assert!(spare(&times, &[(1, 9), (2, 7), (3, 8)]).is_empty());
        assert!(spare(&times, &[(1, 7), (2, 9), (3, 8)]).is_empty());
        assert_eq!(spare(&times, &[(1, 9), (2, 8), (3, 7)]), [3]);
    }
}
