//! Compares this node's wall clock with those of the other nodes.
//!
//! The nodes report their clocks when they answer a request for a vote, or a heartbeat. So a new leader knows the
//! clocks of a majority as soon as it is elected.
//!
//! A reading is the other node's time, with instants of this node's monotonic clock. A stored difference would still show
//! agreement after this node's wall clock alone has jumped.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

/// Clocks that differ by more than this do not agree. Machines with time synchronization differ by milliseconds.
const DIFFERENCE_MAX: Duration = Duration::from_secs(10);

/// A node has read its clock between these two instants.
#[derive(Debug, Clone, Copy)]
pub(super) struct CallTimes {
    pub(super) sent: Instant,
    pub(super) received: Instant,
}

/// The last known clock of each other node.
#[derive(Default)]
pub(super) struct PeerClocks(Mutex<BTreeMap<u64, Reading>>);

#[derive(Debug, Clone, Copy)]
struct Reading {
    clock_us: u64,
    times: CallTimes,
}

/// The clocks of this node at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct OwnClock {
    pub(super) node: u64,
    pub(super) clock_us: u64,
    pub(super) now: Instant,
}

impl Reading {
    /// Of the times that the other node's clock may show now, returns the one that is nearest to this node's.
    fn nearest_to(self, own: OwnClock) -> u64 {
        let if_read_at = |instant| {
            let elapsed = own.now.saturating_duration_since(instant).as_micros();
            self.clock_us
                .saturating_add(u64::try_from(elapsed).unwrap_or(u64::MAX))
        };
        let (earliest, latest) = (if_read_at(self.times.received), if_read_at(self.times.sent));
        own.clock_us.max(earliest).min(latest)
    }
}

fn agree(one_us: u64, other_us: u64) -> bool {
    Duration::from_micros(one_us.abs_diff(other_us)) <= DIFFERENCE_MAX
}

impl PeerClocks {
    /// Records the clock that a node reported. It is 0 if the node did not report any.
    pub(super) fn record(&self, node: u64, clock_us: u64, times: CallTimes) {
        if clock_us == 0 {
            return;
        }
        let mut readings = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        readings.insert(node, Reading { clock_us, times });
    }

    /// Compares this node's clock with those that `others` have reported since `since`.
    pub(super) fn compare(
        &self,
        own: OwnClock,
        others: impl Iterator<Item = u64>,
        since: Instant,
    ) -> ClockComparison {
        let readings = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut comparison = ClockComparison {
            own,
            agreeing: Vec::new(),
            differing: Vec::new(),
            unknown: Vec::new(),
        };
        for node in others {
            let reading = readings.get(&node).filter(|it| it.times.received >= since);
            match reading.map(|reading| reading.nearest_to(own)) {
                None => comparison.unknown.push(node),
                Some(clock_us) if agree(clock_us, own.clock_us) => {
                    comparison.agreeing.push(clock_us)
                }
                Some(clock_us) => comparison.differing.push((node, clock_us)),
            }
        }
        comparison
    }
}

/// How the clocks of the other voters compare with this node's. All times are in microseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::raft) struct ClockComparison {
    own: OwnClock,
    agreeing: Vec<u64>,
    /// The node, and its clock.
    differing: Vec<(u64, u64)>,
    unknown: Vec<u64>,
}

/// The clocks of a majority that agree with each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::raft) struct MajorityClocks {
    /// All of them have reached this time, so a minority of wrong clocks cannot move it ahead.
    pub(in crate::raft) earliest_us: u64,
    pub(in crate::raft) latest_us: u64,
}

impl ClockComparison {
    fn quorum(&self) -> usize {
        let others = self.agreeing.len() + self.differing.len() + self.unknown.len();
        others.div_ceil(2) + 1
    }

    /// Whether this node's clock agrees with those of a majority, itself included.
    pub(in crate::raft) fn has_majority(&self) -> bool {
        self.agreeing.len() + 1 >= self.quorum()
    }

    /// Whether the clocks of a majority are known, this node's included.
    pub(in crate::raft) fn has_majority_reported(&self) -> bool {
        self.agreeing.len() + self.differing.len() + 1 >= self.quorum()
    }

    /// The latest of this node's clock and those that agree with it.
    pub(in crate::raft) fn latest_agreeing_us(&self) -> u64 {
        let others = self.agreeing.iter().copied();
        others.fold(self.own.clock_us, u64::max)
    }

    /// Finds the majority with the latest clocks that agree with each other. It need not include this node.
    pub(in crate::raft) fn majority(&self) -> Option<MajorityClocks> {
        let mut clocks = vec![self.own.clock_us];
        clocks.extend(&self.agreeing);
        clocks.extend(self.differing.iter().map(|(_, clock_us)| clock_us));
        clocks.sort_unstable();
        let mut majorities = clocks.windows(self.quorum()).map(|clocks| MajorityClocks {
            earliest_us: clocks[0],
            latest_us: clocks[clocks.len() - 1],
        });
        majorities.rfind(|clocks| agree(clocks.earliest_us, clocks.latest_us))
    }

    pub(in crate::raft) fn has_differences(&self) -> bool {
        !self.differing.is_empty()
    }

    /// Whether all nodes have reported their clocks.
    pub(in crate::raft) fn is_complete(&self) -> bool {
        self.unknown.is_empty()
    }

    /// Whether there is no other node.
    pub(in crate::raft) fn is_alone(&self) -> bool {
        self.agreeing.is_empty() && self.differing.is_empty() && self.unknown.is_empty()
    }
}

impl fmt::Display for ClockComparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for (node, clock_us) in &self.differing {
            let is_ahead = *clock_us > self.own.clock_us;
            let direction = if is_ahead { "ahead of" } else { "behind" };
            let seconds = Duration::from_micros(clock_us.abs_diff(self.own.clock_us)).as_secs_f64();
            write!(
                f,
                "{separator}the clock of node {node} is {seconds:.0} s {direction} that of node {}",
                self.own.node
            )?;
            separator = ", ";
        }
        for node in &self.unknown {
            write!(f, "{separator}node {node} has not reported its clock")?;
            separator = ", ";
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock;

    const SECOND: u64 = 1_000_000;

    /// Nodes 2, 3 and so on have reported these clocks in seconds, in calls that took one second and have just ended.
    fn readings(clocks: &[u64]) -> (PeerClocks, OwnClock) {
        let (peers, sent) = (PeerClocks::default(), clock::now());
        let received = sent + Duration::from_secs(1);
        for (node, clock) in (2..).zip(clocks) {
            peers.record(node, clock * SECOND, CallTimes { sent, received });
        }
        let own = OwnClock {
            node: 1,
            clock_us: 1_001 * SECOND,
            now: received,
        };
        (peers, own)
    }

    fn comparison(clocks: &[u64]) -> ClockComparison {
        let (peers, own) = readings(clocks);
        peers.compare(own, (2..).take(clocks.len()), own.now)
    }

    #[test]
    fn only_a_majority_that_agrees_moves_its_time() {
        for (clocks, expected) in [
            (&[][..], Some(1_001)),
            (&[1_001, 1_009], Some(1_001)),
            (&[1_001, 5_000], Some(1_001)),
            (&[5_000, 5_002], Some(5_000)),
            (&[5_000, 9_000], None),
            (&[5_000, 0], None),
            (&[1_001, 1_001, 5_000, 5_000], Some(1_001)),
            (&[0, 5_000, 5_000, 5_000], Some(5_000)),
        ] {
            let majority = comparison(clocks).majority();
            assert_eq!(
                majority.map(|it| it.earliest_us / SECOND),
                expected,
                "{clocks:?}"
            );
        }
    }

    #[test]
    fn earlier_readings_do_not_confirm_a_jump_of_the_own_clock() {
        let (peers, mut own) = readings(&[1_001, 1_001]);
        let since = own.now;
        own.clock_us += 60 * SECOND;
        assert!(!peers.compare(own, 2..=3, since).has_majority());
        own.now += Duration::from_secs(60);
        assert!(peers.compare(own, 2..=3, since).has_majority());
    }

    #[test]
    fn the_latest_clock_of_the_agreeing_nodes_counts() {
        for (clocks, ahead_s) in [
            (&[][..], 0),
            (&[995, 1_000], 0),
            (&[1_004, 1_009], 8),
            (&[1_004, 5_000], 3),
        ] {
            assert_eq!(
                comparison(clocks).latest_agreeing_us(),
                (1_001 + ahead_s) * SECOND
            );
        }
    }

    #[test]
    fn a_majority_of_all_nodes_must_agree() {
        for (clocks, has_majority) in [
            (&[][..], true),
            (&[1_000, 1_000], true),
            (&[1_011, 5_000], true),
            (&[990, 0], true),
            (&[989, 1_012], false),
            (&[0, 0], false),
            (&[1_000, 5_000, 5_000, 0], false),
            (&[1_000, 1_000, 5_000, 0], true),
        ] {
            let comparison = comparison(clocks);
            assert_eq!(comparison.has_majority(), has_majority, "{clocks:?}");
        }
    }

    #[test]
    fn the_text_names_each_node_and_its_difference() {
        assert_eq!(
            comparison(&[4_601, 1_000, 400, 0]).to_string(),
            "the clock of node 2 is 3600 s ahead of that of node 1, the clock of node 4 is 600 s behind that of \
             node 1, node 5 has not reported its clock"
        );
    }

    #[test]
    fn an_old_reading_does_not_count() {
        let (peers, own) = readings(&[1_000]);
        let later = own.now + Duration::from_secs(1);
        assert!(peers.compare(own, [2].into_iter(), own.now).is_complete());
        assert!(!peers.compare(own, [2].into_iter(), later).is_complete());
    }
}
