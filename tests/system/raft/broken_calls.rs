//! No entry is sent twice to a follower that breaks a call after it has answered everything.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use fencepost_server::peer_v1::{AppendReply, AppendRequest, Ballot, LogId, append_reply::Outcome};
use fencepost_testing::waiting::wait_until;
use futures_util::{StreamExt, stream};
use tonic::Status;

use crate::{
    harness::{Cluster, acquire},
    scripted_peer::{ScriptedPeer, stored},
    snapshots::wide_name,
};

/// A follower with the first entries of the log.
struct Follower {
    last_index: u64,
    /// The leader of each request, the entry before those of the request, and whether it was missing here.
    requests: Vec<(Option<Ballot>, Option<LogId>, bool)>,
    has_broken_a_call: bool,
}

impl Follower {
    fn reply(&mut self, request: &AppendRequest) -> AppendReply {
        let missing = request.previous.filter(|at| at.index > self.last_index);
        if !request.entries.is_empty() {
            let request = (request.leader, request.previous, missing.is_some());
            self.requests.push(request);
        }
        if let Some(previous) = missing {
            return AppendReply {
                outcome: Some(Outcome::Conflict(previous)),
                ..AppendReply::default()
            };
        }
        let (mut last, mut entries) = (request.previous, &request.entries[..]);
        while let Some((header, rest)) = entries.split_at_checked(12) {
            let term = u64::from_be_bytes(header[..8].try_into().unwrap());
            let length = u32::from_be_bytes(header[8..].try_into().unwrap());
            entries = &rest[usize::try_from(length).unwrap()..];
            let index = last.map_or(0, |last| last.index + 1);
            last = Some(LogId { term, index });
        }
        let index = last.map_or(0, |last| last.index);
        self.last_index = self.last_index.max(index);
        stored(last)
    }

    /// Whether the call breaks after this reply: the first one that confirms entries.
    fn breaks_call(&mut self, reply: &AppendReply) -> bool {
        let is_first = *reply != stored(None)
            && matches!(reply.outcome, Some(Outcome::Stored(_)))
            && !self.has_broken_a_call;
        self.has_broken_a_call |= is_first;
        is_first
    }
}

#[tokio::test]
async fn a_call_that_breaks_after_its_last_reply_repeats_no_entries() {
    let mut cluster = Cluster::steady(3).await;
    cluster.converge().await;
    let old_leader = cluster.leader().await.setup.id;
    let followers = cluster.followers(old_leader);
    let address = cluster.kill(followers[1]).address;
    for n in 0..100 {
        let command = acquire(&wide_name(n, 160), &wide_name(n, 80));
        cluster.propose(&command).await;
    }
    // A new leader searches for the end of the follower's log, with one call at a time.
    let deadline = Instant::now() + Duration::from_secs(10);
    let old_leader = &cluster.nodes[&old_leader].raft;
    let transferred = old_leader.transfer_leader(Some(followers[0]), deadline);
    transferred.await.unwrap();

    let follower = Arc::new(Mutex::new(Follower {
        last_index: 15,
        requests: Vec::new(),
        has_broken_a_call: false,
    }));
    let called = Arc::clone(&follower);
    let server = ScriptedPeer::start(&address, move |requests| {
        let called = Arc::clone(&called);
        let replies = requests.flat_map(move |request| {
            let mut follower = called.lock().unwrap();
            let reply = follower.reply(&request.unwrap());
            let breaks = follower.breaks_call(&reply).then_some(());
            let error = stream::iter(breaks).then(async |()| {
                // Meanwhile, the leader prepares its next call.
                tokio::time::sleep(Duration::from_millis(50)).await;
                Err(Status::unavailable("the follower stops"))
            });
            stream::iter([Ok(reply)]).chain(error)
        });
        replies.boxed()
    });
    let leader = &cluster.nodes[&followers[0]];
    wait_until("the follower has the log", || {
        leader.status().last_log_index == Some(follower.lock().unwrap().last_index)
    })
    .await;
    server.abort();

    let follower = follower.lock().unwrap();
    assert!(follower.has_broken_a_call);
    for (at, request) in follower.requests.iter().enumerate() {
        let earlier = &follower.requests[..at];
        assert!(!earlier.contains(request), "repeated: {request:?}");
    }
}
