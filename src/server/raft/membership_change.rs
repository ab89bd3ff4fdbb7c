//! Membership changes and leadership transfers. Only the leader makes them, one at a time.
//!
//! A change is refused if it could leave the cluster without a quorum. That depends on how many voters of the
//! *new* membership are alive now, not on how many there are. Clusters have permanently lost their quorum by
//! adding a voter that could not be reached (etcd#6420). So each member must answer a message that was sent
//! after the request; a node that has just died does not count.
//!
//! A change affects at most one voter and is a single log entry, without joint consensus. No crash or
//! election can leave it half done.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use fencepost_core::limits::{MEMBERS_MAX, NODE_ADDRESS_BYTES_MAX};
use openraft::{
    RaftMetrics, ServerState,
    async_runtime::watch::WatchReceiver,
    errors::{ChangeMembershipError, ClientWriteError, ForwardReason, RaftError},
    raft::Precondition,
};
use tokio::time::{Instant as Deadline, timeout_at};

use crate::store::ENTRY_BYTES_MAX;

use super::{
    ChangeError, LeaderHint, NodeRecord,
    membership::{NodeRecords, is_majority},
    monitor::{last_contact, matched},
    network::{HelloError, PeerIntroduction, hello, is_valid_address},
    node::RaftNode,
    types::{EntryPayload, RaftLogId, RaftMembership, TypeConfig},
};

const _: () = {
    // Each node has its id, the same id as a voter, its instance, and two addresses with their lengths.
    let node = 8 + 8 + 16 + 2 * (4 + NODE_ADDRESS_BYTES_MAX);
    assert!(
        64 + MEMBERS_MAX * node <= ENTRY_BYTES_MAX,
        "every membership fits into an entry of the log"
    );
};

/// A learner has caught up if it lacks at most this many entries. It receives them within a heartbeat.
const CAUGHT_UP_LAG_MAX: u64 = 1_000;

/// A member that answers nothing for this many heartbeats counts as dead.
const ALIVE_TIMEOUT_HEARTBEATS: u32 = 20;

/// Pause before a change is retried that the leader could not start yet.
const CHANGE_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// How long `add_node` waits for a node that was only just started.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// A member has at least this long to answer, because a full disk queue delays a living node too.
const ALIVE_TIMEOUT_MIN: Duration = Duration::from_secs(1);

impl RaftNode {
    /// Adds a running, blank node as a learner, under an id that was never used. Returns its record in the
    /// membership.
    pub async fn add_node(
        &self,
        node_id: u64,
        peer_address: &str,
        deadline: Instant,
    ) -> Result<NodeRecord, ChangeError> {
        self.check_is_leader()?;
        self.check_can_add(node_id, peer_address)?;
        let inner = &self.inner;
        // Leaves time to report that there is no answer.
        let now = inner.local.now();
        let remaining = Deadline::from_std(deadline).saturating_duration_since(now);
        let answer_by = now + START_TIMEOUT.min(remaining / 2);
        let reply = loop {
            match hello(&inner.local, &inner.connections, peer_address).await {
                Err(HelloError::NoAnswer { .. }) if inner.local.now() < answer_by => {
                    tokio::time::sleep(CHANGE_RETRY_INTERVAL).await;
                }
                reply => break reply,
            }
        };
        let peer = reply.map_err(|error| match error {
            HelloError::WrongPort { .. } => refusal(format!("{error}: give its peer address")),
            _ => refusal(format!("{error}: start the node with --join, then add it")),
        })?;
        self.check_can_join(node_id, peer_address, &peer)?;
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

    fn check_can_add(&self, node_id: u64, peer_address: &str) -> Result<(), ChangeError> {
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
        if !is_valid_address(peer_address) {
            return Err(refusal(format!(
                "the peer address is longer than {NODE_ADDRESS_BYTES_MAX} bytes, or contains spaces or control \
                 characters"
            )));
        }
        let has_room = self
            .inner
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
        let inner = &self.inner;
        if peer.node_id != node_id {
            return Err(refusal(format!(
                "the node at {peer_address} has the id {}, not {node_id}",
                peer.node_id
            )));
        }
        if peer.issuer != inner.local.config.issuer.as_str() {
            return Err(refusal(format!(
                "the node at {peer_address} serves the issuer `{}`, this cluster `{}`",
                peer.issuer, inner.local.config.issuer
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
                "the node at {peer_address} would form a new cluster: start it with --join"
            )));
        }
        Ok(())
    }

    /// Makes a learner that has caught up a voter.
    pub async fn promote(&self, node_id: u64, deadline: Instant) -> Result<(), ChangeError> {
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
    pub async fn remove_node(&self, node_id: u64, deadline: Instant) -> Result<(), ChangeError> {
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

    /// Makes one membership change. `plan` returns the new members, or `None` if there is nothing to change.
    /// Returns whether there was a change.
    ///
    /// It calls `plan` again whenever Raft cannot start the change yet: because another change is in
    /// progress, such as the initial membership, or because this leader has only just been elected.
    async fn change_members(
        &self,
        plan: impl Fn(&LeaderView) -> Result<Option<Members>, ChangeError>,
        deadline: Instant,
    ) -> Result<bool, ChangeError> {
        loop {
            let all_answer = |view: &LeaderView| view.alive.len() == view.members.nodes.len();
            let view = self.wait_for_view(all_answer, deadline).await?;
            // Uncommitted members may still be rolled back.
            if view.is_committed {
                let Some(next) = plan(&view)? else {
                    return Ok(false);
                };
                if self.propose_members(&view, next, deadline).await? {
                    return Ok(true);
                }
            }
            if self.inner.local.now() + CHANGE_RETRY_INTERVAL >= Deadline::from_std(deadline) {
                return Err(refusal(
                    "another membership change is in progress, or the leader has just been elected: try again",
                ));
            }
            tokio::time::sleep(CHANGE_RETRY_INTERVAL).await;
        }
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
        let next = RaftMembership::new(vec![next.voters], next.nodes);
        let next = next.map_err(|error| refusal(error.to_string()))?;
        let unchanged = Precondition::LastMembershipLogId {
            last_membership_log_id: view.membership_log_id,
        };
        let raft = &self.inner.raft;
        let write = raft.append_membership(next, EntryPayload::Blank, [unchanged]);
        let error = match timeout_at(Deadline::from_std(deadline), write).await {
            Ok(Ok(_)) => return Ok(true),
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
                hint: self.redirect_hint(&forward),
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

    /// Waits until the leader's view `is_enough`, or until every living member has had time to answer. Only
    /// members that answered a message sent after this call began count as alive.
    async fn wait_for_view(
        &self,
        is_enough: impl Fn(&LeaderView) -> bool,
        deadline: Instant,
    ) -> Result<LeaderView, ChangeError> {
        let local = &self.inner.local;
        let heartbeat = local.config.timing.heartbeat;
        let started_at = local.now();
        let alive_timeout = ALIVE_TIMEOUT_MIN.max(heartbeat * ALIVE_TIMEOUT_HEARTBEATS);
        let give_up_at = (started_at + alive_timeout).min(Deadline::from_std(deadline));
        loop {
            let now = local.now();
            let view = self.view(now.duration_since(started_at))?;
            if is_enough(&view) || now >= give_up_at {
                return Ok(view);
            }
            tokio::time::sleep(heartbeat).await;
        }
    }

    fn check_is_leader(&self) -> Result<(), ChangeError> {
        self.view(Duration::ZERO).map(drop)
    }

    /// The leader's current view of the cluster; an error on every other node.
    fn view(&self, alive_timeout: Duration) -> Result<LeaderView, ChangeError> {
        let inner = &self.inner;
        if inner.shutdown_reason.get().is_some() {
            return Err(ChangeError::Stopped);
        }
        let metrics = inner.raft.metrics();
        let view = {
            let metrics = metrics.borrow_watched();
            (metrics.state == ServerState::Leader).then(|| LeaderView::new(&metrics, alive_timeout))
        };
        let Some(view) = view else {
            let hint = self.leadership().borrow().leader.clone();
            return Err(ChangeError::NotLeader { hint });
        };
        // A leader that was removed hands over and stops. The next leader takes the changes.
        if !view.members.nodes.contains_key(&view.node_id) {
            return Err(ChangeError::NotLeader { hint: None });
        }
        Ok(view)
    }
}

fn refusal(why: impl Into<String>) -> ChangeError {
    ChangeError::Refused(why.into())
}

fn unknown_outcome(why: &'static str) -> ChangeError {
    ChangeError::Unknown { why }
}

#[derive(Clone)]
struct Members {
    voters: BTreeSet<u64>,
    nodes: NodeRecords,
}

struct LeaderView {
    node_id: u64,
    members: Members,
    membership_log_id: Option<RaftLogId>,
    is_committed: bool,
    alive: BTreeSet<u64>,
    last_log_index: Option<u64>,
    matched: BTreeMap<u64, u64>,
}

impl LeaderView {
    fn new(metrics: &RaftMetrics<TypeConfig>, alive_timeout: Duration) -> Self {
        let membership = metrics.membership_config.membership();
        let nodes: NodeRecords = membership
            .nodes()
            .map(|(id, record)| (*id, record.clone()))
            .collect();
        let is_alive =
            |id: &u64| last_contact(metrics, *id).is_some_and(|ago| ago <= alive_timeout);
        Self {
            node_id: metrics.id,
            membership_log_id: *metrics.membership_config.log_id(),
            is_committed: metrics.committed_membership_config.log_id()
                == metrics.membership_config.log_id(),
            alive: nodes.keys().copied().filter(is_alive).collect(),
            last_log_index: metrics.last_log_index,
            matched: nodes
                .keys()
                .filter_map(|id| Some((*id, matched(metrics, *id)?.index)))
                .collect(),
            members: Members {
                voters: membership.voter_ids().collect(),
                nodes,
            },
        }
    }

    /// How many entries of the leader's log a node lacks; `None` if it has acknowledged nothing.
    fn lag(&self, id: u64) -> Option<u64> {
        let matched = self.matched.get(&id)?;
        Some(
            self.last_log_index
                .unwrap_or_default()
                .saturating_sub(*matched),
        )
    }

    fn check_quorum(&self, voters: &BTreeSet<u64>) -> Result<(), ChangeError> {
        if voters.is_empty() {
            return Err(refusal(
                "it is the last voter, and a cluster needs at least one",
            ));
        }
        if self.has_live_quorum(voters) {
            return Ok(());
        }
        let alive: Vec<u64> = voters.intersection(&self.alive).copied().collect();
        let quorum = voters.len() / 2 + 1;
        let dead: Vec<u64> = voters.difference(&self.alive).copied().collect();
        let mut remedy = format!("bring back one of {dead:?}");
        // Do not suggest a removal that would be refused as well.
        let removable: Vec<u64> = dead
            .into_iter()
            .filter(|id| self.is_removable(*id))
            .collect();
        if !removable.is_empty() {
            remedy = format!("{remedy}, or remove one of {removable:?} first");
        }
        Err(refusal(format!(
            "the cluster would lose its quorum: of the voters {voters:?}, {quorum} are needed, and only \
             {alive:?} answer the leader; {remedy}"
        )))
    }

    /// Whether this voter can be removed: there must be a live quorum both with it and without it.
    fn is_removable(&self, id: u64) -> bool {
        let mut rest = self.members.voters.clone();
        rest.remove(&id)
            && [&self.members.voters, &rest]
                .iter()
                .all(|voters| self.has_live_quorum(voters))
    }

    fn has_live_quorum(&self, voters: &BTreeSet<u64>) -> bool {
        is_majority(&self.alive, voters)
    }

    /// Refuses a node that is down, which must get neither a vote nor leadership (etcd#6420).
    fn check_is_alive(&self, id: u64) -> Result<(), ChangeError> {
        if self.alive.contains(&id) {
            return Ok(());
        }
        Err(refusal(format!(
            "node {id} does not answer the leader: check that it runs and can be reached"
        )))
    }

    /// Refuses a learner that does not answer, or that would delay commits.
    fn check_can_vote(&self, id: u64) -> Result<(), ChangeError> {
        match self.lag(id) {
            Some(entries) if entries <= CAUGHT_UP_LAG_MAX => self.check_is_alive(id),
            Some(entries) => Err(refusal(format!(
                "node {id} lacks {entries} entries: promote it once it has caught up; \
                 `fencepost cluster status` shows how far it is"
            ))),
            None => Err(refusal(format!(
                "node {id} has not received anything yet: check that it runs and that the leader reaches it"
            ))),
        }
    }

    fn check_can_lead(&self, id: u64) -> Result<(), ChangeError> {
        if !self.members.voters.contains(&id) {
            return Err(refusal(format!(
                "node {id} is a learner and has no vote: promote it first"
            )));
        }
        self.check_is_alive(id)?;
        match self.lag(id) {
            Some(entries) if entries <= CAUGHT_UP_LAG_MAX => Ok(()),
            Some(entries) => Err(refusal(format!("node {id} lacks {entries} entries"))),
            None => Err(refusal(format!("node {id} has not received anything yet"))),
        }
    }

    fn most_up_to_date_other(&self) -> Option<u64> {
        let others = self
            .members
            .voters
            .iter()
            .filter(|id| **id != self.node_id && self.alive.contains(id));
        others
            .copied()
            .max_by_key(|id| self.matched.get(id).copied())
    }
}
