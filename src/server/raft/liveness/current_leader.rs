//! Watches Raft: fatal errors, due snapshots and leadership. Also collects the node's status.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use openraft::{
    Instant as _, RaftMetrics, ServerState, async_runtime::watch::WatchReceiver, errors::Fatal,
    metrics::RaftServerMetrics,
};
use tokio::sync::{Notify, watch};

use super::{
    AppliedMembership, FatalError, FatalKind, LeaderHint, Leadership, MemberStatus,
    MembershipCheck, Role, Status,
    network::LocalNode,
    node::{Inner, RaftNode},
    shutdown::ShutdownReason,
    state_machine::Raft,
    types::{TypeConfig, to_log_id},
};
use crate::store::{AddNodeHelp, SharedStore, StoreErrorKind};

/// Ticks resume this soon after a slow write, which is well before any election timeout.
const BLOCKED_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Returns why Raft stopped. The store knows best, then the state machine, then Raft itself.
pub(super) fn shutdown_cause(
    fatal: &Fatal<TypeConfig>,
    shutdown_reason: &ShutdownReason,
    store: &SharedStore,
) -> FatalError {
    if let Some(failure) = store.failure().borrow().clone() {
        let kind = storage_kind(failure.kind);
        return FatalError {
            kind,
            message: failure.to_string(),
        };
    }
    if let Some(reason) = shutdown_reason.get() {
        return reason;
    }
    let message = match fatal {
        Fatal::StorageError(error) => format!("Raft stopped itself: {error}"),
        Fatal::Panicked => "Raft stopped itself: a task of it panicked".to_owned(),
        Fatal::Stopped => "Raft stopped".to_owned(),
    };
    FatalError {
        kind: FatalKind::Raft,
        message,
    }
}

fn storage_kind(failure: StoreErrorKind) -> FatalKind {
    match failure {
        StoreErrorKind::DiskFull => FatalKind::DiskFull,
        StoreErrorKind::Damaged | StoreErrorKind::Io | StoreErrorKind::Closed => {
            FatalKind::StorageDamaged
        }
        // The store still works, but Raft made an invalid request.
        StoreErrorKind::Invalid | StoreErrorKind::Superseded => FatalKind::Raft,
    }
}

/// Sets the shutdown reason when Raft or the store stops, or when this node was removed from its cluster.
pub(super) async fn watch_for_shutdown(
    raft: Raft,
    shutdown_reason: ShutdownReason,
    store: SharedStore,
    mut applied_membership: watch::Receiver<Arc<AppliedMembership>>,
) {
    // This channel reports few changes, and closes when Raft stops.
    let mut raft_metrics = raft.server_metrics();
    let mut failure = store.failure();
    let identity = store.identity();
    loop {
        let membership_check = applied_membership
            .borrow_and_update()
            .check(identity.node_id, identity.instance);
        // A leader that removed itself first hands over its leadership.
        if membership_check == MembershipCheck::Removed
            && raft_metrics.borrow_and_update().state != ServerState::Leader
        {
            let id = identity.node_id;
            let why = "was removed from its cluster, and node ids are never reused";
            return shutdown_reason.set_identity_error(format!("node {id} {why}: {AddNodeHelp}"));
        }
        tokio::select! {
            changed = raft_metrics.changed() => if changed.is_err() {
                let fatal = raft.metrics().borrow_watched().running_state.clone().err();
                let error = shutdown_cause(&fatal.unwrap_or(Fatal::Stopped), &shutdown_reason, &store);
                return shutdown_reason.set(error.kind, error.message);
            },
            // The value stays locked until it is dropped, and the next lines read it again.
            Ok(()) = async { failure.wait_for(Option::is_some).await.map(drop) } => {
                let error = shutdown_cause(&Fatal::Stopped, &shutdown_reason, &store);
                return shutdown_reason.set(error.kind, error.message);
            }
            // The sender lives as long as Raft.
            _ = applied_membership.changed() => {}
        }
    }
}

pub(super) async fn trigger_snapshots(raft: Raft, snapshot_due: Arc<Notify>) {
    loop {
        snapshot_due.notified().await;
        if raft.trigger().snapshot().await.is_err() {
            return;
        }
    }
}

/// Stops openraft's clock ticks while it waits for the disk. They would fill its queue within minutes, and it would then
/// wait forever to add its own message.
pub(super) async fn pause_ticks(node: RaftNode) {
    let mut was_blocked = false;
    loop {
        tokio::time::sleep(BLOCKED_CHECK_INTERVAL).await;
        let disk = &node.inner.local.disk;
        // It may also wait for the state machine, behind a stuck audit log. A leader needs its ticks for heartbeats.
        let is_leader = node.inner.leadership.borrow().role == Role::Leader;
        let is_blocked = disk.blocks_raft() || (disk.is_stuck() && !is_leader);
        node.inner
            .raft
            .runtime_config()
            .tick(!(was_blocked && is_blocked));
        was_blocked = is_blocked;
    }
}

/// Publishes changes of leadership, and counts new terms.
pub(super) async fn watch_leadership(node: RaftNode, published: watch::Sender<Leadership>) {
    let Inner {
        raft,
        local,
        elections,
        ..
    } = &*node.inner;
    let mut metrics = raft.server_metrics();
    let mut announced = local.announced_leader.subscribe();
    announced.mark_changed();
    loop {
        tokio::select! {
            changed = metrics.changed() => if changed.is_err() { return },
            // The sender lives as long as `local`.
            _ = announced.changed() => {}
        }
        let now = leadership(raft, local);
        let before = published.borrow().clone();
        if before == now {
            continue;
        }
        if now.term > before.term {
            elections.fetch_add(1, Ordering::Relaxed);
        }
        log_change(&before, &now);
        published.send_replace(now);
    }
}

fn log_change(before: &Leadership, now: &Leadership) {
    let leader = now.leader.as_ref().map(|leader| leader.node_id);
    if leader != before.leader.as_ref().map(|leader| leader.node_id) || now.term != before.term {
        let role = now.role.as_str();
        match leader {
            Some(leader) => tracing::info!(term = now.term, leader, role, "a leader is known"),
            None => tracing::info!(term = now.term, role, "no leader is known"),
        }
    } else if now.role != before.role {
        tracing::info!(
            term = now.term,
            role = now.role.as_str(),
            "the role changed"
        );
    }
}

/// Who leads according to Raft, or according to a newer heartbeat that Raft has not seen because it waits for the disk.
pub(super) fn leadership(raft: &Raft, local: &LocalNode) -> Leadership {
    let announced = *local.announced_leader.borrow();
    // openraft updates `raft.metrics()` a moment after these, which are the ones that report changes.
    let metrics = raft.server_metrics();
    let metrics = metrics.borrow_watched();
    let (term, role, leader) = match (
        announced.filter(|vote| *vote > metrics.vote),
        role(&metrics),
    ) {
        (Some(vote), Role::Follower | Role::Candidate | Role::Leader) => (
            vote.leader_id.term,
            Role::Follower,
            Some(vote.leader_id.voted_for),
        ),
        (_, role) => (metrics.vote.leader_id.term, role, metrics.current_leader),
    };
    let leader = leader.map(|id| {
        let record = metrics.membership_config.membership().get_node(&id);
        record.map_or_else(
            || LeaderHint::unknown(id),
            |record| LeaderHint::new(id, record),
        )
    });
    Leadership { term, role, leader }
}

fn role(metrics: &RaftServerMetrics<TypeConfig>) -> Role {
    if metrics.membership_config.log_id().is_none() {
        return Role::Forming;
    }
    match metrics.state {
        ServerState::Learner => Role::Learner,
        ServerState::Follower => Role::Follower,
        ServerState::Candidate => Role::Candidate,
        ServerState::Leader => Role::Leader,
        ServerState::Shutdown => Role::Follower,
    }
}

impl RaftNode {
    /// Everything that this node knows about itself and its cluster.
    #[must_use]
    pub fn status(&self) -> Status {
        collect_status(&self.inner)
    }
}

pub(super) fn collect_status(inner: &Inner) -> Status {
    let leadership = leadership(&inner.raft, &inner.local);
    let metrics = inner.raft.metrics();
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
        cluster: inner.local.cluster(),
        node_id: inner.local.node_id,
        instance: inner.local.instance,
        boots: inner.local.boot,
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
        elections: inner.elections.load(Ordering::Relaxed),
        proposals_in_flight: inner.proposal_limits.in_flight(),
    }
}

/// The last entry that a member is known to have (Raft's `matchIndex`). Known only to the leader.
pub(super) fn matched(
    metrics: &RaftMetrics<TypeConfig>,
    id: u64,
) -> Option<openraft::alias::LogIdOf<TypeConfig>> {
    metrics.replication.as_ref()?.get(&id).copied().flatten()
}

/// How long ago the leader sent the last message that a member has answered. Zero for the leader itself.
pub(super) fn last_contact(metrics: &RaftMetrics<TypeConfig>, id: u64) -> Option<Duration> {
    let heartbeats = metrics.heartbeat.as_ref()?;
    if id == metrics.id {
        return Some(Duration::ZERO);
    }
    let sent = (*heartbeats.get(&id)?)?.into_inner();
    Some(sent.elapsed())
}
