//! Replaces a member that lost its data directory by the blank node at its address.
//!
//! 1. The blank node starts with its id in the list of initial members. It learns from the others that their cluster
//!    exists, and starts again with an id that was never used (`bootstrap::blank_node`).
//! 2. The leader finds it at the member's address. Once the member has been silent for long enough, the leader adds the
//!    new node as a learner, waits until it has caught up, removes the member, and promotes the learner (`plan`).
//!
//! Each step is an ordinary membership change, and needs a live quorum. The leader derives the next step from the
//! membership and from who answers at each address. Nothing else is stored, so any leader continues, and the replacement
//! ends by itself if the member returns in time. The blank node only offers itself, and says for how long earlier leaders
//! have missed the member (`liveness::absences`). It makes no call that changes anything.

mod plan;

use std::time::{Duration, Instant};

use futures_util::future::join;
use tokio::time::timeout_at;

use super::MemberChanges;
use crate::{
    peer_v1::ReplaceMode,
    raft::{
        ChangeError, ClusterContact, NodeRecord, base::refusal, liveness::LeaderView,
        network::Answers,
    },
};

use plan::{Facts, Step};

/// Longer than a restart or a short partition, so that a member with its data gets the chance to return.
pub(in crate::raft) const SILENCE_MIN: Duration = Duration::from_secs(30);

pub(super) enum Progress {
    Idle,
    Changed,
    Waiting(String),
}

/// How far a requested replacement is.
pub(crate) enum Replacement {
    /// The new node is a member, with this id.
    Started(u64),
    WaitingFor(String),
}

impl MemberChanges {
    /// Starts to replace a member by the blank node at its address, as soon as this is allowed.
    pub(in crate::raft) async fn replace_node(
        &self,
        node_id: u64,
        deadline: Instant,
    ) -> Result<Replacement, ChangeError> {
        let view = self.live.recent_view()?;
        let record = view.members.nodes.get(&node_id);
        let record = record.ok_or(ChangeError::NoSuchNode(node_id))?;
        if self.live.liveness().contact(self.local.now().into_std()) == ClusterContact::NoQuorum {
            let what = "a majority of the nodes (if it is lost, see \"Lost disks\" in docs/repairing-a-cluster.md)";
            return Ok(Replacement::WaitingFor(what.to_owned()));
        }
        let address = &record.peer_address;
        let calls = join(self.ask_members(&view), self.network.hello(address));
        let Ok((mut answers, answer)) =
            timeout_at(self.live.checks_deadline(deadline), calls).await
        else {
            let what = "the members to answer within the timeout of the call";
            return Ok(Replacement::WaitingFor(what.to_owned()));
        };
        let peer = match answer {
            Ok(peer) => peer,
            Err(error) => {
                return Ok(Replacement::WaitingFor(format!(
                    "a node with an empty data directory and without node_id ({error})"
                )));
            }
        };
        if peer.is_member(node_id, record) {
            return Err(refusal(format!(
                "node {node_id} runs at {address} with its data directory, and needs no replacement"
            )));
        }
        if peer.replace_mode == ReplaceMode::Unspecified {
            return Err(refusal(format!(
                "the node at {address} cannot replace a member: start it with an empty data directory, and \
                 without node_id"
            )));
        }
        answers.insert(address.clone(), peer.clone());
        let progress = self.continue_replacement(&answers, Some(node_id), deadline);
        let progress = progress.await?;
        let members = self.live.recent_view()?.members.nodes;
        let new = members.get(&peer.node_id);
        if new.is_some_and(|new| peer.is_member(peer.node_id, new) && new.peer_address == *address)
        {
            return Ok(Replacement::Started(peer.node_id));
        }
        Ok(Replacement::WaitingFor(match progress {
            Progress::Waiting(what) => what,
            Progress::Changed => "another change of the members".to_owned(),
            Progress::Idle => format!(
                "a node with an empty data directory and this cluster's issuer that advertises {address}"
            ),
        }))
    }

    /// Makes the next membership change of a replacement, if one is due. An operator asks to replace `requested`.
    pub(super) async fn continue_replacement(
        &self,
        answers: &Answers,
        requested: Option<u64>,
        deadline: Instant,
    ) -> Result<Progress, ChangeError> {
        let reported = |member: &NodeRecord| {
            let peer = answers.get(&member.peer_address)?;
            peer.absences.get(&member.instance).copied()
        };
        let next_step = |view: &LeaderView| {
            let ids = view.members.nodes.keys().copied();
            let facts = Facts {
                members: &view.members,
                alive: &view.alive,
                can_vote: ids.filter(|id| view.check_can_vote(*id).is_ok()).collect(),
                silences: self.live.liveness().silences_towards_all_leaders(reported),
                silence_min: silence_min(),
                used_ids: &self.membership().used_ids,
                issuer: self.local.config().issuer.as_str(),
                answers,
                requested,
            };
            facts.next_step()
        };
        let step = match next_step(&self.live.recent_view()?) {
            None => return Ok(Progress::Idle),
            Some(Err(what)) => return Ok(Progress::Waiting(what)),
            Some(Ok(step)) => step,
        };
        let _level = match &step {
            Step::AddLearner { record, .. } => {
                let address = &record.peer_address;
                let level_max = answers[address].level_max;
                Some(
                    self.levels
                        .check_new_member(address, level_max, deadline)
                        .await?,
                )
            }
            Step::Remove(_) | Step::Promote(_) => None,
        };
        let with_step = |view: &LeaderView| {
            if next_step(view) != Some(Ok(step.clone())) {
                return Ok(None);
            }
            if let Step::AddLearner { id, record } = &step {
                self.check_can_add(*id, &record.peer_address)?;
            }
            Ok(Some(step.apply(view.members.clone())))
        };
        if !self.change_members(with_step, deadline).await? {
            return Ok(Progress::Waiting("the members to answer".to_owned()));
        }
        tracing::warn!(%step, "replacing a node that lost its data directory");
        Ok(Progress::Changed)
    }
}

#[cfg(debug_assertions)]
fn silence_min() -> Duration {
    let millis = std::env::var("FENCEPOST_TEST_REPLACE_AFTER_MS").ok();
    let millis = millis.and_then(|text| text.parse().ok());
    millis.map_or(SILENCE_MIN, Duration::from_millis)
}

#[cfg(not(debug_assertions))]
fn silence_min() -> Duration {
    SILENCE_MIN
}
