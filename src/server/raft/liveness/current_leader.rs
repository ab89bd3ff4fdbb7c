//! Who leads, as far as this node knows, and where to send a caller if it is another node.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use openraft::{
    ServerState, async_runtime::watch::WatchReceiver, errors::ForwardToLeader,
    metrics::RaftServerMetrics,
};
use tokio::sync::watch;

use super::record::Liveness;
use crate::raft::{
    LeaderHint, Leadership, NodeRecord, Role,
    adapter::{Raft, TypeConfig, leader_of_saved_term},
    disk::Disk,
    identity::LocalNode,
};

pub(in crate::raft) struct CurrentLeader {
    raft: Raft,
    local: Arc<LocalNode>,
    disk: Arc<Disk>,
    liveness: Arc<Liveness>,
    /// The task has the only sender, so this channel closes when the node stops.
    published: watch::Receiver<Leadership>,
    elections: AtomicU64,
}

impl CurrentLeader {
    /// Also returns the task that publishes the changes.
    pub(in crate::raft) fn new(
        raft: Raft,
        local: Arc<LocalNode>,
        disk: Arc<Disk>,
        liveness: Arc<Liveness>,
    ) -> (Arc<Self>, impl Future<Output = ()>) {
        let (sender, published) = watch::channel(read_leadership(&raft, &liveness));
        let leader = Arc::new(Self {
            raft,
            local,
            disk,
            liveness,
            published,
            elections: AtomicU64::new(0),
        });
        (Arc::clone(&leader), leader.publish(sender))
    }

    /// Publishes changes of leadership, and counts new terms.
    async fn publish(self: Arc<Self>, published: watch::Sender<Leadership>) {
        let mut metrics = self.raft.server_metrics();
        let mut announced = self.liveness.watch_announced_leader();
        announced.mark_changed();
        loop {
            tokio::select! {
                changed = metrics.changed() => if changed.is_err() { return },
                // The sender lives as long as `self`.
                _ = announced.changed() => {}
            }
            let now = self.latest();
            let before = published.borrow().clone();
            if before == now {
                continue;
            }
            if now.term > before.term {
                self.elections.fetch_add(1, Ordering::Relaxed);
            }
            log_change(&before, &now);
            published.send_replace(now);
        }
    }

    /// The present leadership. The published one follows it a moment later.
    pub(in crate::raft) fn latest(&self) -> Leadership {
        read_leadership(&self.raft, &self.liveness)
    }

    pub(in crate::raft) fn subscribe(&self) -> watch::Receiver<Leadership> {
        self.published.clone()
    }

    /// The published leader, which may be this node.
    pub(in crate::raft) fn hint(&self) -> Option<LeaderHint> {
        self.published.borrow().leader.clone()
    }

    pub(in crate::raft) fn term(&self) -> u64 {
        self.published.borrow().term
    }

    pub(in crate::raft) fn role(&self) -> Role {
        self.published.borrow().role
    }

    /// How many new terms this node has seen since it started.
    pub(in crate::raft) fn elections(&self) -> u64 {
        self.elections.load(Ordering::Relaxed)
    }

    /// Whether this node has left the term that Raft's metrics show. A call to Raft would wait for the disk.
    pub(in crate::raft) fn is_saving_later_vote(&self) -> bool {
        self.disk.blocks_raft()
            && self.local.term()
                > self
                    .raft
                    .server_metrics()
                    .borrow_watched()
                    .vote
                    .leader_id
                    .term
    }

    /// Reads a member's record from the latest membership in this node's log.
    pub(in crate::raft) fn member_record<T>(
        &self,
        id: u64,
        read: impl FnOnce(&NodeRecord) -> T,
    ) -> Option<T> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics
            .membership_config
            .membership()
            .get_node(&id)
            .map(read)
    }

    pub(in crate::raft) fn leader_hint(&self, id: u64) -> Option<LeaderHint> {
        let hint = self.member_record(id, |record| LeaderHint::new(id, record));
        Some(hint.unwrap_or_else(|| LeaderHint::unknown(id)))
    }

    /// The node to use instead. Raft may name this node itself during a leadership transfer, or after it lost
    /// its quorum; the hint is then `None`.
    pub(in crate::raft) fn redirect_hint(
        &self,
        forward: &ForwardToLeader<TypeConfig>,
    ) -> Option<LeaderHint> {
        self.other_leader(forward.leader_id)
    }

    /// The named leader, or else the last known one, unless it is this node.
    pub(in crate::raft) fn other_leader(&self, named: Option<u64>) -> Option<LeaderHint> {
        let own = self.local.node_id();
        let named_leader = named.and_then(|id| self.leader_hint(id));
        let last_known = || self.hint();
        named_leader
            .or_else(last_known)
            .filter(|leader| leader.node_id != own)
    }
}

/// Who leads according to Raft, or according to a newer heartbeat that Raft has not seen because it waits for the disk.
fn read_leadership(raft: &Raft, liveness: &Liveness) -> Leadership {
    let announced = liveness.announced_leader();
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
        (_, role) => (
            metrics.vote.leader_id.term,
            role,
            leader_of_saved_term(&metrics),
        ),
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
