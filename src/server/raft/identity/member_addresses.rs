//! At which address a member counts while its address changes.
//!
//! A member that has moved may be a copy, and its original may only be cut off. The two must never both count as this
//! member. So the entry that changes the address is committed without either of them:
//!
//! - A node calls a member only while its latest and its committed membership have the same address for it. The original
//!   therefore never receives the entry, and the copy receives nothing before the commit.
//! - A node accepts a caller only from its address in the newest committed membership that one of the two knows.
//!
//! After the commit, each quorum has another node with the entry. That node refuses its vote to the original, and to all
//! others that lack the entry and would still call the original.
//!
//! Neither rule is needed if only one process runs as the member. So an address that an operator has confirmed comes first.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use fencepost_issuer::LogId;
use openraft::raft::AppendEntriesRequest;

use crate::raft::adapter::{
    EntryPayload, RaftLogId, RaftMembership, SharedMetrics, TypeConfig, to_log_id,
};

/// A change of an address that this node has stored, and does not know to be committed.
pub(in crate::raft) struct PendingMove {
    pub(in crate::raft) node: u64,
    pub(in crate::raft) from: String,
    pub(in crate::raft) to: String,
}

/// The address of a node in a committed membership.
pub(in crate::raft) struct CommittedAddress {
    /// The entry of that membership.
    pub(in crate::raft) membership: LogId,
    pub(in crate::raft) address: String,
}

/// Where this node's memberships have a caller.
#[derive(Default)]
pub(in crate::raft) struct CallerAddress {
    /// The entry of the committed membership.
    pub(in crate::raft) committed: Option<LogId>,
    pub(in crate::raft) has_members: bool,
    pub(in crate::raft) address: Option<String>,
}

fn address_in(membership: &RaftMembership, node: u64) -> Option<&str> {
    Some(&membership.get_node(&node)?.peer_address)
}

/// Answers where to call a member, and from where to accept its calls.
pub(in crate::raft) struct MemberAddresses {
    node_id: u64,
    metrics: SharedMetrics,
    confirmed: Mutex<ConfirmedAddresses>,
}

/// By node id: where a member's only process runs, and the latest membership when an operator said so.
type ConfirmedAddresses = BTreeMap<u64, (String, Option<RaftLogId>)>;

impl MemberAddresses {
    pub(super) fn new(node_id: u64, metrics: SharedMetrics) -> Self {
        Self {
            node_id,
            metrics,
            confirmed: Mutex::default(),
        }
    }

    fn confirmed(&self) -> MutexGuard<'_, ConfirmedAddresses> {
        self.confirmed
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::raft) fn confirm_address(&self, node: u64, address: &str) {
        let latest = self
            .metrics
            .read(|metrics| *metrics.membership_config.log_id());
        let confirmed = (address.to_owned(), latest.flatten());
        self.confirmed().insert(node, confirmed);
    }

    /// Returns the address that an operator has confirmed. It must not outlast the repair, because the member may move
    /// again. So it ends when a newer membership is committed, or has another address.
    pub(in crate::raft) fn confirmed_address(&self, node: u64) -> Option<String> {
        let (address, confirmed_at) = self.confirmed().get(&node)?.clone();
        let is_valid = self.metrics.read(|metrics| {
            let latest = &metrics.membership_config;
            *metrics.committed_membership_config.log_id() <= confirmed_at
                && (*latest.log_id() <= confirmed_at
                    || address_in(latest.membership(), node) == Some(&address))
        })?;
        is_valid.then_some(address)
    }

    pub(in crate::raft) fn pending_moves(&self) -> Vec<PendingMove> {
        let moves = self.metrics.read(|metrics| {
            let committed = metrics.committed_membership_config.membership();
            let members = metrics.membership_config.membership().nodes();
            let moves = members.filter_map(|(node, record)| {
                let from = address_in(committed, *node).filter(|at| *at != record.peer_address)?;
                Some(PendingMove {
                    node: *node,
                    from: from.to_owned(),
                    to: record.peer_address.clone(),
                })
            });
            moves.collect()
        });
        moves.unwrap_or_default()
    }

    /// Returns where to call a member; `None` while a change of its address is not committed. `fallback` serves until
    /// Raft's metrics show the initial members.
    ///
    /// A new learner is not called before the commit either. The first call binds its directory to the cluster for ever,
    /// and the entry that adds it may still be discarded.
    pub(in crate::raft) fn address_to_call(&self, node: u64, fallback: &str) -> Option<String> {
        if let Some(confirmed) = self.confirmed_address(node) {
            return Some(confirmed);
        }
        let address = self.metrics.read(|metrics| {
            let committed = address_in(metrics.committed_membership_config.membership(), node);
            let members = metrics.membership_config.membership();
            let address = match (committed, address_in(members, node)) {
                (Some(old), Some(new)) => (old == new).then_some(new),
                (Some(removed), None) => Some(removed),
                (None, Some(new)) => members.voter_ids().any(|id| id == node).then_some(new),
                (None, None) => members.nodes().next().is_none().then_some(fallback),
            };
            address.map(str::to_owned)
        });
        address.unwrap_or_else(|| Some(fallback.to_owned()))
    }

    /// Whether another member than `node` has this address, as during a replacement.
    pub(in crate::raft) fn has_other_member_at(&self, node: u64, address: &str) -> bool {
        let found = self.metrics.read(|metrics| {
            let mut members = metrics.membership_config.membership().nodes();
            members.any(|(id, record)| *id != node && record.peer_address == address)
        });
        found.unwrap_or(false)
    }

    /// Whether an open call to `address` may carry this request. It must end before the entry that moves its receiver.
    pub(in crate::raft) fn may_send(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        node: u64,
        address: &str,
    ) -> bool {
        let newest = request.entries.iter().rev().find_map(|entry| {
            let EntryPayload::Membership(membership) = &entry.payload else {
                return None;
            };
            Some((entry.log_id, address_in(membership, node)?))
        });
        let Some((entry, address_there)) = newest else {
            return true;
        };
        // The metrics show a new entry a moment after Raft has started to send it.
        let shown = self
            .metrics
            .read(|metrics| *metrics.membership_config.log_id());
        (address_there == address || shown.flatten() >= Some(entry))
            && self.address_to_call(node, address).as_deref() == Some(address)
    }

    pub(in crate::raft) fn caller_address(&self, node: u64) -> CallerAddress {
        let found = self.metrics.read(|metrics| {
            let committed = &metrics.committed_membership_config;
            let latest = metrics.membership_config.membership();
            let address = address_in(committed.membership(), node).or(address_in(latest, node));
            CallerAddress {
                committed: committed.log_id().map(to_log_id),
                has_members: latest.nodes().next().is_some(),
                address: address.map(str::to_owned),
            }
        });
        found.unwrap_or_default()
    }

    pub(in crate::raft) fn own_committed_address(&self) -> Option<CommittedAddress> {
        self.metrics.read(|metrics| {
            let committed = &metrics.committed_membership_config;
            Some(CommittedAddress {
                membership: to_log_id((*committed.log_id())?),
                address: address_in(committed.membership(), self.node_id)?.to_owned(),
            })
        })?
    }
}
