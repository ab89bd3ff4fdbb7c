//! The two verdicts of a node about itself: whether it has contact with its cluster, and whether its state is up to date.
//!
//! openraft's metrics cannot tell: with pre-votes an isolated follower never starts a new term, so they keep
//! naming a leader that is long gone.

use std::time::{Duration, Instant};

use thiserror::Error;

/// A node that has heard nothing for this long has no contact: several elections with the default timing.
pub(super) const CONTACT_TIMEOUT: Duration = Duration::from_secs(2);

/// A lagging node has caught up once it has applied everything committed this long ago. The limit is a time
/// and not a number of entries, so that entries in flight in a busy cluster do not count.
const CAUGHT_UP_LAG: Duration = Duration::from_secs(1);

/// A node that has caught up lags again if it lacks an entry committed this long ago. The gap between the two
/// limits prevents flapping under load.
const BEHIND_LAG: Duration = Duration::from_secs(5);

/// Whether a node is in contact with its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterContact {
    /// It has recently heard from a leader or, as the leader, from a quorum.
    InTouch,
    /// It is not the leader, and has not heard from one.
    NoLeader,
    /// It considers itself the leader, but no quorum has answered.
    NoQuorum,
}

impl ClusterContact {
    /// Returns an error message for health probes if there is no contact.
    ///
    /// # Errors
    ///
    /// Says which contact is missing.
    pub const fn check(self) -> Result<(), &'static str> {
        match self {
            Self::InTouch => Ok(()),
            Self::NoLeader => Err("this node has heard from no leader lately"),
            Self::NoQuorum => {
                Err("this node calls itself leader, but no quorum has answered it lately")
            }
        }
    }
}

/// Why a node's state is not up to date.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum NotCaughtUp {
    /// No leader has sent its commit index since this node started.
    #[error("this node has not heard yet how much is committed")]
    CommitIndexUnknown,
    /// It lacks entries that were committed a while ago.
    #[error("this node is behind: it has applied {applied} of {committed} committed entries")]
    Lagging {
        /// The last entry applied here.
        applied: u64,
        /// The last entry that is known to be committed.
        committed: u64,
    },
}

#[derive(Default)]
pub(super) struct LagTracker {
    /// The highest commit index that any leader has sent since the start.
    pub(super) committed: Option<u64>,
    is_fresh: bool,
    current_as_of: Option<Instant>,
    /// An earlier commit index that is not applied yet, and when it was seen.
    target: Option<(u64, Instant)>,
}

impl LagTracker {
    /// Compares the two indexes and returns whether the state is up to date.
    pub(super) fn update(&mut self, applied: u64, committed: u64, now: Instant) -> bool {
        if let Some((_, since)) = self.target.take_if(|(target, _)| *target <= applied) {
            self.current_as_of = Some(since);
        }
        if committed <= applied {
            self.current_as_of = Some(now);
        } else {
            self.target.get_or_insert((committed, now));
        }
        let age = self
            .current_as_of
            .map(|current_as_of| now.saturating_duration_since(current_as_of));
        let age_max = if self.is_fresh {
            BEHIND_LAG
        } else {
            CAUGHT_UP_LAG
        };
        self.is_fresh = age.is_some_and(|age| age <= age_max);
        self.is_fresh
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Updates a tracker ten times a second for a minute and returns the tenths at which its result changed.
    /// `indexes` returns the applied and the committed index at a tenth.
    #[expect(
        clippy::disallowed_methods,
        reason = "the simulated minute needs a start"
    )]
    fn changes(indexes: impl Fn(u64) -> (u64, u64)) -> Vec<(u64, bool)> {
        let start = Instant::now();
        let (mut tracker, mut last) = (LagTracker::default(), None);
        let mut changes = Vec::new();
        for tenth in 0..600 {
            let (applied, committed) = indexes(tenth);
            let now = start + Duration::from_millis(100 * tenth);
            let is_fresh = tracker.update(applied, committed, now);
            if last.replace(is_fresh) != Some(is_fresh) {
                changes.push((tenth, is_fresh));
            }
        }
        changes
    }

    #[test]
    fn a_node_is_fresh_once_it_is_close_to_the_commit_index() {
        // It applies 2,000 entries a second, and lacks 20,000 while 1,000 a second are added.
        let catching_up = |tenth: u64| {
            let committed = 20_000 + 100 * tenth;
            (committed.min(200 * tenth), committed)
        };
        let changes = changes(catching_up);
        assert_eq!(changes.len(), 2, "{changes:?}");
        assert_eq!(changes[0], (0, false));
        assert!((185..205).contains(&changes[1].0), "{changes:?}");
    }

    #[test]
    fn entries_in_flight_in_a_busy_cluster_do_not_count() {
        // 100,000 entries a second, each applied 300 ms after it was committed.
        let busy = |tenth| (10_000 * (tenth + 1), 10_000 * (tenth + 4));
        let busy = changes(busy);
        assert!(busy.len() <= 2 && busy.last().unwrap().1, "{busy:?}");
        assert!(busy.last().unwrap().0 <= 5, "{busy:?}");
        // A state that stays three seconds old never becomes fresh.
        assert_eq!(
            changes(|tenth| (100 * tenth, 100 * (tenth + 30))),
            [(0, false)]
        );
    }

    #[test]
    fn a_node_stays_fresh_over_a_short_pause_but_not_a_long_one() {
        // It applies nothing for three seconds, and nothing at all after half a minute.
        let stumbles = |tenth: u64| {
            let applied = if tenth < 130 { tenth.min(100) } else { tenth };
            (applied.min(300), tenth)
        };
        let changes = changes(stumbles);
        assert_eq!(changes.len(), 2, "{changes:?}");
        assert_eq!(changes[0], (0, true));
        assert!((350..355).contains(&changes[1].0), "{changes:?}");
    }
}
