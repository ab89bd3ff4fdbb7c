//! Tells a slow node from a dead one. Pure: the time is an argument.
//!
//! A client that leaves a busy node adds to its load: followers must forward the calls, and each new connection costs a
//! handshake. So a timeout is *excused* while the node *completes* calls, which means that it returns responses that need the
//! leader. Pings, probes and `Status` prove nothing, because a node that is cut off answers them too.
//!
//! *Urgent* calls keep or return what the client has: renewals, releases, withdrawals, and the retries of a waiter. They try
//! the next node after any timeout. All other calls are *new work*. That stays at a slow node, gets longer timeouts there,
//! and pays for its retries from the [budget](crate::routing::retry_budget).

use std::collections::BTreeMap;
use std::time::Duration;

use super::router::{REMEMBERED_MAX, UNREACHABLE_FOR};
use crate::base::address::Address;
use crate::base::clock::BootInstant;
use crate::transport::pipeline::excuses;

/// How long the duration of an attempt determines the timeouts at its node.
const REMEMBERED_FOR: Duration = Duration::from_secs(10);

/// An attempt of new work gets this multiple of the latest duration, up to a multiple of the usual timeout.
const DURATION_FACTOR: u32 = 4;
const TIMEOUT_FACTOR_MAX: u32 = 5;

pub(crate) struct SlowNodes {
    /// The usual timeout of an attempt.
    attempt_timeout: Duration,
    nodes: BTreeMap<Address, Node>,
    /// Where and when a renewal was last overdue at a node that completes calls.
    late_renewal: Option<(Address, BootInstant)>,
}

#[derive(Default)]
struct Node {
    completed_at: Option<BootInstant>,
    /// When the latest attempt ended, and how long it took.
    latest: Option<(BootInstant, Duration)>,
    slow_until: Option<BootInstant>,
}

/// How to send new work to a node.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Pace {
    /// The least timeout of an attempt.
    pub(crate) timeout: Duration,
    /// Recent attempts have needed half of the usual timeout.
    pub(crate) is_slow: bool,
}

impl SlowNodes {
    pub(crate) fn new(attempt_timeout: Duration) -> Self {
        Self {
            attempt_timeout,
            nodes: BTreeMap::new(),
            late_renewal: None,
        }
    }

    /// Records a completed call. It has a duration if it was new work that has not waited in a queue.
    pub(crate) fn record_completion(
        &mut self,
        address: &Address,
        took: Option<Duration>,
        now: BootInstant,
    ) {
        self.update(address, |node| node.completed_at = Some(now));
        if let Some(took) = took {
            self.record_duration(address, took, now);
        }
    }

    /// Records an attempt that has ended with an excused timeout, or that the node has refused because of its load.
    pub(crate) fn record_overload(&mut self, address: &Address, took: Duration, now: BootInstant) {
        self.record_duration(address, took.max(self.attempt_timeout), now);
    }

    fn record_duration(&mut self, address: &Address, took: Duration, now: BootInstant) {
        let (took, is_slow) = (
            took.min(self.timeout_max()),
            took >= self.attempt_timeout / 2,
        );
        self.update(address, |node| {
            node.latest = Some((now, took));
            node.slow_until = node.slow_until.max(is_slow.then(|| now.plus(took)));
        });
    }

    fn update(&mut self, address: &Address, change: impl FnOnce(&mut Node)) {
        if let Some(node) = self.nodes.get_mut(address) {
            return change(node);
        }
        if self.nodes.len() >= REMEMBERED_MAX {
            self.nodes.clear();
        }
        change(self.nodes.entry(address.clone()).or_default());
    }

    fn timeout_max(&self) -> Duration {
        self.attempt_timeout.saturating_mul(TIMEOUT_FACTOR_MAX)
    }

    pub(crate) fn pace(&self, address: &Address, now: BootInstant) -> Pace {
        let Some(node) = self.nodes.get(address) else {
            return Pace::default();
        };
        let latest = node
            .latest
            .filter(|(at, _)| now.since(*at) < REMEMBERED_FOR);
        let took = latest.map_or(Duration::ZERO, |(_, took)| took);
        Pace {
            timeout: took.saturating_mul(DURATION_FACTOR).min(self.timeout_max()),
            is_slow: node.slow_until.is_some_and(|until| now < until),
        }
    }

    /// Returns whether the timeout of an attempt that was `sent` to `address` is excused.
    pub(crate) fn is_excused(
        &self,
        address: &Address,
        sent: BootInstant,
        now: BootInstant,
    ) -> bool {
        let completed_at = self.nodes.get(address).and_then(|node| node.completed_at);
        completed_at.is_some_and(|at| excuses(at, sent, now))
    }

    /// Returns whether the node has completed a call recently. A leader that is cut off fills up too, and completes none.
    pub(crate) fn is_completing(&self, address: &Address, now: BootInstant) -> bool {
        self.is_excused(address, BootInstant::from_boot(Duration::ZERO), now)
    }

    /// A renewal is overdue at `address`, with an excuse, or was refused by a node that completes nothing. Each renewal is a call with one attempt, so the next one learns
    /// from [`avoided_by_renewals`](Self::avoided_by_renewals) that it must try another node.
    pub(crate) fn record_late_renewal(&mut self, address: &Address, now: BootInstant) {
        self.late_renewal = Some((address.clone(), now));
    }

    /// A renewal has failed at `address`. A slow node is the better choice, as long as it completes calls.
    pub(crate) fn record_failed_renewal(&mut self, address: &Address, now: BootInstant) {
        if let Some((late, at)) = &self.late_renewal
            && late != address
            && self.is_excused(late, *at, now)
        {
            self.late_renewal = None;
        }
    }

    pub(crate) fn avoided_by_renewals(&self, now: BootInstant) -> Option<&Address> {
        let (address, at) = self.late_renewal.as_ref()?;
        (now.since(*at) < UNREACHABLE_FOR).then_some(address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(ms: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(50_000 + ms))
    }

    fn setup() -> (SlowNodes, Address, Address) {
        (
            SlowNodes::new(SECOND),
            "a:1".parse().unwrap(),
            "b:1".parse().unwrap(),
        )
    }

    #[test]
    fn the_timeout_follows_the_latest_attempt_at_each_node_for_a_while() {
        let (mut nodes, node, other) = setup();
        for (took, timeout) in [(SECOND * 2, SECOND * 5), (SECOND / 10, SECOND * 4 / 10)] {
            nodes.record_completion(&node, Some(took), at(0));
            assert_eq!(nodes.pace(&node, at(9_999)).timeout, timeout);
        }
        nodes.record_overload(&node, Duration::ZERO, at(0));
        nodes.record_completion(&node, None, at(0));
        assert_eq!(nodes.pace(&node, at(0)).timeout, SECOND * 4);
        assert_eq!(nodes.pace(&node, at(10_000)), Pace::default());
        assert_eq!(nodes.pace(&other, at(0)), Pace::default());
    }

    #[test]
    fn only_a_recent_completion_during_the_attempt_excuses_it() {
        let (mut nodes, node, other) = setup();
        nodes.record_completion(&node, None, at(100));
        assert!(nodes.is_excused(&node, at(0), at(600)));
        assert!(!nodes.is_excused(&node, at(0), at(601)));
        assert!(!nodes.is_excused(&node, at(200), at(300)));
        assert!(!nodes.is_excused(&other, at(0), at(600)));
    }

    #[test]
    fn renewals_return_to_a_slow_node_after_a_failure_elsewhere_unless_it_is_silent() {
        let (mut nodes, node, other) = setup();
        nodes.record_late_renewal(&node, at(0));
        nodes.record_failed_renewal(&other, at(100));
        assert_eq!(nodes.avoided_by_renewals(at(100)), Some(&node));
        assert_eq!(nodes.avoided_by_renewals(at(2_000)), None);
        nodes.record_completion(&node, None, at(200));
        nodes.record_failed_renewal(&other, at(300));
        assert_eq!(nodes.avoided_by_renewals(at(300)), None);
    }
}
