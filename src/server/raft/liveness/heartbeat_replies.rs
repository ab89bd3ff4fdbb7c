//! The last reply of each follower to this node's heartbeats. Reads rely on this record (see `proposals::read_index`).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use tokio::sync::watch;

use crate::peer_v1::{AppendReply, DiskState};

/// Replies in which followers accepted this node as their leader.
#[derive(Default)]
pub(super) struct HeartbeatReplies {
    round: AtomicU64,
    /// By node id.
    replies: watch::Sender<BTreeMap<u64, HeartbeatReply>>,
}

#[derive(Debug, Clone, Copy)]
pub(in crate::raft) struct HeartbeatReply {
    /// The leader's term in the heartbeat.
    pub(in crate::raft) term: u64,
    /// The round that had begun before the heartbeat was sent.
    pub(in crate::raft) round: u64,
    pub(in crate::raft) disk: DiskState,
    pub(in crate::raft) sync_ms: u32,
    /// The follower's own calls to this node get no response.
    pub(in crate::raft) calls_unanswered: bool,
    /// The follower's round trip to a majority.
    pub(in crate::raft) distance: Option<Duration>,
    pub(in crate::raft) avoids_leading: bool,
    pub(in crate::raft) gave_way: bool,
}

impl HeartbeatReply {
    pub(in crate::raft) fn new(term: u64, round: u64, reply: &AppendReply) -> Self {
        Self {
            term,
            round,
            disk: reply.disk(),
            sync_ms: reply.sync_ms,
            calls_unanswered: reply.calls_unanswered,
            distance: reply.distance_us.map(Duration::from_micros),
            avoids_leading: reply.avoids_leading,
            gave_way: reply.gave_way,
        }
    }
}

impl HeartbeatReplies {
    pub(super) fn begin_round(&self) -> u64 {
        self.round.fetch_add(1, Ordering::SeqCst) + 1
    }

    pub(super) fn round(&self) -> u64 {
        self.round.load(Ordering::SeqCst)
    }

    /// Keeps the reply of the latest round, even if an older one arrives after it.
    pub(super) fn record(&self, follower: u64, reply: HeartbeatReply) {
        self.replies.send_modify(|replies| {
            let last = replies.entry(follower).or_insert(reply);
            if (reply.term, reply.round) >= (last.term, last.round) {
                *last = reply;
            }
        });
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<BTreeMap<u64, HeartbeatReply>> {
        self.replies.subscribe()
    }

    pub(super) fn sync_ms(&self, follower: u64) -> u32 {
        self.replies
            .borrow()
            .get(&follower)
            .map_or(0, |reply| reply.sync_ms)
    }

    pub(super) fn confirmed_by(&self, term: u64, round: u64) -> BTreeSet<u64> {
        let replies = self.replies.borrow();
        let confirms = |reply: &HeartbeatReply| reply.term == term && reply.round >= round;
        let confirming = replies.iter().filter(|(_, reply)| confirms(reply));
        confirming.map(|(id, _)| *id).collect()
    }
}
