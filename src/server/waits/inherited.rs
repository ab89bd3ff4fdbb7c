//! Gives the waiters of earlier leaders the time to reach a new one.
//!
//! Their calls may be open at a leader that is cut off, or at one of its followers. That leader acknowledges reports until it
//! has missed its quorum for twice `election_max`. A second later the calls end, and only then do their callers retry. So a
//! new leader postpones two kinds of proposals. No log entry changes its outcome.

use std::time::Instant;

use fencepost_core::{limits::UNCLAIMED_LEASE_MS, token::TokenValue};
use fencepost_issuer::{Machine, RequestKey};

use super::timing::{DETACHED_AFTER, RETURN_TIME};
use crate::raft::RaftNode;

pub(crate) struct InheritedWaiters {
    /// The end of the log when this leadership began.
    last_index: u64,
    positions_kept_until: Instant,
    grants_kept_until: Instant,
}

impl InheritedWaiters {
    /// For a node that has just become the leader.
    pub(crate) fn new(raft: &RaftNode, now: Instant) -> Self {
        let acknowledged_for = raft.recent_contact_timeout();
        Self {
            last_index: raft.status().last_log_index.unwrap_or_default(),
            positions_kept_until: now + acknowledged_for + DETACHED_AFTER,
            // A grant blocks its resource, so this time is tight. The election has waited for the other half, the lease of
            // the old leader. With the default timeouts, it ends before any of these grants is due.
            grants_kept_until: now + acknowledged_for / 2 + RETURN_TIME,
        }
    }

    /// Whether a waiter stays although no node reports it.
    pub(crate) fn keeps_position(
        &self,
        machine: &Machine,
        request: &RequestKey,
        now: Instant,
    ) -> bool {
        now < self.positions_kept_until && self.is_inherited(machine.queued_at_index(request))
    }

    /// Whether a grant of this leader stays although its waiter has not claimed it in time. A shorter TTL still applies.
    pub(crate) fn keeps_grant(&self, machine: &Machine, token: TokenValue, now: Instant) -> bool {
        now < self.grants_kept_until
            && self.is_inherited(machine.unclaimed_queued_at_index(token))
            && machine.grant(token).is_some_and(|grant| {
                grant.token.index() > self.last_index && grant.ttl.as_ms() >= UNCLAIMED_LEASE_MS
            })
    }

    fn is_inherited(&self, queued_at: Option<u64>) -> bool {
        queued_at.is_some_and(|index| index <= self.last_index)
    }
}
