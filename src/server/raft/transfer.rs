//! Leadership transfers: on request, and when the leader's disk is stuck or nearly full.

use std::time::{Duration, Instant};

use tokio::time::{Instant as Deadline, sleep, timeout_at};

use super::{
    ChangeError, LeaderHint, Leadership,
    leader_view::{LeaderView, refusal, unknown_outcome},
    node::RaftNode,
};
use crate::peer_v1::DiskState;

const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long free space must stay low. Nodes check it once a second, and their disks often fill up together.
const SPACE_LOW_DELAY: Duration = Duration::from_millis(1_500);

/// The pause after a failed hand-over, because each one interrupts the cluster.
const HAND_OVER_PAUSE: Duration = Duration::from_secs(10);

/// Hands the leadership over while this node's disk is stuck or nearly full. Only a voter whose disk works takes over,
/// so the leadership stays here if all have the same fault.
pub(super) async fn hand_over_on_disk_faults(node: RaftNode) {
    let local = &node.inner.local;
    let mut leadership = node.leadership();
    while Leadership::wait_until_leader(&mut leadership)
        .await
        .is_some()
    {
        let state = local.disk.state();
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
        let deadline = (local.now() + local.config.timing.disk_reply_timeout()).into_std();
        let view = node.wait_for_view(|view| node.healthy_successor(view).is_some(), deadline);
        let successor = view
            .await
            .ok()
            .and_then(|view| node.healthy_successor(&view));
        let Some(to) = successor.filter(|_| local.disk.state() == state) else {
            continue;
        };
        tracing::warn!(
            disk,
            to,
            "handing the leadership over because of this node's disk"
        );
        if let Err(error) = node.transfer_to(to, false, deadline).await {
            tracing::warn!(%error, "could not transfer leadership");
            sleep(HAND_OVER_PAUSE).await;
        }
    }
}

impl RaftNode {
    /// Transfers leadership to a voter; by default, to the most up-to-date one of those whose disks work. Returns the
    /// new leader.
    pub async fn transfer_leader(
        &self,
        to: Option<u64>,
        deadline: Instant,
    ) -> Result<LeaderHint, ChangeError> {
        let own_id = self.inner.local.node_id;
        let can_take_over = |view: &LeaderView| match to {
            Some(id) if !view.members.nodes.contains_key(&id) => true,
            Some(id) => view.alive.contains(&id) && view.check_can_elect(self.can_vote()).is_ok(),
            None => {
                view.alive.is_superset(&view.members.voters)
                    || self.healthy_successor(view).is_some()
            }
        };
        let view = self.wait_for_view(can_take_over, deadline).await?;
        let is_any_target = to.is_none();
        let to = to
            .or_else(|| view.best_successor())
            .ok_or_else(|| refusal("there is no other voter alive that could lead"))?;
        if !view.members.nodes.contains_key(&to) {
            return Err(ChangeError::NoSuchNode(to));
        }
        if to == own_id {
            return self
                .leader_hint(own_id)
                .ok_or(ChangeError::NoSuchNode(own_id));
        }
        view.check_can_lead(to)?;
        view.check_can_elect(self.can_vote())?;
        self.transfer_to(to, is_any_target, deadline).await
    }

    fn can_vote(&self) -> bool {
        self.inner.local.disk.can_store()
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
        let own_id = self.inner.local.node_id;
        let old_term = self.leadership().borrow().term;
        if self.inner.raft.trigger().transfer_leader(to).await.is_err() {
            return Err(ChangeError::Stopped);
        }
        let mut leadership = self.leadership();
        let new_leader = async {
            tokio::select! {
                now = leadership.wait_for(|now| now.term > old_term && now.leader.is_some()) => {
                    now.ok()?.leader.clone()
                }
                // A removed node, for example, no longer learns who leads.
                _ = self.fatal() => None,
            }
        };
        match timeout_at(Deadline::from_std(deadline), new_leader).await {
            Ok(Some(leader))
                if leader.node_id == to || is_any_target && leader.node_id != own_id =>
            {
                Ok(leader)
            }
            Ok(Some(_)) => Err(unknown_outcome("another node took over instead")),
            Ok(None) => Err(unknown_outcome("this node stopped in the meantime")),
            Err(_) => Err(unknown_outcome("no other node took over in time")),
        }
    }
}
