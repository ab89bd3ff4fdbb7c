//! Logs when a member stops answering, and when it answers again. Only changes are logged, so that a dead peer does
//! not fill the log.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use super::{cluster_contact::ClusterContact, current_leader::CurrentLeader, record::Liveness};
use crate::{
    clock::running,
    raft::{disk::Disk, identity::LocalNode},
};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug)]
struct ReportedState {
    /// Members that do not answer this leader.
    silent: BTreeSet<u64>,
    /// Whether this node has no contact with its cluster.
    is_out_of_touch: bool,
    /// How many more checks without contact are not reported.
    grace_checks: u32,
    /// How many checks a node has to find a leader, or a new leader to hear from a quorum.
    initial_grace_checks: u32,
    led_term: Option<u64>,
}

#[derive(Debug, PartialEq, Eq)]
enum ReachabilityChange {
    Unreachable(u64),
    Reachable(u64),
    LostLeader,
    LostQuorum,
    InTouch,
}

impl ReportedState {
    /// A node that has just started has `contact_timeout` to hear from a leader.
    fn new(contact_timeout: Duration) -> Self {
        let checks = contact_timeout.as_millis() / CHECK_INTERVAL.as_millis();
        let checks = u32::try_from(checks).unwrap_or(u32::MAX);
        Self {
            silent: BTreeSet::new(),
            is_out_of_touch: false,
            grace_checks: checks,
            initial_grace_checks: checks,
            led_term: None,
        }
    }

    /// Returns the changes among the members. `silent` says for each whether it does not answer. It is empty
    /// on a node that is not the leader.
    fn update_members(&mut self, silent: &BTreeMap<u64, bool>) -> Vec<ReachabilityChange> {
        // A removed member is neither unreachable nor reachable again.
        self.silent.retain(|id| silent.contains_key(id));
        let mut changes = Vec::new();
        for (id, silent) in silent {
            if *silent && self.silent.insert(*id) {
                changes.push(ReachabilityChange::Unreachable(*id));
            } else if !*silent && self.silent.remove(id) {
                changes.push(ReachabilityChange::Reachable(*id));
            }
        }
        changes
    }

    /// Returns the change of this node's own contact. `led_term` is the term in which it is the leader, if
    /// any.
    fn update_contact(
        &mut self,
        now: ClusterContact,
        led_term: Option<u64>,
    ) -> Option<ReachabilityChange> {
        if led_term.is_some() && led_term != self.led_term {
            // No quorum has had time to answer the new leader.
            self.grace_checks = self.initial_grace_checks;
        }
        self.led_term = led_term;
        let change = match now {
            ClusterContact::InTouch => {
                // Contact is lost only after a long silence. One more check covers a change of leaders.
                self.grace_checks = 1;
                return std::mem::take(&mut self.is_out_of_touch)
                    .then_some(ReachabilityChange::InTouch);
            }
            ClusterContact::NoLeader => ReachabilityChange::LostLeader,
            ClusterContact::NoQuorum => ReachabilityChange::LostQuorum,
        };
        if self.is_out_of_touch {
            return None;
        }
        if self.grace_checks > 0 {
            self.grace_checks -= 1;
            return None;
        }
        self.is_out_of_touch = true;
        Some(change)
    }
}

/// `is_waiting` says whether the node takes no part in a cluster yet.
pub(in crate::raft) async fn log_contact_changes(
    local: Arc<LocalNode>,
    disk: Arc<Disk>,
    liveness: Arc<Liveness>,
    leader: Arc<CurrentLeader>,
    is_waiting: impl Fn() -> bool,
) {
    let mut reported = ReportedState::new(liveness.contact_timeout());
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        // A node without a cluster reports what it waits for. One that waits for a disk must not blame its peers.

        if is_waiting() || disk.is_stuck() || disk.blocks_raft() || disk.is_backing_off() {
            continue;
        }
        if running::has_just_resumed() {
            continue;
        }
        let now = local.now().into_std();
        let silences = liveness.silences();
        let members = silences.members.iter();
        let silent = members.map(|(id, silence)| (*id, *silence > liveness.contact_timeout()));
        let mut changes = reported.update_members(&silent.collect());
        changes.extend(reported.update_contact(liveness.contact(now), silences.led_term));
        for change in changes {
            log_change(leader.latest().term, &change);
        }
    }
}

fn log_change(term: u64, change: &ReachabilityChange) {
    match change {
        ReachabilityChange::Unreachable(peer) => {
            tracing::warn!(peer, term, "a node does not answer the leader")
        }
        ReachabilityChange::Reachable(peer) => {
            tracing::info!(peer, term, "a node answers the leader again")
        }
        ReachabilityChange::LostLeader => tracing::warn!(term, "has heard no leader lately"),
        ReachabilityChange::LostQuorum => {
            tracing::error!(term, "lost the quorum: too few nodes answer")
        }
        ReachabilityChange::InTouch => tracing::info!(term, "in touch with the cluster again"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreachable_member_is_reported_once_and_so_is_its_return() {
        let mut reported = ReportedState::new(Duration::ZERO);
        let all = |silent| BTreeMap::from([(2, silent), (3, false)]);
        assert_eq!(reported.update_members(&all(false)), []);
        assert_eq!(
            reported.update_members(&all(true)),
            [ReachabilityChange::Unreachable(2)]
        );
        assert_eq!(reported.update_members(&all(true)), []);
        assert_eq!(
            reported.update_members(&all(false)),
            [ReachabilityChange::Reachable(2)]
        );
        assert_eq!(
            reported.update_members(&all(true)),
            [ReachabilityChange::Unreachable(2)]
        );
        assert_eq!(
            reported.update_members(&BTreeMap::new()),
            [],
            "it was removed"
        );
        assert!(reported.silent.is_empty());
    }

    #[test]
    fn losing_contact_is_reported_once() {
        let mut reported = ReportedState::new(Duration::ZERO);
        assert_eq!(reported.update_contact(ClusterContact::InTouch, None), None);
        assert_eq!(
            reported.update_contact(ClusterContact::NoQuorum, None),
            None,
            "perhaps a new leader"
        );
        assert_eq!(
            reported.update_contact(ClusterContact::NoQuorum, None),
            Some(ReachabilityChange::LostQuorum)
        );
        assert_eq!(
            reported.update_contact(ClusterContact::NoQuorum, None),
            None
        );
        assert_eq!(
            reported.update_contact(ClusterContact::NoLeader, None),
            None,
            "it still has no contact"
        );
        assert_eq!(
            reported.update_contact(ClusterContact::InTouch, None),
            Some(ReachabilityChange::InTouch)
        );
        assert_eq!(
            reported.update_contact(ClusterContact::NoLeader, None),
            None
        );
        assert_eq!(
            reported.update_contact(ClusterContact::NoLeader, None),
            Some(ReachabilityChange::LostLeader)
        );
    }

    #[test]
    fn a_new_leader_has_time_to_contact_a_quorum() {
        let mut reported = ReportedState::new(4 * CHECK_INTERVAL);
        assert_eq!(
            reported.update_contact(ClusterContact::InTouch, None),
            None,
            "it follows"
        );
        for _ in 0..4 {
            assert_eq!(
                reported.update_contact(ClusterContact::NoQuorum, Some(2)),
                None
            );
        }
        let lost = Some(ReachabilityChange::LostQuorum);
        assert_eq!(
            reported.update_contact(ClusterContact::NoQuorum, Some(2)),
            lost
        );
        assert_eq!(
            reported.update_contact(ClusterContact::InTouch, Some(2)),
            Some(ReachabilityChange::InTouch)
        );
        // The leader had contact, so the silence has already lasted.
        assert_eq!(
            reported.update_contact(ClusterContact::NoQuorum, Some(2)),
            None
        );
        assert_eq!(
            reported.update_contact(ClusterContact::NoQuorum, Some(2)),
            lost
        );
    }

    #[test]
    fn a_node_that_starts_alone_reports_it_after_the_timeout() {
        let mut reported = ReportedState::new(4 * CHECK_INTERVAL);
        for _ in 0..4 {
            assert_eq!(
                reported.update_contact(ClusterContact::NoLeader, None),
                None
            );
        }
        assert_eq!(
            reported.update_contact(ClusterContact::NoLeader, None),
            Some(ReachabilityChange::LostLeader)
        );
        assert_eq!(
            reported.update_contact(ClusterContact::NoLeader, None),
            None
        );
    }
}
