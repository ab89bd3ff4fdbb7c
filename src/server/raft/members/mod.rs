//! Membership changes. Only the leader makes them, one at a time.
//!
//! The membership is an entry in the log, so a cluster that has lost its quorum cannot take back the change that caused it.
//! Adding a voter that cannot be reached is enough for that. So what matters is how many voters of the *new* membership are
//! alive now, not how many there are. Each change takes these steps in `MemberChanges::change_members`:
//!
//! 1. The leader waits until the members have answered a message that was sent after the request. A node that has just died
//!    does not count.
//! 2. If the last change is committed, the operation plans the new membership from these answers.
//! 3. The leader refuses the change unless both the old and the new voters have a live quorum.
//! 4. It proposes the change on the condition that the membership is still the one that it saw.
//!
//! A change affects at most one voter and is a single log entry, without joint consensus. No crash or election can leave it
//! half done. A new node is first a learner, and gets its vote when it has caught up.
//!
//! Start with `change`, which adds, promotes and removes. `address_change` moves a member that keeps its data directory, and
//! `confirmed_move` completes a move without a quorum. `replacement` exchanges a member that lost its directory. `reconcile`
//! is the leader's task that makes the changes for which no operator needs to ask.

mod address_change;
mod change;
mod confirmed_move;
mod reconcile;
pub(super) mod replacement;

use std::sync::Arc;

use tokio::sync::watch;

use crate::raft::{
    AppliedMembership, StateView,
    adapter::Raft,
    identity::{Identity, LocalNode, MemberAddresses, Participation},
    liveness::LiveMembers,
    network::Network,
    proposals::Levels,
};

pub(super) use replacement::SILENCE_MIN;

/// Changes the membership. It stores nothing outside the log, so the next leader continues where this one stopped.
pub(super) struct MemberChanges {
    raft: Raft,
    local: Arc<LocalNode>,
    participation: Arc<Participation>,
    addresses: Arc<MemberAddresses>,
    network: Network,
    live: Arc<LiveMembers>,
    levels: Arc<Levels>,
    view: StateView,
    applied_membership: watch::Receiver<Arc<AppliedMembership>>,
}

impl MemberChanges {
    pub(super) fn new(
        raft: Raft,
        identity: &Identity,
        network: Network,
        live: Arc<LiveMembers>,
        levels: Arc<Levels>,
        view: StateView,
        applied_membership: watch::Receiver<Arc<AppliedMembership>>,
    ) -> Self {
        Self {
            raft,
            local: identity.local(),
            participation: identity.participation(),
            addresses: identity.addresses(),
            network,
            live,
            levels,
            view,
            applied_membership,
        }
    }

    /// The membership as this node has applied it.
    pub(super) fn membership(&self) -> Arc<AppliedMembership> {
        Arc::clone(&self.applied_membership.borrow())
    }
}
