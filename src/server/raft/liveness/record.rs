//! For how long each member has not answered this leader, and the leaders before it.

use std::{
    collections::BTreeMap,
    sync::PoisonError,
    time::{Duration, Instant},
};

use openraft::async_runtime::watch::WatchReceiver;

use super::{member_checks::Answers, monitor::last_contact, node::RaftNode};

/// When this leader first saw each member. The silence of a member that has never answered it counts from then.
#[derive(Default)]
pub(super) struct FirstSeen {
    led_term: Option<u64>,
    members: BTreeMap<u64, Instant>,
}

/// Empty on a node that is not the leader.
pub(super) struct Silences {
    pub(super) led_term: Option<u64>,
    /// Of each other member.
    pub(super) members: BTreeMap<u64, Duration>,
}

impl RaftNode {
    pub(super) fn silences(&self) -> Silences {
        let now = self.inner.local.now().into_std();
        let first_seen = self.inner.first_seen.lock();
        let mut first_seen = first_seen.unwrap_or_else(PoisonError::into_inner);
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let led_term = metrics.heartbeat.as_ref().map(|_| metrics.current_term);
        if led_term != first_seen.led_term {
            first_seen.members.clear();
        }
        first_seen.led_term = led_term;
        let members = metrics.membership_config.membership().nodes();
        let others = members.filter(|(id, _)| led_term.is_some() && **id != metrics.id);
        let members = others.map(|(id, _)| {
            let since = *first_seen.members.entry(*id).or_insert(now);
            let waited = || now.saturating_duration_since(since);
            (*id, last_contact(&metrics, *id).unwrap_or_else(waited))
        });
        Silences {
            led_term,
            members: members.collect(),
        }
    }

    /// The silence of each other member. If it has never answered this leader, the node at its address may know more.
    pub(super) fn silences_towards_all_leaders(
        &self,
        answers: &Answers,
    ) -> BTreeMap<u64, Duration> {
        let mut silences = self.silences();
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let absence = |id: u64| {
            let record = metrics.membership_config.membership().get_node(&id)?;
            let peer = answers.get(&record.peer_address)?;
            let absence = peer.absences.get(&record.instance)?;
            // That node knows what this leader knows only after a heartbeat of this term.
            let is_current = Some(absence.term) == silences.led_term;
            (is_current && last_contact(&metrics, id).is_none()).then_some(absence.duration)
        };
        for (id, silence) in &mut silences.members {
            *silence = absence(*id).unwrap_or_default().max(*silence);
        }
        silences.members
    }
}
