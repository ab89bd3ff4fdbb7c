//! Adds, promotes and removes members. Every change of the membership goes through `change_members` here.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use fencepost_core::limits::{MEMBERS_MAX, NODE_ADDRESS_BYTES_MAX};
use futures_util::{FutureExt, future::join_all};
use openraft::{
    ChangeMembers,
    errors::{ChangeMembershipError, ClientWriteError, ForwardReason, RaftError},
    raft::Precondition,
};
use tokio::time::{Instant as Deadline, timeout_at};

use super::MemberChanges;
use crate::{
    raft::{
        ChangeError, NodeRecord,
        adapter::{EntryPayload, RaftLogId, RaftMembership},
        base::{refusal, unknown_outcome},
        liveness::{LeaderView, Members},
        network::{Answers, HelloError, PeerIntroduction, is_valid_address},
    },
    store::ENTRY_BYTES_MAX,
};

const _: () = {
    // Each node has its id, the same id as a voter, its instance, and two addresses with their lengths.
    let node = 8 + 8 + 16 + 2 * (4 + NODE_ADDRESS_BYTES_MAX);
    assert!(
        64 + MEMBERS_MAX * node <= ENTRY_BYTES_MAX,
        "every membership fits into an entry of the log"
    );
};

/// Pause before a change is retried that the leader could not start yet.
const CHANGE_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// How long the leader waits for a node that was only just started.
const START_TIMEOUT: Duration = Duration::from_secs(5);

impl MemberChanges {
    /// Adds a running, blank node as a learner, under an id that was never used. Returns its record in the
    /// membership.
    pub(in crate::raft) async fn add_node(
        &self,
        node_id: u64,
        peer_address: &str,
        deadline: Instant,
    ) -> Result<NodeRecord, ChangeError> {
        self.live.check_is_leader()?;
        self.check_can_add(node_id, peer_address)?;
        let reply = self.hello_when_started(peer_address, deadline);
        let reply = self
            .live
            .check_in_time(peer_address, deadline, reply)
            .await?;
        let peer = reply.map_err(|error| match error {
            HelloError::WrongPort { .. } => refusal(format!("{error}: give its peer address")),
            _ => refusal(format!(
                "{error}. Check the address, and that the node runs. Then add it again"
            )),
        })?;
        self.check_can_join(node_id, peer_address, &peer)?;
        let level = self
            .levels
            .check_new_member(peer_address, peer.level_max, deadline);
        let _level = level.await?;
        let record = NodeRecord {
            instance: peer.instance,
            peer_address: peer_address.to_owned(),
            client_address: peer.client_address,
        };
        let with_learner = |view: &LeaderView| {
            self.check_can_add(node_id, peer_address)?;
            let mut members = view.members.clone();
            members.nodes.insert(node_id, record.clone());
            Ok(Some(members))
        };
        self.change_members(with_learner, deadline).await?;
        tracing::info!(
            node = node_id,
            address = peer_address,
            "a learner was added"
        );
        Ok(record)
    }

    /// Sends a Hello call to the address of each other member.
    pub(super) async fn ask_members(&self, view: &LeaderView) -> Answers {
        let members = view.members.nodes.iter();
        let others = members.filter(|(id, _)| **id != self.local.node_id());
        let addresses: BTreeSet<_> = others.map(|(_, record)| &record.peer_address).collect();
        let calls = addresses.into_iter().map(async |address| {
            let answer = self.network.hello(address).await;
            Some((address.clone(), answer.ok()?))
        });
        join_all(calls).await.into_iter().flatten().collect()
    }

    /// Sends Hello calls until a node that was only just started answers.
    pub(super) async fn hello_when_started(
        &self,
        address: &str,
        deadline: Instant,
    ) -> Result<PeerIntroduction, HelloError> {
        // An open connection may lead to an earlier machine of that name.
        self.network.reconnect(address);
        // Leaves time to report that there is no answer.
        let now = self.local.now();
        let remaining = Deadline::from_std(deadline).saturating_duration_since(now);
        let answer_by = now + START_TIMEOUT.min(remaining / 2);
        loop {
            match self.network.hello(address).await {
                Err(HelloError::NoAnswer { .. }) if self.local.now() < answer_by => {
                    tokio::time::sleep(CHANGE_RETRY_INTERVAL).await;
                }
                reply => return reply,
            }
        }
    }

    pub(super) fn check_can_add(
        &self,
        node_id: u64,
        peer_address: &str,
    ) -> Result<(), ChangeError> {
        let membership = self.membership();
        if let Some(member) = membership.members.get(&node_id) {
            let next = if member.is_voter {
                String::new()
            } else {
                format!(
                    ", and has no vote yet: run `fencepost cluster promote {node_id}` once it has caught up"
                )
            };
            return Err(refusal(format!(
                "node {node_id} is a member already, at {}{next}",
                member.record.peer_address
            )));
        }
        if node_id == 0 {
            return Err(refusal("0 is not a node id: ids begin with 1"));
        }
        if membership.used_ids.contains(&node_id) {
            return Err(refusal(format!(
                "node id {node_id} was used before, and ids are never reused: choose another one"
            )));
        }
        if membership.members.len() >= MEMBERS_MAX {
            return Err(refusal(format!(
                "the cluster has {MEMBERS_MAX} members, and cannot have more"
            )));
        }
        check_address(peer_address)?;
        let has_room = self
            .view
            .read(|replica| replica.machine().has_room_for_node_id());
        if has_room == Some(false) {
            return Err(refusal("the cluster cannot remember another node id"));
        }
        Ok(())
    }

    fn check_can_join(
        &self,
        node_id: u64,
        peer_address: &str,
        peer: &PeerIntroduction,
    ) -> Result<(), ChangeError> {
        if peer.node_id != node_id {
            return Err(refusal(format!(
                "the node at {peer_address} has the id {}, not {node_id}",
                peer.node_id
            )));
        }
        if peer.issuer != self.local.config().issuer.as_str() {
            return Err(refusal(format!(
                "the node at {peer_address} serves the issuer `{}`, this cluster `{}`",
                peer.issuer,
                self.local.config().issuer
            )));
        }
        if let Some(cluster) = peer.cluster {
            return Err(refusal(format!(
                "the node at {peer_address} belongs to cluster {cluster} already: start it with an \
                 empty data directory"
            )));
        }
        if !peer.founders.is_empty() {
            return Err(refusal(format!(
                "the node at {peer_address} would form a new cluster: start it without turning `join` off"
            )));
        }
        Ok(())
    }

    /// Makes a learner that has caught up a voter.
    pub(in crate::raft) async fn promote(
        &self,
        node_id: u64,
        deadline: Instant,
    ) -> Result<(), ChangeError> {
        let with_vote = |view: &LeaderView| {
            let mut members = view.members.clone();
            if !members.nodes.contains_key(&node_id) {
                return Err(ChangeError::NoSuchNode(node_id));
            }
            if !members.voters.insert(node_id) {
                return Ok(None);
            }
            view.check_can_vote(node_id)?;
            Ok(Some(members))
        };
        if self.change_members(with_vote, deadline).await? {
            tracing::info!(node = node_id, "a learner was promoted");
        }
        Ok(())
    }

    /// Removes a node, alive or dead. Its id is never reused.
    pub(in crate::raft) async fn remove_node(
        &self,
        node_id: u64,
        deadline: Instant,
    ) -> Result<(), ChangeError> {
        let without_node = |view: &LeaderView| {
            let mut members = view.members.clone();
            if members.nodes.remove(&node_id).is_some() {
                members.voters.remove(&node_id);
                return Ok(Some(members));
            }
            if self.membership().used_ids.contains(&node_id) {
                return Ok(None);
            }
            Err(ChangeError::NoSuchNode(node_id))
        };
        if self.change_members(without_node, deadline).await? {
            tracing::info!(node = node_id, "a node was removed");
        }
        Ok(())
    }

    /// Applies `edit` to the record of each member, and commits the result in one entry if it differs. Returns whether it did.
    pub(super) async fn edit_records(
        &self,
        edit: impl Fn(&LeaderView, u64, &mut NodeRecord),
        deadline: Instant,
    ) -> Result<bool, ChangeError> {
        let plan = |view: &LeaderView| {
            let mut members = view.members.clone();
            for (id, record) in &mut members.nodes {
                edit(view, *id, record);
            }
            Ok((members.nodes != view.members.nodes).then_some(members))
        };
        // A change first waits for the members to answer, and usually there is nothing to change.
        Ok(plan(&self.live.recent_view()?)?.is_some()
            && self.change_members(plan, deadline).await?)
    }

    /// Makes one membership change. `plan` returns the new members, or `None` if there is nothing to change.
    /// Returns whether there was a change.
    ///
    /// It calls `plan` again whenever Raft cannot start the change yet: because another change is in
    /// progress, such as the initial membership, or because this leader has only just been elected.
    pub(super) async fn change_members(
        &self,
        plan: impl Fn(&LeaderView) -> Result<Option<Members>, ChangeError>,
        deadline: Instant,
    ) -> Result<bool, ChangeError> {
        let retry_until = self.live.checks_deadline(deadline);
        loop {
            let all_answer = |view: &LeaderView| view.alive.len() == view.members.nodes.len();
            let view = self.live.wait_for_view(all_answer, deadline).await?;
            // Uncommitted members may still be rolled back.
            if view.is_committed {
                let Some(next) = plan(&view)? else {
                    return Ok(false);
                };
                if self.propose_members(&view, next, deadline).await? {
                    return Ok(true);
                }
            }
            if self.local.now() + CHANGE_RETRY_INTERVAL >= retry_until {
                return Err(refusal(
                    "another membership change is in progress, or the leader has just been elected: try again",
                ));
            }
            tokio::time::sleep(CHANGE_RETRY_INTERVAL).await;
        }
    }

    /// Raft answers before it updates its metrics. The status and the next change read the members there.
    async fn wait_until_shown(&self, change: RaftLogId, deadline: Instant) {
        let wait = self.raft.wait(None);
        let shown = wait.metrics(
            |metrics| *metrics.membership_config.log_id() >= Some(change),
            "the new members",
        );
        // The change is committed, however the wait ends.
        drop(timeout_at(Deadline::from_std(deadline), shown).await);
    }

    /// Proposes new members. Returns false if Raft cannot start the change yet; nothing is written then.
    async fn propose_members(
        &self,
        view: &LeaderView,
        next: Members,
        deadline: Instant,
    ) -> Result<bool, ChangeError> {
        use ChangeMembershipError::{InProgress, UncommittedLeaderLog};
        // The old voters keep the leader in office, and the new ones commit the change.
        view.check_quorum(&view.members.voters)?;
        view.check_quorum(&next.voters)?;
        if self.local.now() >= Deadline::from_std(deadline) {
            return Err(refusal(
                "the deadline passed before the change was proposed: try again with a longer timeout",
            ));
        }
        let unchanged = Precondition::LastMembershipLogId {
            last_membership_log_id: view.membership_log_id,
        };
        let raft = &self.raft;
        // openraft changes the addresses of members only with `SetNodes`. It writes one entry, too.
        let write = if next.has_same_nodes(&view.members) {
            let nodes = ChangeMembers::SetNodes(next.nodes);
            raft.change_membership_if(nodes, false, [unchanged])
                .left_future()
        } else {
            let next = RaftMembership::new(vec![next.voters], next.nodes);
            let next = next.map_err(|error| refusal(error.to_string()))?;
            raft.append_membership(next, EntryPayload::Blank, [unchanged])
                .right_future()
        };
        let error = match timeout_at(Deadline::from_std(deadline), write).await {
            Ok(Ok(written)) => {
                self.wait_until_shown(written.log_id, deadline).await;
                return Ok(true);
            }
            Ok(Err(RaftError::APIError(error))) => error,
            Ok(Err(RaftError::Fatal(_))) => {
                return Err(unknown_outcome("this node stopped in the meantime"));
            }
            Err(_) => return Err(unknown_outcome("the deadline passed")),
        };
        match error {
            ClientWriteError::ForwardToLeader(forward)
                if forward.reason == ForwardReason::LeaseExpired =>
            {
                Ok(false)
            }
            ClientWriteError::ForwardToLeader(forward) => Err(ChangeError::NotLeader {
                hint: self.live.leader().redirect_hint(&forward),
            }),
            ClientWriteError::LogEntryDiscarded(_) => {
                Err(unknown_outcome("another leader took over in the meantime"))
            }
            ClientWriteError::PreconditionFailed(_)
            | ClientWriteError::ChangeMembershipError(InProgress(_) | UncommittedLeaderLog(_)) => {
                Ok(false)
            }
            ClientWriteError::ChangeMembershipError(error) => Err(refusal(error.to_string())),
        }
    }
}

pub(super) fn check_address(peer_address: &str) -> Result<(), ChangeError> {
    if is_valid_address(peer_address) {
        return Ok(());
    }
    Err(refusal(format!(
        "the peer address is longer than {NODE_ADDRESS_BYTES_MAX} bytes, or contains spaces or control characters"
    )))
}
