//! Failover: the nodes that a call has tried since its last backoff.
//!
//! A *round* tries each node once, without a pause, so a dead leader costs only one attempt. The round ends when the
//! router has no further node, or as soon as a node reports overload: another node would only forward the call to the
//! same leader. The call then [backs off](crate::base::backoff), and starts the next round.

use std::time::Duration;

use crate::base::address::Address;
use crate::base::backoff::BackoffReason;

#[derive(Debug, Default)]
pub(crate) struct Round {
    /// The number of rounds that have ended. It only grows.
    number: u32,
    /// The nodes that get no further attempt in this round, in the order of their failures. A new round has none.
    tried: Vec<Address>,
    /// The node that has recalled the last attempt, and gets the next one. It is set only between these two attempts.
    recalled_by: Option<Address>,
    /// Set once a node has reported overload, until the round ends. An overloaded node is then the last in `tried`.
    overload: Option<BackoffReason>,
    /// The node whose overload ended the previous round. It stays the same during a round.
    overloaded_node: Option<Address>,
    /// The previous round ended with overload, and no attempt has failed since.
    was_overloaded: bool,
}

/// What a failed attempt means for its node in this round.
pub(super) enum NodeStatus {
    /// The router may choose it again.
    Usable,
    /// It gets the next attempt.
    Recalling,
    Failed,
    /// It ends the round, and may have asked for a delay.
    Overloaded(Option<Duration>),
    /// The same, but the node is not to blame: the leader refuses this request for now, wherever it arrives.
    Limited(Option<Duration>),
}

impl Round {
    pub(super) fn number(&self) -> u32 {
        self.number
    }

    pub(crate) fn tried(&self) -> &[Address] {
        &self.tried
    }

    /// Allows all nodes again, without a backoff.
    pub(crate) fn forget_tried(&mut self) {
        self.tried.clear();
    }

    /// The node that this round should avoid, unless it is the leader.
    pub(crate) fn overloaded_node(&self) -> Option<&Address> {
        self.overloaded_node.as_ref()
    }

    /// The node that must get the next attempt, because it has recalled the last one.
    pub(crate) fn take_recall(&mut self) -> Option<Address> {
        self.recalled_by.take()
    }

    pub(crate) fn must_back_off(&self) -> bool {
        self.overload.is_some()
    }

    /// Returns whether the latest failure was overload.
    pub(crate) fn is_overloaded(&self) -> bool {
        self.was_overloaded || self.must_back_off()
    }

    pub(super) fn record_failure(&mut self, address: Address, status: NodeStatus) {
        self.was_overloaded = false;
        match status {
            NodeStatus::Usable => {}
            NodeStatus::Recalling => self.recalled_by = Some(address),
            NodeStatus::Failed => self.tried.push(address),
            NodeStatus::Limited(delay) => self.overload = Some(BackoffReason::Overloaded(delay)),
            NodeStatus::Overloaded(delay) => {
                self.tried.push(address);
                self.overload = Some(BackoffReason::Overloaded(delay));
            }
        }
    }

    /// Starts the next round. Returns why the client backs off before it, and the number of the round that ended.
    pub(super) fn advance(
        &mut self,
        refuses_tls: impl Fn(&Address) -> bool,
    ) -> (BackoffReason, u32) {
        let reason = match self.overload {
            Some(overload) => overload,
            None if !self.tried.is_empty() && self.tried.iter().all(refuses_tls) => {
                BackoffReason::TlsRefused
            }
            None => BackoffReason::NoLeader,
        };
        let ended = self.number;
        self.number += 1;
        self.was_overloaded = self.overload.take().is_some();
        self.overloaded_node = self.tried.pop().filter(|_| self.was_overloaded);
        self.tried.clear();
        (reason, ended)
    }
}
