//! Collects the status of a node from Raft's metrics and from the groups.

use openraft::async_runtime::watch::WatchReceiver;

use crate::raft::{
    MemberStatus, Status,
    adapter::{FloorGate, Raft, matched, to_log_id},
    identity::{LocalNode, Participation},
    liveness::{CurrentLeader, last_contact},
    proposals::Proposer,
};

pub(super) fn collect_status(
    raft: &Raft,
    local: &LocalNode,
    leader: &CurrentLeader,
    proposer: &Proposer,
) -> Status {
    let leadership = leader.latest();
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let membership = metrics.membership_config.membership();
    let voters: Vec<u64> = membership.voter_ids().collect();
    let members = membership.nodes().map(|(id, record)| MemberStatus {
        node_id: *id,
        record: record.clone(),
        is_voter: voters.contains(id),
        matched: matched(&metrics, *id).map(to_log_id),
        last_contact: last_contact(&metrics, *id),
    });
    Status {
        cluster: local.cluster(),
        node_id: local.node_id(),
        instance: local.instance(),
        boots: local.boots(),
        leadership,
        last_log_index: metrics.last_log_index,
        // A lagging node knows of more committed entries than it has.
        committed: metrics
            .cluster_committed
            .max(metrics.local_committed)
            .map(to_log_id),
        applied: metrics.last_applied.map(to_log_id),
        snapshot: metrics.snapshot.map(to_log_id),
        purged: metrics.purged.map(to_log_id),
        members: members.collect(),
        elections: leader.elections(),
        proposals_in_flight: proposer.in_flight(),
    }
}

/// Why this node does not take part in a cluster, or issues no tokens in a new one.
pub(super) fn why_no_part(participation: &Participation, floor_gate: &FloorGate) -> Option<String> {
    participation
        .why_no_part()
        .or_else(|| floor_gate.obstacle())
}
