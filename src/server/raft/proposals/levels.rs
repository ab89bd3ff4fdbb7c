//! Raises the level of the state, which enables new log commands (ADR 24).
//!
//! A node that cannot decode an entry refuses it, and falls behind until it is upgraded. So the leader first asks each member
//! for the highest level that it supports, and that answer must still hold for the entry:
//!
//! - The entry is bound to the term in which the members were asked.
//! - The members must be those that were asked. From then on, this process adds no node that lacks the level, even if the
//!   entry is not committed yet. A later leader finds the level in its state.

use std::{sync::Arc, time::Instant};

use fencepost_issuer::{Command, Level, RaiseLevel};
use futures_util::future::join_all;
use tokio::{
    sync::{Mutex, MutexGuard},
    time::timeout_at,
};

use super::{Proposer, ReadBarrier};
use crate::raft::{
    ChangeError, ProposeError, ReadError, StateView,
    base::{refusal, unknown_outcome},
    identity::LocalNode,
    liveness::{LeaderView, LiveMembers},
    network::Network,
};

/// The result of a request to finalize.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Finalized {
    /// The level of the cluster.
    pub level: Level,
    /// Whether it had this level before.
    pub was_final: bool,
}

/// What a member that does not answer means for the level.
#[derive(Clone, Copy)]
enum Silence {
    /// It may still run the old version, or be about to return to it.
    Refuses,
    /// It has just formed the cluster with this node, so it has the same version.
    Agrees,
}

pub(in crate::raft) struct Levels {
    local: Arc<LocalNode>,
    live: Arc<LiveMembers>,
    network: Network,
    proposer: Arc<Proposer>,
    reads: Arc<ReadBarrier>,
    view: StateView,
    /// Whether this process has started without a cluster.
    was_blank: bool,
    /// The highest level that this process has proposed.
    proposed: Mutex<Level>,
}

/// While this exists, no higher level is proposed.
pub(in crate::raft) struct LevelGuard<'a> {
    _proposed: MutexGuard<'a, Level>,
}

impl Levels {
    pub(in crate::raft) fn new(
        local: Arc<LocalNode>,
        live: Arc<LiveMembers>,
        network: Network,
        proposer: Arc<Proposer>,
        reads: Arc<ReadBarrier>,
        view: StateView,
    ) -> Arc<Self> {
        Arc::new(Self {
            was_blank: local.cluster().is_none(),
            local,
            live,
            network,
            proposer,
            reads,
            view,
            proposed: Mutex::new(Level::INITIAL),
        })
    }

    /// Checks that a new member, which supports the levels up to `level_max`, can apply the log. Keep the guard until the
    /// member is in the log.
    pub(in crate::raft) async fn check_new_member(
        &self,
        address: &str,
        level_max: Level,
        deadline: Instant,
    ) -> Result<LevelGuard<'_>, ChangeError> {
        if level_max < self.local.config().level_max {
            // A new leader may not have applied the entry of an earlier one yet.
            let read = self
                .reads
                .wait(self.live.checks_deadline(deadline).into_std());
            read.await.map_err(|error| match error {
                ReadError::NotLeader { hint } => ChangeError::NotLeader { hint },
                ReadError::NoQuorum => refusal(format!("{error}: try again")),
                ReadError::Stopped => ChangeError::Stopped,
            })?;
        }
        let proposed = self.lock(deadline).await?;
        let level = self.view.level().max(*proposed);
        if level_max < level {
            return Err(refusal(format!(
                "the node at {address} is too old, because the cluster is finalized or may be: it supports level \
                 {level_max}, and needs level {level}. Upgrade it to the version of the members"
            )));
        }
        Ok(LevelGuard {
            _proposed: proposed,
        })
    }

    /// Raises the level to the highest that this node supports, if all members answer that they support it too.
    pub(in crate::raft) async fn finalize(
        &self,
        deadline: Instant,
    ) -> Result<Finalized, ChangeError> {
        let asked = self.live.recent_view()?;
        let was_final = self.is_final();
        if !was_final {
            self.check_members(&asked, Silence::Refuses, deadline)
                .await?;
            self.propose(&asked, deadline).await?;
        }
        let level = self.view.level();
        Ok(Finalized { level, was_final })
    }

    /// Raises the level if the cluster is new, and its members support the level. Returns false if the leader must try
    /// again.
    pub(super) async fn begin_at_newest(&self, deadline: Instant) -> bool {
        // An upgraded cluster also looks new until its leader has applied the log, and must keep its level.
        if self.reads.wait(deadline).await.is_err() {
            return false;
        }
        if self.is_final() || !is_new_cluster(&self.view) {
            return true;
        }
        let Ok(asked) = self.live.recent_view() else {
            return false;
        };
        // After a restart, this may be the upgrade of a cluster that was never used.
        let silence = match self.was_blank {
            true => Silence::Agrees,
            false => Silence::Refuses,
        };
        if let Err(why) = self.check_members(&asked, silence, deadline).await {
            tracing::warn!(%why, "this new cluster needs `fencepost cluster finalize` later");
            return true;
        }
        self.propose(&asked, deadline).await.is_ok()
    }

    fn is_final(&self) -> bool {
        self.view.level() >= self.local.config().level_max
    }

    /// Commits the entry, if the members and the term are still those of `asked`.
    async fn propose(&self, asked: &LeaderView, deadline: Instant) -> Result<(), ChangeError> {
        let level = self.local.config().level_max;
        {
            let mut proposed = self.lock(deadline).await?;
            if self.live.recent_view()?.membership_log_id != asked.membership_log_id {
                return Err(refusal(
                    "the members have changed in the meantime: try again",
                ));
            }
            *proposed = level;
        }
        let command = Command::RaiseLevel(RaiseLevel {
            level,
            stamped_at_ms: self.local.wall_clock_us() / 1_000,
        });
        let proposal = self.proposer.propose(&command, Some(asked.term), deadline);
        proposal.await.map_err(change_error)?;
        tracing::info!(%level, "raised the level of the cluster, so its nodes cannot be downgraded");
        Ok(())
    }

    /// Asks the other members, including the learners, whether they support the highest level of this node.
    async fn check_members(
        &self,
        view: &LeaderView,
        silence: Silence,
        deadline: Instant,
    ) -> Result<(), ChangeError> {
        let members = view.members.nodes.iter();
        let others = members.filter(|(id, _)| **id != self.local.node_id());
        let answer_by = self.live.checks_deadline(deadline);
        let obstacles = others.map(async |(id, record)| {
            let answer = timeout_at(answer_by, self.network.hello(&record.peer_address)).await;
            let member = answer.ok().and_then(Result::ok).filter(|peer| peer.is_member(*id, record));
            match (member, silence) {
                (Some(member), _) if member.level_max < self.local.config().level_max => {
                    Some(format!("node {id} runs an older version than the leader: upgrade it"))
                }
                (None, Silence::Refuses) => Some(format!(
                    "node {id} does not answer at {}, so its version is unknown: start it, or remove it",
                    record.peer_address
                )),
                _ => None,
            }
        });
        let obstacles: Vec<_> = join_all(obstacles).await.into_iter().flatten().collect();
        match obstacles.is_empty() {
            true => Ok(()),
            false => Err(refusal(obstacles.join("; "))),
        }
    }

    async fn lock(&self, deadline: Instant) -> Result<MutexGuard<'_, Level>, ChangeError> {
        let locked = timeout_at(self.live.checks_deadline(deadline), self.proposed.lock()).await;
        locked.map_err(|_| refusal("the leader is adding a node: try again"))
    }
}

/// Whether the applied state has neither issued a token nor raised its floor.
pub(super) fn is_new_cluster(view: &StateView) -> bool {
    let has_tokens = view.read(|replica| {
        let machine = replica.machine();
        machine.last_token().is_some() || machine.floor() > 0
    });
    !has_tokens.unwrap_or(false)
}

fn change_error(error: ProposeError) -> ChangeError {
    match error {
        ProposeError::NotLeader { hint } => ChangeError::NotLeader { hint },
        ProposeError::Unknown { why } => unknown_outcome(why),
        ProposeError::Stopped => ChangeError::Stopped,
        other => refusal(format!("{other}: try again")),
    }
}
