//! Leadership transfers: on request, and when the leader's disk is stuck or nearly full.
//!
//! During a transfer, openraft accepts no proposals and sends no heartbeats. If the chosen node has not taken over after an
//! election timeout, the leader campaigns again.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use openraft::{
    RaftNetworkFactory as _, RaftNetworkV2 as _, network::RPCOption, raft::TransferLeaderRequest,
};
use tokio::time::{Instant as Deadline, sleep, timeout_at};

use crate::{
    peer_v1::DiskState,
    raft::{
        ChangeError, LeaderHint, Leadership,
        adapter::{NO_NODE, Raft, Vote},
        base::{ShutdownReason, refusal, unknown_outcome},
        disk::Disk,
        identity::LocalNode,
        liveness::{LeaderView, LiveMembers},
        network::Network,
    },
};

const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long free space must stay low. Nodes check it once a second, and their disks often fill up together.
const SPACE_LOW_DELAY: Duration = Duration::from_millis(1_500);

/// The pause after a failed hand-over, because each one interrupts the cluster.
const HAND_OVER_PAUSE: Duration = Duration::from_secs(10);

/// Starts transfers. Clones belong to the same node.
#[derive(Clone)]
pub(in crate::raft) struct Transfers {
    raft: Raft,
    local: Arc<LocalNode>,
    disk: Arc<Disk>,
    network: Network,
    live: Arc<LiveMembers>,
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
                    || self.healthy_successor(view).is_some()
            }
        };
        let view = self.live.wait_for_view(can_take_over, deadline).await?;
        let is_any_target = to.is_none();
        let to = to
            .or_else(|| view.best_successor())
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
        self.transfer_to(to, is_any_target, deadline).await
    }

    fn can_vote(&self) -> bool {
        self.disk.can_store()
    }

    /// A voter whose disk works, and that can be elected now.
    fn healthy_successor(&self, view: &LeaderView) -> Option<u64> {
        let id = view.best_successor()?;
        view.check_can_lead(id).ok()?;
        view.check_can_elect(self.can_vote()).ok()?;
        (view.disk(id) == DiskState::Working).then_some(id)
    }

    /// Asks a voter to campaign, and waits for the next leader. With `is_any_target`, any other node may win.
    async fn transfer_to(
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

    /// Hands the leadership over while this node's disk is stuck or nearly full. Only a voter whose disk works takes over,
    /// so the leadership stays here if all have the same fault.
    pub(in crate::raft) async fn hand_over_on_disk_faults(self) {
        let local = &self.local;
        let mut leadership = self.live.leader().subscribe();
        while Leadership::wait_until_leader(&mut leadership)
            .await
            .is_some()
        {
            let state = self.disk.state();
            let (disk, delay) = match state {
                DiskState::Stuck => ("stuck", DISK_CHECK_INTERVAL),
                DiskState::SpaceLow => ("nearly full", SPACE_LOW_DELAY),
                DiskState::Unspecified | DiskState::Working | DiskState::Slow => {
                    sleep(DISK_CHECK_INTERVAL).await;
                    continue;
                }
            };
            // After a pause of the whole process, a sync looks old for a moment.
            sleep(delay).await;
            let deadline = (local.now() + local.timing().disk_reply_timeout()).into_std();
            let view = self
                .live
                .wait_for_view(|view| self.healthy_successor(view).is_some(), deadline);
            let Some(view) = view.await.ok().filter(|_| self.disk.state() == state) else {
                continue;
            };
            let Some(to) = self.healthy_successor(&view) else {
                if view.check_can_elect(self.can_vote()).is_err() {
                    self.release_followers(&view).await;
                }
                continue;
            };
            tracing::warn!(
                disk,
                to,
                "handing the leadership over because of this node's disk"
            );
            if let Err(error) = self.transfer_to(to, false, deadline).await {
                tracing::warn!(%error, "could not transfer leadership");
                sleep(HAND_OVER_PAUSE).await;
            }
        }
    }

    /// Lets the followers campaign, because this leader can commit nothing. The voters that do not answer it may be dead, or
    /// only cut off from it. Pre-votes find that out: if they fail, the term continues, and this node still serves reads.
    async fn release_followers(&self, view: &LeaderView) {
        let own_id = self.local.node_id();
        let vote = Vote::new_committed(self.live.leader().term(), own_id);
        let followers = view.members.voters.intersection(&view.alive);
        let calls = followers.filter(|id| **id != own_id).map(async |id| {
            let mut peer = self
                .network
                .clone()
                .new_heartbeat_client(*id, &view.members.nodes[id])
                .await;
            let request = TransferLeaderRequest::new(vote, NO_NODE, None);
            // The transport has its own timeouts.
            let released = peer
                .transfer_leader(request, RPCOption::new(Duration::ZERO))
                .await;
            tracing::debug!(peer = id, ?released, "asked a follower to campaign");
        });
        join_all(calls).await;
    }
}
