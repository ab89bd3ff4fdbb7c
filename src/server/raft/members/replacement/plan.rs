//! Decides the next step of a replacement.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use crate::{
    peer_v1::ReplaceMode,
    raft::{
        NodeRecord,
        liveness::Members,
        network::{Answers, PeerIntroduction},
    },
};

/// What the leader knows.
pub(super) struct Facts<'a> {
    pub(super) members: &'a Members,
    /// The members that answer the leader, and those of them that have caught up.
    pub(super) alive: &'a BTreeSet<u64>,
    pub(super) can_vote: BTreeSet<u64>,
    /// Of all members but the leader.
    pub(super) silences: BTreeMap<u64, Duration>,
    pub(super) silence_min: Duration,
    pub(super) used_ids: &'a BTreeSet<u64>,
    pub(super) issuer: &'a str,
    pub(super) answers: &'a Answers,
    /// The member that an operator asks to replace.
    pub(super) requested: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    AddLearner { id: u64, record: NodeRecord },
    Remove(u64),
    Promote(u64),
}

/// A step, or what the leader waits for.
type Decision = Result<Step, String>;

impl Step {
    pub(super) fn apply(&self, mut members: Members) -> Members {
        match self {
            Self::AddLearner { id, record } => {
                members.nodes.insert(*id, record.clone());
            }
            Self::Remove(id) => {
                members.nodes.remove(id);
                members.voters.remove(id);
            }
            Self::Promote(id) => {
                members.voters.insert(*id);
            }
        }
        members
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddLearner { id, record } => {
                write!(f, "added node {id} at {} as a learner", record.peer_address)
            }
            Self::Remove(id) => write!(f, "removed node {id}"),
            Self::Promote(id) => write!(f, "promoted node {id}"),
        }
    }
}

impl Facts<'_> {
    /// Returns `None` if there is nothing to replace. A replacement starts only when no other one is in progress.
    pub(super) fn next_step(&self) -> Option<Decision> {
        let answers = || self.answers.iter();
        let abandoned = answers().find_map(|(address, peer)| self.abandoned(address, peer));
        let in_progress = || answers().find_map(|(address, peer)| self.finish(address, peer));
        let new = || {
            let decisions = answers().filter_map(|(address, peer)| self.start(address, peer));
            decisions.min_by_key(Result::is_err)
        };
        let abandoned = abandoned.map(|id| Ok(Step::Remove(id)));
        abandoned.or_else(in_progress).or_else(new)
    }

    fn members_at<'a>(&'a self, address: &'a str) -> impl Iterator<Item = u64> + 'a {
        let members = self.members.nodes.iter();
        members.filter_map(move |(id, record)| (record.peer_address == address).then_some(*id))
    }

    /// The id under which the node that answers at an address is a member there.
    fn member_id(&self, address: &str, peer: &PeerIntroduction) -> Option<u64> {
        let mut ids = self.members_at(address);
        ids.find(|id| peer.is_member(*id, &self.members.nodes[id]))
    }

    fn is_voter(&self, id: u64) -> bool {
        self.members.voters.contains(&id)
    }

    fn is_silent(&self, id: u64) -> bool {
        let silence = self.silences.get(&id);
        silence.is_some_and(|silence| *silence >= self.silence_min)
    }

    /// A learner that was to replace a voter, but has given its address to another node: the voter, or the next blank one.
    fn abandoned(&self, address: &str, peer: &PeerIntroduction) -> Option<u64> {
        self.members_at(address).find(|id| self.is_voter(*id))?;
        let mut learners = self.members_at(address).filter(|id| !self.is_voter(*id));
        learners.find(|id| self.is_silent(*id) && self.member_id(address, peer) != Some(*id))
    }

    /// The learner of a replacement that has started, even if it does not answer at the moment.
    fn unfinished(&self) -> Option<u64> {
        let mut members = self.members.nodes.iter();
        let found = members.find(|(id, record)| {
            let is_shared = self.members_at(&record.peer_address).count() > 1;
            is_shared && !self.is_voter(**id) && !self.is_silent(**id)
        });
        found.map(|(id, _)| *id)
    }

    fn finish(&self, address: &str, peer: &PeerIntroduction) -> Option<Decision> {
        let new = self.member_id(address, peer)?;
        if self.is_voter(new) || peer.replace_mode == ReplaceMode::Unspecified {
            return None;
        }
        if !self.can_vote.contains(&new) {
            return Some(Err(format!("node {new} to catch up")));
        }
        Some(match self.members_at(address).find(|id| *id != new) {
            // One name may lead to both.
            Some(old) if self.alive.contains(&old) => Err(format!(
                "node {old} or node {new} to stop, because both answer at {address}"
            )),
            Some(old) => Ok(Step::Remove(old)),
            None => Ok(Step::Promote(new)),
        })
    }

    fn start(&self, address: &str, peer: &PeerIntroduction) -> Option<Decision> {
        let old = self.members_at(address).next()?;
        let is_wanted = match (peer.replace_mode, self.requested) {
            (ReplaceMode::Unspecified, _) => false,
            (_, Some(requested)) => self.members_at(address).any(|id| id == requested),
            (mode, None) => mode == ReplaceMode::Automatic,
        };
        // An outdated name may lead to a blank node that is meant for another address.
        let fits =
            peer.cluster.is_none() && peer.peer_address == address && peer.issuer == self.issuer;
        if !is_wanted || !fits || self.member_id(address, peer).is_some() {
            return None;
        }
        if let Some(recent) = self.members_at(address).find(|id| !self.is_silent(*id)) {
            let seconds = self.silence_min.as_secs();
            return Some(Err(format!(
                "{seconds} s without an answer of node {recent}"
            )));
        }
        if let Some(learner) = self.unfinished() {
            return Some(Err(format!("the replacement by node {learner} to end")));
        }
        if !peer.founders.is_empty() || self.used_ids.contains(&peer.node_id) {
            return Some(Err(format!(
                "the blank node at the address of node {old} to reach the members and take a new id"
            )));
        }
        let record = NodeRecord {
            instance: peer.instance,
            peer_address: address.to_owned(),
            client_address: peer.client_address.clone(),
        };
        let id = peer.node_id;
        Some(Ok(Step::AddLearner { id, record }))
    }
}

#[cfg(test)]
mod tests {
    use fencepost_core::grant::ClusterId;

    use super::*;
    use crate::{peer_v1::Standing, store::InstanceId};

    const LONG: Duration = Duration::from_secs(30);

    /// Five voters at the addresses `1` to `5`, led by node 1.
    struct Scene {
        members: Members,
        silences: BTreeMap<u64, Duration>,
        lagging: BTreeSet<u64>,
        answers: Answers,
        requested: Option<u64>,
    }

    fn record(id: u64, address: u64) -> NodeRecord {
        NodeRecord {
            instance: InstanceId::new(id.into()),
            peer_address: address.to_string(),
            client_address: String::new(),
        }
    }

    impl Scene {
        fn new() -> Self {
            Self {
                members: Members {
                    voters: (1..=5).collect(),
                    nodes: (1..=5).map(|id| (id, record(id, id))).collect(),
                },
                silences: BTreeMap::new(),
                lagging: BTreeSet::new(),
                answers: Answers::new(),
                requested: None,
            }
        }

        /// Lets a blank node answer at an address.
        fn answer(&mut self, id: u64, address: u64) -> &mut PeerIntroduction {
            let peer = PeerIntroduction {
                level_max: fencepost_issuer::Level::NEWEST,
                node_id: id,
                instance: InstanceId::new(id.into()),
                secret_hash: [0; 32],
                cluster: None,
                issuer: "orders".into(),
                peer_address: address.to_string(),
                client_address: String::new(),
                initial_members: BTreeMap::new(),
                founders: BTreeMap::new(),
                replace_mode: ReplaceMode::Automatic,
                standing: Standing::Unspecified,
                last_acknowledged: None,
                member_address: String::new(),
                member_list: None,
                absences: BTreeMap::new(),
            };
            let entry = self.answers.entry(address.to_string());
            entry.insert_entry(peer).into_mut()
        }

        fn decide(&self) -> Option<Decision> {
            let ids = self.members.nodes.keys().copied();
            let alive = ids.clone().filter(|id| !self.silences.contains_key(id));
            let alive: BTreeSet<_> = alive.collect();
            let facts = Facts {
                members: &self.members,
                alive: &alive,
                can_vote: &alive - &self.lagging,
                silences: self.silences.clone(),
                silence_min: LONG,
                used_ids: &ids.chain(1..=5).collect(),
                issuer: "orders",
                answers: &self.answers,
                requested: self.requested,
            };
            facts.next_step()
        }

        fn step(&mut self) -> Option<String> {
            let step = self.decide()?.ok()?;
            self.members = step.apply(self.members.clone());
            Some(step.to_string())
        }

        fn all_steps(&mut self) -> Vec<String> {
            std::iter::from_fn(|| self.step()).collect()
        }
    }

    #[test]
    fn two_lost_members_are_replaced_one_after_the_other() {
        let mut scene = Scene::new();
        scene.silences = [(2, LONG), (3, LONG)].into();
        scene.answer(6, 2);
        scene.answer(7, 3);
        let expected = [
            "added node 6 at 2 as a learner",
            "removed node 2",
            "promoted node 6",
            "added node 7 at 3 as a learner",
            "removed node 3",
            "promoted node 7",
        ];
        assert_eq!(scene.all_steps(), expected);
        assert_eq!(scene.decide(), None);
    }

    #[test]
    fn a_member_stays_until_it_is_silent_for_long_and_its_replacement_has_caught_up() {
        let mut scene = Scene::new();
        scene.silences.insert(2, LONG - Duration::from_millis(1));
        scene.answer(6, 2);
        assert_eq!(
            scene.decide(),
            Some(Err("30 s without an answer of node 2".into()))
        );
        scene.silences.insert(2, LONG);
        scene.step().unwrap();
        scene.silences.insert(6, Duration::ZERO);
        assert_eq!(scene.decide(), Some(Err("node 6 to catch up".into())));
    }

    #[test]
    fn only_a_blank_node_that_is_meant_for_the_address_replaces_its_member() {
        let changes: [fn(&mut PeerIntroduction); 7] = [
            |peer| peer.replace_mode = ReplaceMode::Unspecified,
            |peer| peer.replace_mode = ReplaceMode::OnRequest,
            |peer| peer.cluster = Some(ClusterId::new(1)),
            |peer| peer.peer_address = "3".into(),
            |peer| peer.issuer = "invoices".into(),
            |peer| peer.node_id = 2,
            |peer| peer.founders = [(6, "2".into())].into(),
        ];
        for (number, change) in changes.iter().enumerate() {
            let mut scene = Scene::new();
            scene.silences.insert(2, LONG);
            change(scene.answer(6, 2));
            assert_eq!(scene.step(), None, "change {number}");
        }
    }

    #[test]
    fn a_request_starts_only_its_own_replacement_which_then_continues_without_it() {
        let mut scene = Scene::new();
        scene.silences = [(2, LONG), (3, LONG)].into();
        scene.answer(6, 2).replace_mode = ReplaceMode::OnRequest;
        scene.answer(7, 3).replace_mode = ReplaceMode::OnRequest;
        scene.requested = Some(3);
        scene.step().unwrap();
        scene.requested = None;
        assert_eq!(scene.all_steps(), ["removed node 3", "promoted node 7"]);
    }

    #[test]
    fn a_learner_is_removed_if_the_member_returns_or_the_learner_is_lost_too() {
        let second_try = [
            "removed node 6",
            "added node 7 at 2 as a learner",
            "removed node 2",
            "promoted node 7",
        ];
        for (answering, expected) in [(2, &second_try[..1]), (7, &second_try)] {
            let mut scene = Scene::new();
            scene.members.nodes.insert(6, record(6, 2));
            scene.silences = [(2, LONG), (6, LONG)].into();
            scene.silences.remove(&answering);
            scene.answer(answering, 2);
            assert_eq!(scene.all_steps(), expected);
        }
    }

    #[test]
    fn a_member_that_answers_again_stays_even_if_it_lags() {
        let mut scene = Scene::new();
        scene.members.nodes.insert(6, record(6, 2));
        scene.lagging.insert(2);
        scene.answer(6, 2);
        assert_eq!(scene.step(), None);
    }

    #[test]
    fn a_replacement_waits_while_the_learner_of_another_one_restarts() {
        let mut scene = Scene::new();
        scene.members.nodes.insert(6, record(6, 2));
        scene.silences = [(2, LONG), (3, LONG), (6, LONG / 2)].into();
        scene.answer(7, 3);
        assert_eq!(scene.step(), None);
        scene.silences.insert(6, LONG);
        assert_eq!(scene.step().unwrap(), "added node 7 at 3 as a learner");
    }

    #[test]
    fn a_learner_with_a_fixed_id_is_not_promoted() {
        let mut scene = Scene::new();
        scene.members.nodes.insert(6, record(6, 6));
        scene.answer(6, 6).replace_mode = ReplaceMode::Unspecified;
        assert_eq!(scene.decide(), None);
    }
}
