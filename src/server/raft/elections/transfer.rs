//! Transfers the leadership to a voter that can serve.
//!
//! During a transfer, openraft accepts no proposals and sends no heartbeats. If the chosen node has not taken over after an
//! election timeout, the leader requests pre-votes like any other voter.

use std::{sync::Arc, time::Instant};

use tokio::time::{Instant as Deadline, timeout_at};

use super::successor::Occasion;
use crate::raft::{
    ChangeError, LeaderHint,
    adapter::Raft,
    base::{ShutdownReason, refusal, unknown_outcome},
    disk::Disk,
    identity::LocalNode,
    liveness::{LeaderView, LiveMembers},
    network::Network,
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

    /// Transfers leadership to a voter; by default, to the best one. Returns the new leader.
    pub(in crate::raft) async fn transfer_leader(
        &self,
        to: Option<u64>,
        deadline: Instant,
    ) -> Result<LeaderHint, ChangeError> {
        match to {
            Some(to) => self.transfer_to_named(to, deadline).await,
            None => self.transfer_to_best(deadline).await,
        }
    }

    async fn transfer_to_best(&self, deadline: Instant) -> Result<LeaderHint, ChangeError> {
        let view = self.wait_for_successor(Occasion::Request, deadline).await?;
        let Some(preferred) = self.successor(Occasion::Request, &view, None) else {
            return Err(refusal(
                "there is no other voter alive that could lead, and that has caught up",
            ));
        };
        view.check_can_elect(self.can_vote())?;
        let (view, links) = self.test_links(view, preferred, deadline).await?;
        let to = self.successor(Occasion::Request, &view, links.as_ref());
        let to = to.ok_or_else(|| has_broken_links(preferred))?;
        self.record_giving_way();
        self.transfer_to(to, true, deadline).await
    }

    async fn transfer_to_named(
        &self,
        to: u64,
        deadline: Instant,
    ) -> Result<LeaderHint, ChangeError> {
        let can_take_over = |view: &LeaderView| {
            !view.members.nodes.contains_key(&to)
                || view.alive.contains(&to) && view.check_can_elect(self.can_vote()).is_ok()
        };
        let view = self.live.wait_for_view(can_take_over, deadline).await?;
        if !view.members.nodes.contains_key(&to) {
            return Err(ChangeError::NoSuchNode(to));
        }
        if to == self.local.node_id() {
            let hint = self.live.leader().leader_hint(to);
            return hint.ok_or(ChangeError::NoSuchNode(to));
        }
        if view.reply(to).is_some_and(|reply| reply.avoids_leading) {
            return Err(refusal(format!(
                "node {to} has the setting avoid_leading, and would hand over again: name another node"
            )));
        }
        view.check_can_lead(to)?;
        view.check_can_elect(self.can_vote())?;
        let (view, links) = self.test_links(view, to, deadline).await?;
        view.check_can_lead(to)?;
        let accepted = self.successors(Occasion::Request, &view, links.as_ref());
        if accepted.iter().all(|(id, _)| *id != to) {
            return Err(has_broken_links(to));
        }
        self.transfer_to(to, false, deadline).await
    }

    pub(super) fn can_vote(&self) -> bool {
        self.disk.can_store()
    }

    /// Keeps a successor that avoids leading from returning the leadership.
    pub(super) fn record_giving_way(&self) {
        let succession = self.live.liveness().succession();
        succession.record_giving_way(self.local.now().into_std());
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
}

fn has_broken_links(node: u64) -> ChangeError {
    refusal(format!(
        "node {node} could not serve, because calls between it and a majority of the voters fail: check \
         firewalls and the MTU"
    ))
}
