//! Whether this node takes part in a cluster yet, and what it waits for.

use std::{
    sync::{
        Arc, Mutex, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use fencepost_core::grant::ClusterId;
use tokio::time::Instant;

use super::local_node::LocalNode;
use crate::raft::Bootstrap;

/// How long a node reports that it has refused its leader. A leader that still wants it calls again much sooner.
const REFUSAL_SHOWN: Duration = Duration::from_secs(15);

/// `bootstrap` and the validator of the peer port tell each other here what they have found.
pub(in crate::raft) struct Participation {
    local: Arc<LocalNode>,
    why_no_part: Mutex<Option<String>>,
    /// Why and when this node, which waits to be added, has last refused its leader.
    refusal: Mutex<Option<(String, Instant)>>,
    /// The first member of a cluster whose call showed this blank node that it must form no other.
    first_caller: OnceLock<CallingMember>,
    /// Set once this node has asked the others whether it lacks entries.
    may_vote: AtomicBool,
}

/// A member of a cluster that has called this node.
#[derive(Debug, Clone, Copy)]
pub(in crate::raft) struct CallingMember {
    pub(in crate::raft) cluster: ClusterId,
    pub(in crate::raft) node_id: u64,
}

impl Participation {
    pub(super) fn new(local: Arc<LocalNode>) -> Self {
        Self {
            local,
            why_no_part: Mutex::default(),
            refusal: Mutex::default(),
            first_caller: OnceLock::new(),
            may_vote: AtomicBool::new(false),
        }
    }

    /// Why this node does not take part in a cluster, as a sentence; `None` if it does.
    pub(in crate::raft) fn why_no_part(&self) -> Option<String> {
        let why = self.why_no_part.lock();
        let why = why.unwrap_or_else(PoisonError::into_inner).clone()?;
        let refusal = self.refusal.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = refusal
            .as_ref()
            .filter(|(_, at)| self.local.now() < *at + REFUSAL_SHOWN);
        Some(recent.map_or(why, |(refusal, _)| refusal.clone()))
    }

    /// Records why this node refuses the leader that adds it, or that it no longer does. This says more than what it waits
    /// for.
    pub(in crate::raft) fn set_refusal(&self, why: Option<String>) {
        let guard = self.refusal.lock();
        *guard.unwrap_or_else(PoisonError::into_inner) = why.map(|why| (why, self.local.now()));
    }

    pub(in crate::raft) fn set_why_no_part(&self, why: Option<String>) {
        let guard = self.why_no_part.lock();
        *guard.unwrap_or_else(PoisonError::into_inner) = why;
    }

    pub(in crate::raft) fn enable_voting(&self) {
        self.may_vote.store(true, Ordering::Relaxed);
    }

    pub(in crate::raft) fn may_vote(&self) -> bool {
        self.may_vote.load(Ordering::Relaxed)
    }

    pub(in crate::raft) fn first_caller(&self) -> Option<CallingMember> {
        self.first_caller.get().copied()
    }

    /// Records the call of a node that belongs to a cluster, and has this peer `address`. `receiver_id` is the node that it
    /// wants, if it says so.
    pub(in crate::raft) fn record_caller(
        &self,
        caller: CallingMember,
        address: &str,
        receiver_id: Option<u64>,
    ) {
        match self.local.cluster() {
            None => {
                let joins = matches!(self.local.config().bootstrap, Bootstrap::Join(_));
                // The names in `peers` may have moved to new machines, while the old ones still run and call them.
                let is_listed = self.local.listed_nodes().values().any(|it| it == address);
                // Members that were added later are not listed.
                let wants_this_node = receiver_id == Some(self.local.node_id());
                // A sole founder has no other node to ask, so it yields to any caller.
                if (joins && (is_listed || wants_this_node)) || self.local.is_sole_founder() {
                    self.first_caller.get_or_init(|| caller);
                }
            }
            Some(_) if !self.local.is_sole_founder() => {}
            // This node does not stop. The caller may be what is left of a cluster that was given up.
            Some(own) if own != caller.cluster && receiver_id == Some(self.local.node_id()) => {
                tracing::error!(
                    cluster = %caller.cluster,
                    peer = caller.node_id,
                    "another cluster has a member with the id and the address of this node, and both clusters may \
                     grant the same lock: stop this node if it started without its data directory, or else the caller"
                );
            }
            Some(_) => {}
        }
    }
}
