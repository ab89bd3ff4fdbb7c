//! Leadership transfers.

use std::time::Instant;

use tokio::time::{Instant as Deadline, timeout_at};

use super::{
    ChangeError, LeaderHint,
    leader_view::{LeaderView, refusal, unknown_outcome},
    node::RaftNode,
};

impl RaftNode {
    /// Transfers leadership to a voter; by default, to the most up-to-date one. Returns the new leader.
    pub async fn transfer_leader(
        &self,
        to: Option<u64>,
        deadline: Instant,
    ) -> Result<LeaderHint, ChangeError> {
        let own_id = self.inner.local.node_id;
        let can_take_over = |view: &LeaderView| match to {
            Some(id) => view.alive.contains(&id) || !view.members.nodes.contains_key(&id),
            None => view.most_up_to_date_other().is_some(),
        };
        let view = self.wait_for_view(can_take_over, deadline).await?;
        let is_any_target = to.is_none();
        let to = to
            .or_else(|| view.most_up_to_date_other())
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
