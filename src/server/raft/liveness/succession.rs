//! The order in which the followers campaign if the leader dies. `elections` decides it, and heartbeats carry it.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use fencepost_core::limits::MEMBERS_MAX;

/// For this long, a node that gave up the leadership gets it back only if the cluster needs it.
const GAVE_WAY_FOR: Duration = Duration::from_secs(600);

/// The position of one follower in the order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::raft) struct Rank {
    /// How many followers campaign before it.
    pub(in crate::raft) number: u32,
    /// The first one would be a better leader, and does not only win a tie.
    pub(in crate::raft) is_outranked: bool,
}

#[derive(Default)]
pub(in crate::raft) struct Succession(Mutex<Records>);

#[derive(Default)]
struct Records {
    /// What this node has last decided as the leader.
    followers: Vec<(u64, Rank)>,
    /// What the leader of this term has last said about this node.
    own: Option<(u64, Rank)>,
    gave_way_at: Option<Instant>,
}

impl Succession {
    pub(in crate::raft) fn set_order(&self, followers: Vec<(u64, Rank)>) {
        self.lock().followers = followers;
    }

    /// `None` for a learner.
    pub(in crate::raft) fn rank_of(&self, follower: u64) -> Option<Rank> {
        let records = self.lock();
        let found = records.followers.iter().find(|(id, _)| *id == follower);
        found.map(|(_, rank)| *rank)
    }

    pub(in crate::raft) fn first(&self) -> Option<u64> {
        self.lock().followers.first().map(|(id, _)| *id)
    }

    /// Records what the leader of a term said in a heartbeat.
    pub(in crate::raft) fn set_own_rank(&self, term: u64, rank: Option<Rank>) {
        let is_valid = |rank: &Rank| usize::try_from(rank.number).is_ok_and(|it| it < MEMBERS_MAX);
        self.lock().own = rank.filter(is_valid).map(|rank| (term, rank));
    }

    /// `None` if the leader of this term has not said it.
    pub(in crate::raft) fn own_rank(&self, term: u64) -> Option<Rank> {
        let (said_in, rank) = self.lock().own?;
        (said_in == term).then_some(rank)
    }

    pub(in crate::raft) fn record_giving_way(&self, now: Instant) {
        self.lock().gave_way_at = Some(now);
    }

    pub(in crate::raft) fn gave_way(&self, now: Instant) -> bool {
        let gave_way_at = self.lock().gave_way_at;
        gave_way_at.is_some_and(|at| now < at + GAVE_WAY_FOR)
    }

    fn lock(&self) -> MutexGuard<'_, Records> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
