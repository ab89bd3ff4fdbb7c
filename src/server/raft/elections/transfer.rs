//! Transfers the leadership to a voter that can serve.
//!
//! During a transfer, openraft accepts no proposals and sends no heartbeats. If the chosen node has not taken over after an
//! election timeout, the leader requests pre-votes like any other voter.

use std::{collections::BTreeSet, sync::Arc, time::Instant};

use tokio::time::{Instant as Deadline, timeout_at};

use crate::{
    peer_v1::DiskState,
    raft::{
        ChangeError, LeaderHint,
        adapter::Raft,
        base::{ShutdownReason, refusal, unknown_outcome},
        disk::Disk,
        identity::LocalNode,
        liveness::{LeaderView, LiveMembers, Members},
        network::Network,
    },
};

/// Starts transfers. Clones belong to the same node.
#[derive(Clone)]
pub(in crate::raft) struct Transfers {
    pub(super) raft: Raft,
    pub(super) local: Arc<LocalNode>,
    pub(super) disk: Arc<Disk>,
    pub(super) network: Network,
    pub(super) live: Arc<LiveMembers>,
    shutdown_reason: ShutdownReason,
}

impl Transfers {
    pub(in crate::raft) fn new(
        raft: Raft,
        local: Arc<LocalNode>,
        disk: Arc<Disk>,
        network: Network,
        live: Arc<LiveMembers>,
        shutdown_reason: ShutdownReason,
    ) -> Self {
        Self {
            raft,
            local,
            disk,
            network,
            live,
            shutdown_reason,
        }
    }

    /// Transfers leadership to a voter; by default, to the most up-to-date one of those whose disks work. Returns the
    /// new leader.
    pub(in crate::raft) async fn transfer_leader(
        &self,
        to: Option<u64>,
        deadline: Instant,
    ) -> Result<LeaderHint, ChangeError> {
        let own_id = self.local.node_id();
        let can_take_over = |view: &LeaderView| match to {
            Some(id) if !view.members.nodes.contains_key(&id) => true,
            Some(id) => view.alive.contains(&id) && view.check_can_elect(self.can_vote()).is_ok(),
            None => {
                view.alive.is_superset(&view.members.voters)
                    || self.healthy_successor(view, &view.members.voters).is_some()
            }
        };
        let view = self.live.wait_for_view(can_take_over, deadline).await?;
        let is_any_target = to.is_none();
        let to = to
            .or_else(|| view.best_successor(&view.members.voters))
            .ok_or_else(|| refusal("there is no other voter alive that could lead"))?;
        if !view.members.nodes.contains_key(&to) {
            return Err(ChangeError::NoSuchNode(to));
        }
        if to == own_id {
            return self
                .live
                .leader()
                .leader_hint(own_id)
                .ok_or(ChangeError::NoSuchNode(own_id));
        }
        view.check_can_lead(to)?;
        view.check_can_elect(self.can_vote())?;
        let mut candidates = self.best_connected(&view.members, to, deadline).await;
        if !is_any_target || candidates.contains(&to) {
            candidates.retain(|id| *id == to);
        }
        let view = self.live.recent_view()?;
        let Some(to) = view.best_successor(&candidates) else {
            return Err(refusal(format!(
                "node {to} could not serve, because calls between it and a majority of the voters fail: check \
                 firewalls and the MTU"
            )));
        };
        view.check_can_lead(to)?;
        self.transfer_to(to, is_any_target, deadline).await
    }

    pub(super) fn can_vote(&self) -> bool {
        self.disk.can_store()
    }

    /// One of these voters whose disk works, and that can be elected now.
    pub(super) fn healthy_successor(
        &self,
        view: &LeaderView,
        voters: &BTreeSet<u64>,
    ) -> Option<u64> {
        let id = view.best_successor(voters)?;
        view.check_can_lead(id).ok()?;
        view.check_can_elect(self.can_vote()).ok()?;
        (view.disk(id) == DiskState::Working).then_some(id)
    }

    /// Asks a voter to campaign, and waits for the next leader. With `is_any_target`, any other node may win.
    pub(super) async fn transfer_to(
        &self,
        to: u64,
        is_any_target: bool,
        deadline: Instant,
    ) -> Result<LeaderHint, ChangeError> {
        let own_id = self.local.node_id();
        let old_term = self.live.leader().term();
        tracing::info!(to, "asking another node to take over");
        let started = self.raft.trigger().transfer_leader(to).await;
        started.map_err(|_| ChangeError::Stopped)?;
        let mut leadership = self.live.leader().subscribe();
        let new_leader = async {
            tokio::select! {
                now = leadership.wait_for(|now| now.term > old_term && now.leader.is_some()) => {
                    now.ok()?.leader.clone()
                }
                // A removed node, for example, no longer learns who leads.
                _ = self.shutdown_reason.wait() => None,
            }
        };
        match timeout_at(Deadline::from_std(deadline), new_leader).await {
            Ok(Some(leader))
                if leader.node_id == to || is_any_target && leader.node_id != own_id =>
            {
                Ok(leader)
            }
            Ok(Some(leader)) if leader.node_id == own_id => Err(refusal(format!(
                "node {to} did not win the election, and node {own_id} leads again: check that node {to} can reach \
                 the other voters"
            ))),
            Ok(Some(_)) => Err(unknown_outcome("another node took over instead")),
            Ok(None) => Err(unknown_outcome("this node stopped in the meantime")),
            Err(_) => Err(unknown_outcome("no other node took over in time")),
        }
    }

    /// The voters that may take over, because no other one has better links. A quick test is enough if `preferred` is one
    /// of them, so a silent node causes little delay.
    pub(super) async fn best_connected(
        &self,
        members: &Members,
        preferred: u64,
        deadline: Instant,
    ) -> BTreeSet<u64> {
        // The two tests together take at most half of the time.
        let limit_max = deadline.saturating_duration_since(self.local.now().into_std()) / 8;
        let test = |limit| self.network.test_links(members, limit_max.min(limit));
        let timing = self.local.timing();
        if limit_max < timing.election_min {
            // A test would measure the distance.
            return members.voters.clone();
        }
        let quick = test(timing.election_min).await;
        let best = quick.best_connected();
        if best.contains(&preferred) && quick.is_callable(preferred) {
            return best;
        }
        test(timing.hello_timeout()).await.best_connected()
    }
}
