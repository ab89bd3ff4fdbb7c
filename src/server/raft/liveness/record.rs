//! [`Liveness`]: who has answered, and when. The head of `liveness` says what counts as an answer in each record.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use openraft::RaftMetrics;
use tokio::sync::watch;

use super::{
    absences::{Absence, Absences, Heartbeat},
    cluster_contact::{CONTACT_TIMEOUT, ClusterContact, LagTracker, NotCaughtUp},
    distances::Distances,
    heartbeat_replies::{HeartbeatReplies, HeartbeatReply},
    peer_clocks::{CallTimes, ClockComparison, OwnClock, PeerClocks},
    spare_followers::{self, ReplyTimes, SPARE_LAG_MAX},
    succession::Succession,
};
use crate::{
    peer_v1 as wire,
    raft::{
        NodeRecord, STUCK_AFTER,
        adapter::{SharedMetrics, TypeConfig, Vote},
        disk::Disk,
        identity::LocalNode,
    },
};

/// All that this node has heard from other nodes. The transport records it, and the policies read it.
///
/// Except for `first_seen`, no method holds one of these locks when it starts to read Raft's metrics.
pub(in crate::raft) struct Liveness {
    local: Arc<LocalNode>,
    disk: Arc<Disk>,
    metrics: SharedMetrics,

    /// When this node last accepted a heartbeat or entries.
    leader_heard_at: Mutex<Option<Instant>>,
    /// When a quorum last answered this node as the leader, as [`Self::serving_contact`] has seen it.
    quorum_heard_at: Mutex<Option<Instant>>,
    /// The newest leader whose heartbeat Raft did not answer in time. Raft may not know it yet.
    announced_leader: watch::Sender<Option<Vote>>,
    lag: Mutex<LagTracker>,
    absences: Absences,

    heartbeat_replies: HeartbeatReplies,
    has_client_calls: AtomicBool,
    leader_fault: Mutex<Option<String>>,
    reply_times: ReplyTimes,
    /// Lock this before reading Raft's metrics, never after.
    first_seen: Mutex<FirstSeen>,
    peer_clocks: PeerClocks,
    distances: Distances,
    succession: Succession,
}

/// When this leader first saw each member. The silence of a member that has never answered it counts from then.
#[derive(Default)]
struct FirstSeen {
    led_term: Option<u64>,
    members: BTreeMap<u64, Instant>,
}

/// Empty on a node that is not the leader.
#[derive(Default)]
pub(super) struct Silences {
    pub(super) led_term: Option<u64>,
    /// Of each other member.
    pub(super) members: BTreeMap<u64, Duration>,
}

impl Liveness {
    pub(in crate::raft) fn new(
        local: Arc<LocalNode>,
        disk: Arc<Disk>,
        metrics: SharedMetrics,
    ) -> Self {
        Self {
            local,
            disk,
            metrics,
            leader_heard_at: Mutex::default(),
            quorum_heard_at: Mutex::default(),
            announced_leader: watch::Sender::default(),
            lag: Mutex::default(),
            absences: Absences::default(),
            heartbeat_replies: HeartbeatReplies::default(),
            has_client_calls: AtomicBool::new(false),
            leader_fault: Mutex::default(),
            reply_times: ReplyTimes::default(),
            first_seen: Mutex::default(),
            peer_clocks: PeerClocks::default(),
            distances: Distances::default(),
            succession: Succession::default(),
        }
    }

    fn now(&self) -> Instant {
        self.local.now().into_std()
    }

    /// After how long a silence a peer counts as lost. At least `election_max`, for slow heartbeats.
    pub(super) fn contact_timeout(&self) -> Duration {
        CONTACT_TIMEOUT.max(self.local.timing().election_max)
    }

    /// Whether this node has heard from a leader or, as the leader, from a quorum, within [`Self::contact_timeout`].
    pub(in crate::raft) fn contact(&self, now: Instant) -> ClusterContact {
        self.contact_within(self.contact_timeout(), now)
    }

    pub(in crate::raft) fn has_contact(&self) -> bool {
        self.contact(self.now()) == ClusterContact::InTouch
    }

    /// Like [`Self::contact`], but within twice `election_max`.
    pub(in crate::raft) fn recent_contact(&self, now: Instant) -> ClusterContact {
        self.contact_within(self.local.timing().recent_contact_timeout(), now)
    }

    /// How long a node waits for the end of an election before it is no longer ready.
    pub(in crate::raft) fn election_grace(&self) -> Duration {
        const SYNCS_PER_ELECTION: u32 = 12;
        let sync_time = Duration::from_millis(self.disk.sync_ms().into()).min(STUCK_AFTER);
        CONTACT_TIMEOUT.max(self.local.timing().failover_timeout()) + SYNCS_PER_ELECTION * sync_time
    }

    /// Like [`Self::contact`], but an election does not interrupt it, even if this node changes its role. Call it regularly.
    pub(in crate::raft) fn serving_contact(&self, now: Instant) -> ClusterContact {
        let quorum_silence = self.metrics.read(|metrics| {
            let last_ack = metrics.last_quorum_acked;
            last_ack.map(|last_ack| last_ack.into_inner().real_age())
        });
        if let Some(silence) = quorum_silence.flatten() {
            *lock(&self.quorum_heard_at) = now.checked_sub(silence);
            return self.contact(now);
        }
        let as_leader = *lock(&self.quorum_heard_at);
        let heard_at = as_leader.max(*lock(&self.leader_heard_at));
        match heard_at {
            Some(at) if now <= at + self.election_grace() => ClusterContact::InTouch,
            _ => self.contact(now),
        }
    }

    fn contact_within(&self, within: Duration, now: Instant) -> ClusterContact {
        // A follower with a stuck disk receives heartbeats, but soon applies no more entries.
        let is_stuck = self.disk.is_stuck();
        let contact = self.metrics.read(|metrics| {
            let (silence, failure) = if metrics.current_leader == Some(metrics.id) {
                if metrics.membership_config.voter_ids().count() == 1 {
                    return ClusterContact::InTouch;
                }
                let last_ack = metrics.last_quorum_acked;
                let silence = last_ack.map(|last_ack| last_ack.into_inner().real_age());
                (silence, ClusterContact::NoQuorum)
            } else {
                let heard_at = lock(&self.leader_heard_at).filter(|_| !is_stuck);
                let silence = heard_at.map(|at| now.saturating_duration_since(at));
                (silence, ClusterContact::NoLeader)
            };
            match silence {
                Some(silence) if silence <= within => ClusterContact::InTouch,
                _ => failure,
            }
        });
        contact.unwrap_or(ClusterContact::NoLeader)
    }

    /// Checks that this node has applied what was committed until a moment ago. It compares with earlier calls.
    pub(in crate::raft) fn check_caught_up(&self, now: Instant) -> Result<(), NotCaughtUp> {
        let checked = self.metrics.read(|metrics| {
            let mut lag = lock(&self.lag);
            // Raft does not know it after a start or an election, until a leader sends it.
            lag.committed = lag
                .committed
                .max(metrics.cluster_committed.map(|id| id.index));
            let committed = lag.committed.ok_or(NotCaughtUp::CommitIndexUnknown)?;
            let applied = metrics.last_applied.map_or(0, |id| id.index);
            if lag.update(applied, committed, now) {
                return Ok(());
            }
            Err(NotCaughtUp::Lagging { applied, committed })
        });
        checked.unwrap_or(Err(NotCaughtUp::CommitIndexUnknown))
    }

    pub(in crate::raft) fn distances(&self) -> &Distances {
        &self.distances
    }

    pub(in crate::raft) fn succession(&self) -> &Succession {
        &self.succession
    }
}

/// What leaders have sent to this node.
impl Liveness {
    /// Records that this node has just accepted a heartbeat or entries.
    pub(in crate::raft) fn record_leader_contact(&self) {
        let now = self.now();
        *lock(&self.leader_heard_at) = Some(now);
    }

    /// Records a leader whose call Raft has not handled, because it waits for the disk.
    pub(in crate::raft) fn announce_leader(&self, leader: Vote) {
        self.announced_leader.send_if_modified(|announced| {
            let is_newer = Some(leader) > *announced;
            if is_newer {
                *announced = Some(leader);
            }
            is_newer
        });
    }

    pub(super) fn announced_leader(&self) -> Option<Vote> {
        *self.announced_leader.borrow()
    }

    pub(super) fn watch_announced_leader(&self) -> watch::Receiver<Option<Vote>> {
        self.announced_leader.subscribe()
    }

    /// How long this node waits with a pre-vote after an election timeout, so that a better successor can win. That one
    /// campaigns at most two `election_max` after the last heartbeat. The others then take turns, so that they do not split the
    /// vote. A campaign during the lease has another cause.
    pub(in crate::raft) fn pre_vote_delay(&self) -> Duration {
        let (lease, now) = (self.local.timing().election_max, self.now());
        let rank = self.succession.own_rank(self.local.term());
        let heard_at = *lock(&self.leader_heard_at);
        match (rank, heard_at) {
            (Some(rank), Some(at)) if rank.is_outranked && now >= at + lease => {
                let turn = 2 * self.distances.longest() + self.local.timing().heartbeat;
                (at + 2 * lease + turn * rank.number).saturating_duration_since(now)
            }
            _ => Duration::ZERO,
        }
    }

    /// Counts a heartbeat if it is meant for another data directory.
    pub(in crate::raft) fn record_absence(&self, message: &wire::AppendRequest) {
        if let Some((member, heartbeat)) = Heartbeat::decode(message, self.local.now())
            && member != self.local.instance()
        {
            self.absences
                .record(member, heartbeat, self.contact_timeout());
        }
    }

    /// The members whose heartbeats reach this node, for the reply to a Hello call.
    pub(in crate::raft) fn encode_absences(&self) -> Vec<wire::Absence> {
        self.absences.encode(self.local.now())
    }
}

/// What the other nodes have answered to this node as a leader or candidate.
impl Liveness {
    /// Begins a round of heartbeats and returns its number. Only heartbeats that are sent from now on belong to it.
    pub(in crate::raft) fn begin_round(&self) -> u64 {
        self.heartbeat_replies.begin_round()
    }

    /// The round of a heartbeat. Call it before the heartbeat is sent, or a reply could confirm a later read.
    pub(in crate::raft) fn round(&self) -> u64 {
        self.heartbeat_replies.round()
    }

    /// Records a reply in which a follower has accepted this node as its leader.
    pub(in crate::raft) fn record_heartbeat_reply(&self, follower: u64, reply: HeartbeatReply) {
        self.heartbeat_replies.record(follower, reply);
    }

    pub(in crate::raft) fn watch_heartbeat_replies(
        &self,
    ) -> watch::Receiver<BTreeMap<u64, HeartbeatReply>> {
        self.heartbeat_replies.subscribe()
    }

    /// The followers that accepted this node as the leader of `term` after `round` began.
    pub(in crate::raft) fn confirmed_by(&self, term: u64, round: u64) -> BTreeSet<u64> {
        self.heartbeat_replies.confirmed_by(term, round)
    }

    pub(in crate::raft) fn record_client_call(&self) {
        self.has_client_calls.store(true, Ordering::Relaxed);
    }

    /// Whether a client's call has arrived since this was last asked.
    pub(in crate::raft) fn take_client_calls(&self) -> bool {
        self.has_client_calls.swap(false, Ordering::Relaxed)
    }

    /// Why this node cannot serve although it leads, as a sentence. `elections::hand_over` decides it.
    pub(in crate::raft) fn leader_fault(&self) -> Option<String> {
        lock(&self.leader_fault).clone()
    }

    pub(in crate::raft) fn set_leader_fault(&self, fault: Option<String>) {
        *lock(&self.leader_fault) = fault;
    }

    /// How long the syncs of a follower take; 0 if it has not said it.
    pub(in crate::raft) fn follower_sync_ms(&self, follower: u64) -> u32 {
        self.heartbeat_replies.sync_ms(follower)
    }

    /// Records how long a follower took to store entries.
    pub(in crate::raft) fn record_reply_time(&self, follower: u64, time: Duration) {
        self.reply_times.record(follower, time);
    }

    /// Whether new entries are committed without a follower that has got those up to `last_sent`.
    pub(in crate::raft) fn is_spare(&self, follower: u64, last_sent: u64) -> bool {
        if self.succession.first() == Some(follower) {
            return false;
        }
        let found = self.metrics.read(|metrics| {
            let membership = metrics.membership_config.membership();
            // A change of the voters needs two majorities.
            let (Some(replication), [voters]) =
                (&metrics.replication, &membership.get_joint_config()[..])
            else {
                return false;
            };
            let lags = metrics.last_log_index > Some(last_sent.saturating_add(SPARE_LAG_MAX));
            let preferred = self
                .reply_times
                .sort(self.local.node_id(), voters.iter().copied());
            let last = |id: u64| replication.get(&id)?.map(|last| last.index);
            !lags && spare_followers::is_spare(follower, &preferred, last)
        });
        found.unwrap_or(false)
    }

    /// The first follower in the order of the campaigns, if it still answers and this leader is no longer a member.
    pub(in crate::raft) fn successor_after_removal(&self) -> Option<u64> {
        let (first, limit) = (self.succession.first()?, self.local.timing().election_max);
        let applies = self.metrics.read(|metrics| {
            let membership = metrics.membership_config.membership();
            membership.get_node(&metrics.id).is_none()
                && last_contact(metrics, first).is_some_and(|ago| ago <= limit)
        });
        applies?.then_some(first)
    }

    /// Sorts voters: this leader, and then the followers that get new entries first.
    pub(in crate::raft) fn fastest_first(&self, voters: &BTreeSet<u64>) -> Vec<u64> {
        self.reply_times
            .sort(self.local.node_id(), voters.iter().copied())
    }

    /// For how long each member has not answered this leader.
    pub(super) fn silences(&self) -> Silences {
        let now = self.now();
        let mut first_seen = lock(&self.first_seen);
        let silences = self.metrics.read(|metrics| {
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
                (*id, last_contact(metrics, *id).unwrap_or_else(waited))
            });
            Silences {
                led_term,
                members: members.collect(),
            }
        });
        silences.unwrap_or_default()
    }

    /// The silence of each other member. If it has never answered this leader, the node at its address may know more:
    /// `reported` returns what that node has said about it.
    pub(in crate::raft) fn silences_towards_all_leaders(
        &self,
        reported: impl Fn(&NodeRecord) -> Option<Absence>,
    ) -> BTreeMap<u64, Duration> {
        let mut silences = self.silences();
        self.metrics.read(|metrics| {
            let absence = |id: u64| {
                let absence = reported(metrics.membership_config.membership().get_node(&id)?)?;
                // That node knows what this leader knows only after a heartbeat of this term.
                let is_current = Some(absence.term) == silences.led_term;
                (is_current && last_contact(metrics, id).is_none()).then_some(absence.duration)
            };
            for (id, silence) in &mut silences.members {
                *silence = absence(*id).unwrap_or_default().max(*silence);
            }
        });
        silences.members
    }

    /// Records the clock in another node's response to a call that this node sent at `sent`.
    pub(in crate::raft) fn record_clock(&self, node: u64, clock_us: u64, sent: Instant) {
        let received = self.now();
        self.peer_clocks
            .record(node, clock_us, CallTimes { sent, received });
    }

    /// Compares this node's wall clock with what `others` have reported within [`Self::contact_timeout`].
    pub(in crate::raft) fn compare_clocks(
        &self,
        others: impl Iterator<Item = u64>,
    ) -> ClockComparison {
        let now = self.now();
        let since = now.checked_sub(self.contact_timeout()).unwrap_or(now);
        let own = OwnClock {
            node: self.local.node_id(),
            clock_us: self.local.wall_clock_us(),
            now,
        };
        self.peer_clocks.compare(own, others, since)
    }
}

/// How long ago the leader sent the last message that a member has answered. Zero for the leader itself.
pub(in crate::raft) fn last_contact(
    metrics: &RaftMetrics<TypeConfig>,
    id: u64,
) -> Option<Duration> {
    let heartbeats = metrics.heartbeat.as_ref()?;
    if id == metrics.id {
        return Some(Duration::ZERO);
    }
    let sent = (*heartbeats.get(&id)?)?.into_inner();
    Some(sent.real_age())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
