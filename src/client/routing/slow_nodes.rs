//! Tells a slow node from a dead one. Pure: the time is an argument.
//!
//! A client that leaves a busy node adds to its load: followers must forward the calls, and each new connection costs a
//! handshake. So a timeout is *excused* while the node *completes* calls, which means that it returns responses that need the
//! leader. Pings, probes and `Status` prove nothing, because a node that is cut off answers them too.
//!
//! *Urgent* calls keep or return what the client has: renewals, releases, withdrawals, and the retries of a waiter. They try
//! the next node after any timeout. All other calls are *new work*. That stays at a slow node, and pays for its retries
//! from the [budget](crate::routing::retry_budget).
//!
//! The client has two estimates for each node: its [progress](super::progress), and its
//! [queueing delay](super::queueing_delay).

use std::collections::BTreeMap;
use std::time::Duration;

use super::progress::{Completion, Progress, SLOW_FACTOR};
use super::queueing_delay::QueueingDelay;
use super::router::{REMEMBERED_MAX, UNREACHABLE_FOR};
use crate::base::address::Address;
use crate::base::clock::BootInstant;

/// A slow node extends an attempt to at most this multiple of the usual timeout.
const TIMEOUT_FACTOR_MAX: u32 = 5;

/// The same for the silence during an urgent attempt. Others wait for the lock, also if the node is dead.
const URGENT_FACTOR_MAX: u32 = 2;

/// How long the duration of one call determines the timeout of the next.
const LATENCY_REMEMBERED_FOR: Duration = Duration::from_secs(10);

pub(crate) struct SlowNodes {
    /// The usual timeout of an attempt.
    attempt_timeout: Duration,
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
    pub(crate) delay: QueueingDelay,
}

impl SlowNodes {
    pub(crate) fn new(attempt_timeout: Duration) -> Self {
        Self {
            attempt_timeout,
            latency: None,
            nodes: BTreeMap::new(),
            unknown: Node::default(),
            late_renewal: None,
        }
    }

    /// The longest time that an attempt gets because its node is slow.
    pub(crate) fn timeout_max(&self) -> Duration {
        self.attempt_timeout.saturating_mul(TIMEOUT_FACTOR_MAX)
    }

    /// The longest silence that a slow node gets during an attempt.
    pub(crate) fn silence_max(&self, is_urgent: bool) -> Duration {
        match is_urgent {
            true => self.attempt_timeout.saturating_mul(URGENT_FACTOR_MAX),
            false => self.timeout_max(),
        }
    }

    pub(crate) fn node(&self, address: &Address) -> &Node {
        self.nodes.get(address).unwrap_or(&self.unknown)
    }

    pub(crate) fn node_mut(&mut self, address: &Address) -> &mut Node {
        if self.nodes.len() >= REMEMBERED_MAX && !self.nodes.contains_key(address) {
            self.nodes.clear();
        }
        self.nodes.entry(address.clone()).or_default()
    }

    pub(crate) fn record_completion(
        &mut self,
        address: &Address,
        call: Completion,
        now: BootInstant,
    ) {
        if !call.has_waited {
            self.latency = Some((now, now.since(call.sent)));
        }
        let silence_max = self.timeout_max();
        let node = self.node_mut(address);
        node.progress.record(call, silence_max, now);
        node.delay.record_call(call.sent, now);
    }

    /// The least timeout of an attempt at `address`, by the latest call and the node's queueing delay.
    pub(crate) fn timeout_min(
        &self,
        address: &Address,
        is_urgent: bool,
        now: BootInstant,
    ) -> Duration {
        let latency = self
            .latency
            .filter(|(at, _)| now.since(*at) < LATENCY_REMEMBERED_FOR);
        let took = latency.map_or(Duration::ZERO, |(_, took)| took);
        let timeout = (took * 3 / 2).max(self.queueing_allowance(address, now));
        timeout.min(self.silence_max(is_urgent))
    }

    /// The time to allow for the queue of a congested node, and otherwise zero.
    pub(crate) fn queueing_allowance(&self, address: &Address, now: BootInstant) -> Duration {
        let sample = self.node(address).delay.sample(now);
        let congested = sample.filter(|sample| sample.is_congested);
        congested.map_or(Duration::ZERO, |sample| sample.delay * SLOW_FACTOR)
    }

    /// Returns whether the timeout of an attempt that was `sent` to `address` is excused.
    pub(crate) fn is_excused(
        &self,
        address: &Address,
        sent: BootInstant,
        now: BootInstant,
    ) -> bool {
        self.node(address).progress.is_alive(sent, now)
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
            SlowNodes::new(SECOND),
            "a:1".parse().unwrap(),
            "b:1".parse().unwrap(),
        )
    }

    fn complete(nodes: &mut SlowNodes, address: &Address, now: BootInstant) {
        let call = Completion {
            sent: now,
            is_urgent: false,
            has_waited: false,
            node_id: 1,
        };
        nodes.record_completion(address, call, now);
    }

    #[test]
    fn the_timeout_follows_the_queueing_delay_at_each_node_for_a_while() {
        let (mut nodes, node, other) = setup();
        complete(&mut nodes, &node, at(0));
        for (sent, timeout) in [(0, SECOND * 5), (1_500, SECOND * 2)] {
            let delay = &mut nodes.node_mut(&node).delay;
            delay.record_status(at(sent), at(2_000));
            assert_eq!(nodes.timeout_min(&node, false, at(5_999)), timeout);
            assert_eq!(nodes.timeout_min(&node, true, at(5_999)), SECOND * 2);
        }
        assert_eq!(nodes.timeout_min(&node, false, at(6_000)), Duration::ZERO);
        assert_eq!(nodes.timeout_min(&other, false, at(2_000)), Duration::ZERO);
    }

    #[test]
    fn a_slow_commit_lengthens_the_timeout_at_all_nodes_for_a_while() {
        let (mut nodes, node, other) = setup();
        let call = Completion {
            sent: at(0),
            is_urgent: false,
            has_waited: false,
            node_id: 1,
        };
        nodes.record_completion(&node, call, at(2_000));
        assert_eq!(nodes.timeout_min(&other, false, at(11_999)), SECOND * 3);
        assert_eq!(nodes.timeout_min(&other, false, at(12_000)), Duration::ZERO);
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
