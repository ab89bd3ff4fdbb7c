//! How urgent the next attempt of a call is: whether it is [new work](crate::routing::slow_nodes), and its lane in the
//! [congestion window](crate::routing::window).
//!
//! The order of waiters outranks the window. So a waiter that may have a position in a queue becomes urgent, and never
//! waits for room. It becomes new work again once the cluster has refused it for so long that the position is gone.

use std::time::Duration;

use crate::base::clock::BootInstant;
use crate::routing::window::Lane;

/// Longer than the cluster keeps the position of a waiter without a call.
const POSITION_TIME: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Priority {
    /// Both are fixed before the first attempt. A call without a lane bypasses the window in all of its attempts.
    pub(super) began_as_new_work: bool,
    pub(super) first_lane: Option<Lane>,
    /// All attempts since this time were refused because of overload. Any other failure clears it.
    refused_since: Option<BootInstant>,
    /// These refusals have lasted for [`POSITION_TIME`]. Implies `refused_since`.
    has_lost_position: bool,
}

impl Priority {
    /// Here and below, `may_have_queued` is true if the call has a wait, and an earlier attempt may have reached the
    /// leader.
    pub(super) fn is_new_work(&self, may_have_queued: bool) -> bool {
        self.began_as_new_work && (!may_have_queued || self.has_lost_position)
    }

    pub(super) fn lane(&self, may_have_queued: bool, is_retry: bool) -> Option<Lane> {
        Some(match self.first_lane? {
            _ if may_have_queued && !self.has_lost_position => Lane::Immediate,
            Lane::New if is_retry => Lane::Begun,
            lane => lane,
        })
    }

    pub(super) fn record_position(&mut self) {
        (self.refused_since, self.has_lost_position) = (None, false);
    }

    pub(super) fn record_failure(&mut self, is_overload: bool, now: BootInstant) {
        self.refused_since = is_overload.then(|| self.refused_since.unwrap_or(now));
        self.has_lost_position = self
            .refused_since
            .is_some_and(|since| now.since(since) >= POSITION_TIME);
    }
}
