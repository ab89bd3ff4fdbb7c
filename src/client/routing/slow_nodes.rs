//! Tells a slow node from a dead one. Pure: the time is an argument.
//!
//! A client that leaves a busy node adds to its load: followers must forward the calls, and each new connection costs a
//! handshake. So a timeout is *excused* while the node *completes* calls, which means that it returns responses that need the
//! leader. Pings, probes and `Status` prove nothing, because a node that is cut off answers them too.
//!
//! *Urgent* calls keep or return what the client has: renewals, releases, withdrawals, and the retries of a waiter. They try
//! the next node after any timeout. All other calls are *new work*. That stays at a slow node.

use std::collections::BTreeMap;
use std::time::Duration;

use super::progress::Progress;
use super::router::{REMEMBERED_MAX, UNREACHABLE_FOR};
use crate::base::address::Address;
use crate::base::clock::BootInstant;

/// The longest time that an attempt gets because its node is slow.
pub(crate) const SLOW_TIMEOUT_MAX: Duration = Duration::from_secs(5);

/// The same for the silence during an urgent attempt. Others wait for the lock, also if the node is dead.
const URGENT_TIMEOUT_MAX: Duration = Duration::from_secs(2);

/// How long the duration of one call determines the timeout of the next.
const LATENCY_REMEMBERED_FOR: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct SlowNodes {
    /// When the latest call without a wait completed at any node, and how long it took. Slow commits make every node
    /// slow.
    latency: Option<(BootInstant, Duration)>,
    nodes: BTreeMap<Address, Node>,
    /// Stands for all addresses without an entry, and never changes.
    unknown: Node,
    /// Where and when a renewal was last overdue at a node that completes calls.
    late_renewal: Option<(Address, BootInstant)>,
}

#[derive(Default)]
pub(crate) struct Node {
    pub(crate) progress: Progress,
    /// Set while a background task calls `Status`. It is no flag, because the runtime of that task may end.
    pub(crate) asking_until: Option<BootInstant>,
    /// The client does not ask about its waiters before this time.
    pub(crate) next_acceptance_check: Option<BootInstant>,
}

impl SlowNodes {
    pub(crate) fn node(&self, address: &Address) -> &Node {
        self.nodes.get(address).unwrap_or(&self.unknown)
    }

    pub(crate) fn node_mut(&mut self, address: &Address) -> &mut Node {
        if self.nodes.len() >= REMEMBERED_MAX && !self.nodes.contains_key(address) {
            self.nodes.clear();
        }
        self.nodes.entry(address.clone()).or_default()
    }

    pub(crate) fn record_latency(&mut self, took: Duration, now: BootInstant) {
        self.latency = Some((now, took));
    }

    /// The least timeout of an attempt, by the latency of the latest call.
    pub(crate) fn timeout_min(&self, is_urgent: bool, now: BootInstant) -> Duration {
        let latency = self
            .latency
            .filter(|(at, _)| now.since(*at) < LATENCY_REMEMBERED_FOR);
        let timeout = latency.map_or(Duration::ZERO, |(_, took)| took.saturating_mul(2));
        timeout.min(match is_urgent {
            true => URGENT_TIMEOUT_MAX,
            false => SLOW_TIMEOUT_MAX,
        })
    }

    /// Returns whether the timeout of an attempt that was `sent` to `address` is excused.
    pub(crate) fn is_excused(
        &self,
        address: &Address,
        sent: BootInstant,
        now: BootInstant,
    ) -> bool {
        self.node(address).progress.is_completing_since(sent, now)
    }

    pub(crate) fn is_completing(&self, address: &Address, now: BootInstant) -> bool {
        self.node(address).progress.is_completing(now)
    }

    /// A renewal is overdue at `address`, with an excuse, or was refused by a node that completes nothing. Each renewal
    /// is a call with one attempt, so the next one learns from [`avoided_by_renewals`](Self::avoided_by_renewals) that
    /// it must try another node.
    pub(crate) fn record_late_renewal(&mut self, address: &Address, now: BootInstant) {
        self.late_renewal = Some((address.clone(), now));
    }

    /// A renewal has failed at `address`. A slow node is the better choice, as long as it completes calls.
    pub(crate) fn record_failed_renewal(&mut self, address: &Address, now: BootInstant) {
        if let Some((late, at)) = &self.late_renewal
            && late != address
            && self.node(late).progress.is_completing_since(*at, now)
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
            SlowNodes::default(),
            "a:1".parse().unwrap(),
            "b:1".parse().unwrap(),
        )
    }

    fn complete(nodes: &mut SlowNodes, address: &Address, now: BootInstant) {
        nodes.node_mut(address).progress.record(now, 1, now);
    }

    #[test]
    fn a_slow_commit_lengthens_the_timeout_for_a_while() {
        for (took, new_work, urgent) in [(1, 2, 2), (2, 4, 2), (3, 5, 2)] {
            let mut nodes = SlowNodes::default();
            nodes.record_latency(took * SECOND, at(0));
            assert_eq!(nodes.timeout_min(false, at(9_999)), new_work * SECOND);
            assert_eq!(nodes.timeout_min(true, at(9_999)), urgent * SECOND);
            assert_eq!(nodes.timeout_min(false, at(10_000)), Duration::ZERO);
        }
    }

    #[test]
    fn a_completion_excuses_timeouts_only_at_its_node() {
        let (mut nodes, node, other) = setup();
        complete(&mut nodes, &node, at(100));
        assert!(nodes.is_excused(&node, at(0), at(600)));
        assert!(!nodes.is_excused(&other, at(0), at(600)));
    }

    #[test]
    fn renewals_return_to_a_slow_node_after_a_failure_elsewhere_unless_it_is_silent() {
        let (mut nodes, node, other) = setup();
        nodes.record_late_renewal(&node, at(0));
        nodes.record_failed_renewal(&other, at(100));
        assert_eq!(nodes.avoided_by_renewals(at(100)), Some(&node));
        assert_eq!(nodes.avoided_by_renewals(at(2_000)), None);
        complete(&mut nodes, &node, at(200));
        nodes.record_failed_renewal(&other, at(300));
        assert_eq!(nodes.avoided_by_renewals(at(300)), None);
    }
}
