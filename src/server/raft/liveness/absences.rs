//! For how long the heartbeats for a member have reached this node instead.
//!
//! A leader knows only for how long a member has not answered *it*. The node that has taken the member's address gets the
//! heartbeats of all leaders, whichever version they have and however they end. So it can tell the next leader.
//!
//! An outdated name may still lead some leader to the member itself. Each heartbeat says which entry the member has
//! acknowledged last, so this shows: the count starts again when that entry changes. For the same reason, a term counts
//! only if the member has no entry of it. Otherwise the member could answer in an idle cluster without a trace.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use fencepost_core::limits::MEMBERS_MAX;
use fencepost_issuer::LogId;
use tokio::time::Instant;

use crate::{peer_v1 as wire, store::InstanceId};

/// After this time without a heartbeat, the earlier ones say nothing about the member.
const FORGET_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::raft) struct Absence {
    /// Of the newest heartbeat.
    pub(super) term: u64,
    pub(super) duration: Duration,
}

#[derive(Clone, Copy)]
pub(super) struct Heartbeat {
    term: u64,
    /// The last entry that the member is known to have acknowledged.
    acknowledged: Option<LogId>,
    received_at: Instant,
}

impl Heartbeat {
    /// Returns the data directory that a heartbeat is meant for, and what it says about that member. The message is not
    /// validated yet.
    pub(super) fn decode(
        message: &wire::AppendRequest,
        received_at: Instant,
    ) -> Option<(InstanceId, Self)> {
        let (envelope, leader) = (message.envelope.as_ref()?, message.leader?);
        let mut held = envelope.held.iter();
        let held = held.find(|held| held.instance == envelope.receiver_instance);
        let last = held.and_then(|held| held.last);
        let heartbeat = Self {
            term: leader.term,
            acknowledged: last.map(|last| LogId::new(last.term, last.index)),
            received_at,
        };
        Some((instance_id(&envelope.receiver_instance)?, heartbeat))
    }
}

fn instance_id(bytes: &[u8]) -> Option<InstanceId> {
    bytes.try_into().ok().map(InstanceId::from_bytes)
}

struct Count {
    last: Heartbeat,
    duration: Duration,
}

impl Count {
    /// A pause of more than `pause_max` does not count, because no leader has tried to reach the member here.
    fn add(&mut self, next: Heartbeat, pause_max: Duration) {
        let last = self.last;
        if next.term < last.term {
            return;
        }
        let acknowledged = last.acknowledged.max(next.acknowledged);
        let has_entry_of_term = acknowledged.is_some_and(|entry| entry.term >= last.term);
        let pause = next.received_at.saturating_duration_since(last.received_at);
        if acknowledged > last.acknowledged || has_entry_of_term {
            self.duration = Duration::ZERO;
        } else if pause <= pause_max {
            self.duration += pause;
        }
        self.last = Heartbeat {
            acknowledged,
            ..next
        };
    }
}

/// By the data directory of the member.
#[derive(Default)]
pub(super) struct Absences(Mutex<BTreeMap<InstanceId, Count>>);

impl Absences {
    fn recent(&self, now: Instant) -> MutexGuard<'_, BTreeMap<InstanceId, Count>> {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        counts.retain(|_, count| now < count.last.received_at + FORGET_AFTER);
        counts
    }

    pub(super) fn record(&self, member: InstanceId, heartbeat: Heartbeat, pause_max: Duration) {
        let mut counts = self.recent(heartbeat.received_at);
        if let Some(count) = counts.get_mut(&member) {
            count.add(heartbeat, pause_max);
        } else if counts.len() < MEMBERS_MAX {
            let (last, duration) = (heartbeat, Duration::ZERO);
            counts.insert(member, Count { last, duration });
        }
    }

    pub(super) fn encode(&self, now: Instant) -> Vec<wire::Absence> {
        let counts = self.recent(now);
        let encoded = counts.iter().map(|(member, count)| wire::Absence {
            instance: Bytes::copy_from_slice(&member.to_bytes()),
            term: count.last.term,
            duration_ms: u64::try_from(count.duration.as_millis()).unwrap_or(u64::MAX),
        });
        encoded.collect()
    }
}

/// `None` if an instance id is invalid.
pub(in crate::raft) fn decode_absences(
    absences: &[wire::Absence],
) -> Option<BTreeMap<InstanceId, Absence>> {
    let decoded = absences.iter().map(|absence| {
        let member = instance_id(&absence.instance)?;
        let (term, duration) = (absence.term, Duration::from_millis(absence.duration_ms));
        Some((member, Absence { term, duration }))
    });
    decoded.collect()
}

#[cfg(test)]
mod tests {
    use std::ops::RangeInclusive;

    use super::*;
    use crate::{clock, raft::liveness::cluster_contact::CONTACT_TIMEOUT};

    const MEMBER: InstanceId = InstanceId::new(7);

    /// The seconds with a heartbeat, their term, and the term of the member's last entry.
    type Phase = (RangeInclusive<u64>, u64, u64);

    fn absent_seconds(phases: &[Phase]) -> u64 {
        let (absences, start) = (Absences::default(), Instant::from_std(clock::now()));
        let mut received_at = start;
        for (seconds, term, entry_term) in phases {
            for second in seconds.clone() {
                received_at = start + Duration::from_secs(second);
                let heartbeat = Heartbeat {
                    term: *term,
                    acknowledged: Some(LogId::new(*entry_term, 10 * entry_term)),
                    received_at,
                };
                absences.record(MEMBER, heartbeat, CONTACT_TIMEOUT);
            }
        }
        let reported = decode_absences(&absences.encode(received_at)).unwrap();
        reported[&MEMBER].duration.as_secs()
    }

    #[test]
    fn the_terms_of_all_leaders_add_up_without_the_time_between_them() {
        assert_eq!(absent_seconds(&[(0..=10, 2, 1), (11..=20, 3, 1)]), 20);
        assert_eq!(absent_seconds(&[(0..=10, 2, 1), (25..=30, 5, 1)]), 15);
    }

    #[test]
    fn a_term_in_which_the_member_has_answered_does_not_count() {
        assert_eq!(absent_seconds(&[(0..=20, 1, 1), (21..=25, 2, 1)]), 4);
    }

    #[test]
    fn the_count_starts_again_if_the_member_has_answered_a_leader_in_between() {
        assert_eq!(absent_seconds(&[(0..=20, 2, 1), (22..=25, 4, 3)]), 3);
    }

    #[test]
    fn the_count_starts_again_after_a_long_time_without_heartbeats() {
        assert_eq!(absent_seconds(&[(0..=20, 2, 1), (50..=55, 3, 1)]), 5);
    }

    #[test]
    fn a_deposed_leader_adds_nothing() {
        assert_eq!(absent_seconds(&[(0..=5, 3, 1), (6..=20, 2, 1)]), 5);
    }

    #[test]
    fn callers_cannot_make_the_node_count_more_than_a_cluster_has_members() {
        let (absences, received_at) = (Absences::default(), Instant::from_std(clock::now()));
        let heartbeat = Heartbeat {
            term: 1,
            acknowledged: None,
            received_at,
        };
        for member in 0..1_000 {
            absences.record(InstanceId::new(member), heartbeat, CONTACT_TIMEOUT);
        }
        assert_eq!(absences.encode(received_at).len(), MEMBERS_MAX);
    }
}
