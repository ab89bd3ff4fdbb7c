//! The last reply of each follower to this node's heartbeats.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicU64, Ordering},
};

use tokio::sync::watch;

use crate::peer_v1::DiskState;

/// Replies in which followers accepted this node as their leader.
#[derive(Default)]
pub(in crate::raft) struct HeartbeatReplies {
    round: AtomicU64,
    /// By node id.
    replies: watch::Sender<BTreeMap<u64, HeartbeatReply>>,
}

#[derive(Debug, Clone, Copy)]
pub(in crate::raft) struct HeartbeatReply {
    /// The leader's term in the heartbeat.
    pub(super) term: u64,
    /// The round that had begun before the heartbeat was sent.
    pub(super) round: u64,
    pub(super) disk: DiskState,
    pub(super) sync_ms: u32,
}

impl HeartbeatReplies {
    /// Begins a round and returns its number. Only heartbeats that are sent from now on belong to it.
    pub(in crate::raft) fn begin_round(&self) -> u64 {
        self.round.fetch_add(1, Ordering::SeqCst) + 1
    }

    pub(super) fn round(&self) -> u64 {
        self.round.load(Ordering::SeqCst)
    }

    pub(super) fn record(&self, follower: u64, reply: HeartbeatReply) {
        self.replies.send_modify(|replies| {
            let last = replies.entry(follower).or_insert(reply);
            if (reply.term, reply.round) >= (last.term, last.round) {
                *last = reply;
            }
        });
    }

    pub(in crate::raft) fn subscribe(&self) -> watch::Receiver<BTreeMap<u64, HeartbeatReply>> {
        self.replies.subscribe()
    }

    /// How long the syncs of a follower take; 0 if it has not said it.
    pub(super) fn sync_ms(&self, follower: u64) -> u32 {
        self.replies
            .borrow()
            .get(&follower)
            .map_or(0, |reply| reply.sync_ms)
    }

    /// What each follower said last about its disk.
    pub(in crate::raft) fn disks(&self) -> BTreeMap<u64, DiskState> {
        let replies = self.replies.borrow();
        replies
            .iter()
            .map(|(id, reply)| (*id, reply.disk))
            .collect()
    }

    /// The followers that accepted this node as the leader of `term` after `round` began.
    pub(in crate::raft) fn confirmed_by(&self, term: u64, round: u64) -> BTreeSet<u64> {
        let replies = self.replies.borrow();
        let confirms = |reply: &HeartbeatReply| reply.term == term && reply.round >= round;
        let confirming = replies.iter().filter(|(_, reply)| confirms(reply));
        confirming.map(|(id, _)| *id).collect()
    }
}
