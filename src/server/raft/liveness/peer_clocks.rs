//! Compares this node's wall clock with those of the other nodes.
//!
//! The nodes report their clocks when they answer a request for a vote, or a heartbeat. So a new leader knows the
//! clocks of a majority as soon as it is elected.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

/// Clocks that differ by more than this do not agree. Machines with time synchronization differ by milliseconds.
const DIFFERENCE_MAX: Duration = Duration::from_secs(10);

/// When a node read its clock, according to this node's: between these two times, in microseconds since 1970.
#[derive(Debug, Clone, Copy)]
pub(super) struct CallTimes {
    pub(super) sent_us: u64,
    pub(super) received_us: u64,
}

/// The last known difference to the clock of each other node.
#[derive(Default)]
pub(super) struct PeerClocks(Mutex<BTreeMap<u64, Reading>>);

#[derive(Debug, Clone, Copy)]
struct Reading {
    at: Instant,
    difference: ClockDifference,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ClockDifference {
    by: Duration,
    is_ahead: bool,
}

impl ClockDifference {
    fn new(clock_us: u64, times: CallTimes) -> Self {
        let ahead = clock_us.saturating_sub(times.received_us);
        let behind = times.sent_us.saturating_sub(clock_us);
        Self {
            by: Duration::from_micros(ahead.max(behind)),
            is_ahead: ahead > 0,
        }
    }
}

impl PeerClocks {
    /// Records the clock that a node reported. It is 0 if the node did not report any.
    pub(super) fn record(&self, node: u64, clock_us: u64, times: CallTimes, now: Instant) {
        if clock_us == 0 {
            return;
        }
        let reading = Reading {
            at: now,
            difference: ClockDifference::new(clock_us, times),
        };
        let mut readings = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        readings.insert(node, reading);
    }

    /// Compares the clock of node `own`, this one, with those that `others` have reported since `since`.
    pub(super) fn compare(
        &self,
        own: u64,
        others: impl Iterator<Item = u64>,
        since: Instant,
    ) -> ClockComparison {
        let readings = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut comparison = ClockComparison {
            own,
            agreeing: 0,
            most_ahead: Duration::ZERO,
            differing: Vec::new(),
            unknown: Vec::new(),
        };
        for node in others {
            match readings.get(&node).filter(|reading| reading.at >= since) {
                None => comparison.unknown.push(node),
                Some(Reading { difference, .. }) if difference.by <= DIFFERENCE_MAX => {
                    comparison.agreeing += 1;
                    if difference.is_ahead {
                        comparison.most_ahead = comparison.most_ahead.max(difference.by);
                    }
                }
                Some(reading) => comparison.differing.push((node, reading.difference)),
            }
        }
        comparison
    }
}

/// How the clocks of the other voters compare with this node's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::raft) struct ClockComparison {
    own: u64,
    agreeing: usize,
    /// How far the latest of the agreeing clocks is ahead of this node's.
    most_ahead: Duration,
    differing: Vec<(u64, ClockDifference)>,
    unknown: Vec<u64>,
}

impl ClockComparison {
    /// Whether this node's clock agrees with those of a majority, itself included.
    pub(in crate::raft) fn has_majority(&self) -> bool {
        let others = self.agreeing + self.differing.len() + self.unknown.len();
        self.agreeing + 1 > others.div_ceil(2)
    }

    /// Whether the clocks of a majority are known, this node's included.
    pub(in crate::raft) fn has_majority_reported(&self) -> bool {
        self.agreeing + self.differing.len() + 1 > self.unknown.len()
    }

    /// How far the latest clock of the agreeing nodes is ahead of this node's, in microseconds.
    pub(in crate::raft) fn most_ahead_us(&self) -> u64 {
        u64::try_from(self.most_ahead.as_micros()).unwrap_or(0)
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
        self.agreeing == 0 && self.differing.is_empty() && self.unknown.is_empty()
    }
}

impl fmt::Display for ClockComparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for (node, ClockDifference { by, is_ahead }) in &self.differing {
            let direction = if *is_ahead { "ahead of" } else { "behind" };
            let seconds = by.as_secs_f64();
            write!(
                f,
                "{separator}the clock of node {node} is {seconds:.0} s {direction} that of node {}",
                self.own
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
    const TIMES: CallTimes = CallTimes {
        sent_us: 1_000 * SECOND,
        received_us: 1_001 * SECOND,
    };

    /// Compares with nodes 2, 3 and so on, which have these clocks in seconds.
    fn comparison(clocks: &[u64]) -> ClockComparison {
        let (peers, now) = (PeerClocks::default(), clock::now());
        for (node, clock) in (2..).zip(clocks) {
            peers.record(node, clock * SECOND, TIMES, now);
        }
        peers.compare(1, (2..).take(clocks.len()), now)
    }

    #[test]
    fn the_latest_clock_of_the_agreeing_nodes_counts() {
        for (clocks, ahead_s) in [
            (&[][..], 0),
            (&[995, 1_000], 0),
            (&[1_004, 1_009], 8),
            (&[1_004, 5_000], 3),
        ] {
            assert_eq!(comparison(clocks).most_ahead_us(), ahead_s * SECOND);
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
        let (peers, now) = (PeerClocks::default(), clock::now());
        peers.record(2, TIMES.sent_us, TIMES, now);
        let later = now + Duration::from_secs(1);
        assert!(peers.compare(1, [2].into_iter(), now).is_complete());
        assert!(!peers.compare(1, [2].into_iter(), later).is_complete());
    }
}
