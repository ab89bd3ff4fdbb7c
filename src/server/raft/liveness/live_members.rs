//! What the leader knows about the members: which of them are alive, and how much of the log they have.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use openraft::{RaftMetrics, ServerState, async_runtime::watch::WatchReceiver};
use tokio::time::{Instant as Deadline, timeout_at};

use super::{
    current_leader::CurrentLeader,
    heartbeat_replies::HeartbeatReply,
    record::{Liveness, last_contact},
};
use crate::{
    peer_v1::DiskState,
    raft::{
        ChangeError, NodeRecord,
        adapter::{Raft, RaftLogId, TypeConfig, matched},
        base::{NodeRecords, ShutdownReason, is_majority, refusal},
        identity::LocalNode,
    },
};

/// A learner has caught up if it lacks at most this many entries. It receives them within a heartbeat.
pub(in crate::raft) const CAUGHT_UP_LAG_MAX: u64 = 1_000;

/// A member that answers nothing for this many heartbeats counts as dead.
const ALIVE_TIMEOUT_HEARTBEATS: u32 = 20;

/// Takes the [`LeaderView`] on which a membership change or a transfer is decided.
pub(in crate::raft) struct LiveMembers {
    raft: Raft,
    local: Arc<LocalNode>,
    liveness: Arc<Liveness>,
    leader: Arc<CurrentLeader>,
    shutdown_reason: ShutdownReason,
}

impl LiveMembers {
    pub(in crate::raft) fn new(
        raft: Raft,
        local: Arc<LocalNode>,
        liveness: Arc<Liveness>,
        leader: Arc<CurrentLeader>,
        shutdown_reason: ShutdownReason,
    ) -> Self {
        Self {
            raft,
            local,
            liveness,
            leader,
            shutdown_reason,
        }
    }

    pub(in crate::raft) fn liveness(&self) -> &Liveness {
        &self.liveness
    }

    pub(in crate::raft) fn leader(&self) -> &CurrentLeader {
        &self.leader
    }

    /// Waits until the leader's view `is_enough`, or until every living member has had time to answer. Only
    /// members that answered a message sent after this call began count as alive. The wait ends by
    /// [`Self::checks_deadline`].
    pub(in crate::raft) async fn wait_for_view(
        &self,
        is_enough: impl Fn(&LeaderView) -> bool,
        deadline: Instant,
    ) -> Result<LeaderView, ChangeError> {
        let local = &self.local;
        let heartbeat = local.timing().heartbeat;
        let started_at = local.now();
        let give_up_at = (started_at + self.alive_timeout()).min(self.checks_deadline(deadline));
        loop {
            let now = local.now();
            let view = self.view(now.duration_since(started_at))?;
            if is_enough(&view) || now >= give_up_at {
                return Ok(view);
            }
            tokio::time::sleep_until(give_up_at.min(now + heartbeat)).await;
        }
    }

    /// When a wait for other nodes must end. The last quarter of the time is for the change, or for its refusal. A caller
    /// that gets no response by its deadline must assume that the change was made.
    pub(in crate::raft) fn checks_deadline(&self, deadline: Instant) -> Deadline {
        let now = self.local.now();
        now + Deadline::from_std(deadline).saturating_duration_since(now) * 3 / 4
    }

    /// Runs calls to other nodes that precede a change, and refuses the change if they are too slow for its deadline.
    pub(in crate::raft) async fn check_in_time<T>(
        &self,
        what: &str,
        deadline: Instant,
        calls: impl Future<Output = T>,
    ) -> Result<T, ChangeError> {
        let result = timeout_at(self.checks_deadline(deadline), calls).await;
        result.map_err(|_| {
            refusal(format!(
                "{what} did not answer the leader in time: check the address, or try again with a longer timeout"
            ))
        })
    }

    /// How long [`Self::wait_for_view`] waits for a dead member.
    pub(in crate::raft) fn alive_timeout(&self) -> Duration {
        let timing = self.local.timing();
        timing
            .round_timeout()
            .max(timing.heartbeat * ALIVE_TIMEOUT_HEARTBEATS)
    }

    pub(in crate::raft) fn check_is_leader(&self) -> Result<(), ChangeError> {
        self.view(Duration::ZERO).map(drop)
    }

    /// The leader's view without a wait. Members that answered a moment ago count as alive.
    pub(in crate::raft) fn recent_view(&self) -> Result<LeaderView, ChangeError> {
        self.view(self.liveness.contact_timeout())
    }

    /// The leader's current view of the cluster; an error on every other node.
    fn view(&self, alive_timeout: Duration) -> Result<LeaderView, ChangeError> {
        if self.shutdown_reason.get().is_some() {
            return Err(ChangeError::Stopped);
        }
        let replies = self.liveness.watch_heartbeat_replies().borrow().clone();
        let metrics = self.raft.metrics();
        let view = {
            let metrics = metrics.borrow_watched();
            (metrics.state == ServerState::Leader)
                .then(|| LeaderView::new(&metrics, replies, alive_timeout))
        };
        let Some(view) = view.filter(|_| !self.leader.is_saving_later_vote()) else {
            let hint = self.leader.hint();
            return Err(ChangeError::NotLeader { hint });
        };
        // A leader that was removed hands over and stops. The next leader takes the changes.
        if !view.members.nodes.contains_key(&view.node_id) {
            return Err(ChangeError::NotLeader { hint: None });
        }
        Ok(view)
    }
}

#[derive(Clone)]
pub(in crate::raft) struct Members {
    pub(in crate::raft) voters: BTreeSet<u64>,
    pub(in crate::raft) nodes: NodeRecords,
}

impl Members {
    /// Whether the two differ at most in addresses.
    pub(in crate::raft) fn has_same_nodes(&self, other: &Self) -> bool {
        let instance = |(id, record): (&u64, &NodeRecord)| (*id, record.instance);
        let (ours, theirs) = (self.nodes.iter(), other.nodes.iter());
        self.voters == other.voters && ours.map(instance).eq(theirs.map(instance))
    }
}

pub(in crate::raft) struct LeaderView {
    node_id: u64,
    pub(in crate::raft) term: u64,
    pub(in crate::raft) members: Members,
    pub(in crate::raft) membership_log_id: Option<RaftLogId>,
    pub(in crate::raft) is_committed: bool,
    pub(in crate::raft) alive: BTreeSet<u64>,
    /// The first entry that waits for its commit.
    pub(in crate::raft) first_uncommitted: Option<u64>,
    last_log_index: Option<u64>,
    committed_index: u64,
    matched: BTreeMap<u64, u64>,
    replies: BTreeMap<u64, HeartbeatReply>,
}

impl LeaderView {
    fn new(
        metrics: &RaftMetrics<TypeConfig>,
        replies: BTreeMap<u64, HeartbeatReply>,
        alive_timeout: Duration,
    ) -> Self {
        let membership = metrics.membership_config.membership();
        let nodes: NodeRecords = membership
            .nodes()
            .map(|(id, record)| (*id, record.clone()))
            .collect();
        let is_alive = |id: &u64| {
            last_contact(metrics, *id).is_some_and(|ago| ago <= alive_timeout)
                && replies.get(id).is_none_or(|it| it.disk != DiskState::Stuck)
        };
        let next = metrics.local_committed.map_or(0, |id| id.index + 1);
        Self {
            node_id: metrics.id,
            term: metrics.current_term,
            first_uncommitted: (Some(next) <= metrics.last_log_index).then_some(next),
            membership_log_id: *metrics.membership_config.log_id(),
            is_committed: metrics.committed_membership_config.log_id()
                == metrics.membership_config.log_id(),
            alive: nodes.keys().copied().filter(is_alive).collect(),
            last_log_index: metrics.last_log_index,
            committed_index: next.saturating_sub(1),
            matched: nodes
                .keys()
                .filter_map(|id| Some((*id, matched(metrics, *id)?.index)))
                .collect(),
            members: Members {
                voters: membership.voter_ids().collect(),
                nodes,
            },
            replies,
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

    pub(in crate::raft) fn check_quorum(&self, voters: &BTreeSet<u64>) -> Result<(), ChangeError> {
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

    /// Refuses a node that is down, which must get neither a vote nor leadership.
    fn check_is_alive(&self, id: u64) -> Result<(), ChangeError> {
        if self.alive.contains(&id) {
            return Ok(());
        }
        Err(refusal(format!(
            "node {id} does not answer the leader: check that it runs and can be reached, and that its disk works; \
             `fencepost cluster status` may name the cause"
        )))
    }

    /// Refuses a learner that does not answer, or that would delay commits.
    pub(in crate::raft) fn check_can_vote(&self, id: u64) -> Result<(), ChangeError> {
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

    pub(in crate::raft) fn check_can_lead(&self, id: u64) -> Result<(), ChangeError> {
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

    /// How many committed entries a node lacks. It needs no others to win an election.
    pub(in crate::raft) fn committed_lag(&self, id: u64) -> u64 {
        let matched = self.matched.get(&id);
        matched.map_or(u64::MAX, |it| self.committed_index.saturating_sub(*it))
    }

    /// What a follower has last said about itself.
    pub(in crate::raft) fn reply(&self, id: u64) -> Option<&HeartbeatReply> {
        self.replies.get(&id)
    }

    /// Whether a majority answers this leader, and gets responses to its own calls.
    pub(in crate::raft) fn is_called_by_majority(&self) -> bool {
        let mut callers = self.alive.clone();
        callers.retain(|id| self.replies.get(id).is_none_or(|it| !it.calls_unanswered));
        is_majority(&callers, &self.members.voters)
    }

    /// Refuses a transfer if the next leader would need the vote of this node, and this node cannot save one.
    pub(in crate::raft) fn check_can_elect(&self, can_vote: bool) -> Result<(), ChangeError> {
        let mut others = self.alive.clone();
        others.remove(&self.node_id);
        if can_vote || is_majority(&others, &self.members.voters) {
            return Ok(());
        }
        Err(refusal(
            "the leader's disk is stuck, and too few other voters answer to elect a leader without it",
        ))
    }
}
