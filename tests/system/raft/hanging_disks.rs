//! What Raft does while writes wait for a disk.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use fencepost_issuer::{Command, Expire, LogId, Replica};
use fencepost_server::{
    peer_v1::{SnapshotHead, SnapshotRequest, snapshot_request::Part},
    raft::{AppliedRecord, AppliedSink, ProposeError, SnapshotPolicy, Timing, adapter::LogStore},
    store::{MemoryDisk, MemoryStore, Store},
};
use fencepost_testing::waiting::{TIMEOUT, wait_until};
use futures_util::{TryStreamExt, future::join_all, stream};
use openraft::RaftLogReader;

use crate::{
    harness::{Cluster, NodeSetup, acquire, holds_for, token},
    invalid_input::{connect, envelope, leader_and_follower, leader_ballot},
    snapshots::wide_name,
};

/// A busy machine causes no election.
const TIMING: Timing = Timing {
    heartbeat: Duration::from_millis(50),
    election_min: Duration::from_secs(2),
    election_max: Duration::from_secs(3),
};

async fn with_frequent_snapshots(count: u64) -> Cluster {
    Cluster::with(count, |setup| {
        setup.timing = TIMING;
        setup.snapshots = SnapshotPolicy {
            entries: 10,
            bytes: 1 << 30,
        };
    })
    .await
}

#[tokio::test]
async fn a_full_write_queue_refuses_new_work_and_drops_nothing() {
    let cluster = Cluster::with(3, |setup| setup.timing = TIMING).await;
    let (leader, _) = leader_and_follower(&cluster).await;
    leader.setup.disk.pause_writes();
    let (resource, holder) = (wide_name(0, 160), wide_name(0, 80));
    let mut last = None;
    for batch in 0.. {
        assert!(batch < 40, "more than 20 MB wait for the disk");
        let proposals = (0..500).map(async |_| leader.propose(&acquire(&resource, &holder)).await);
        let results = join_all(proposals).await;
        last = last.max(results.iter().flatten().map(|applied| applied.at).max());
        if let Some(error) = results.into_iter().find_map(Result::err) {
            assert!(matches!(error, ProposeError::Overloaded { .. }), "{error}");
            break;
        }
    }
    let expire = Command::Expire(Expire {
        leases: Vec::new(),
        stamped_at_ms: 0,
    });
    leader.propose(&expire).await.unwrap();

    leader.setup.disk.resume_writes();
    token(&leader.propose(&acquire("after", "a")).await.unwrap());
    let (stored, _) = MemoryStore::open(&leader.setup.disk.copy());
    assert!(last.is_some() && stored.log_state().last > last);
}

#[derive(Default)]
struct StallingSink {
    write_age: Mutex<Duration>,
}

impl AppliedSink for StallingSink {
    fn on_applied(&self, _: &[Arc<AppliedRecord>]) {}

    fn on_snapshot(&self, _: LogId, _: &Replica) {}

    fn write_age(&self) -> Duration {
        *self.write_age.lock().unwrap()
    }
}

#[tokio::test]
async fn a_leader_refuses_proposals_while_a_sink_is_stuck() {
    let sink = Arc::new(StallingSink::default());
    let cluster = Cluster::with(1, |setup| setup.sinks.push(Arc::clone(&sink) as _)).await;
    let leader = cluster.leader().await;
    *sink.write_age.lock().unwrap() = Duration::from_secs(3);
    let error = leader.propose(&acquire("r", "a")).await.unwrap_err();
    assert!(matches!(error, ProposeError::Overloaded { .. }), "{error}");
    *sink.write_age.lock().unwrap() = Duration::ZERO;
    token(&cluster.propose(&acquire("r", "b")).await);
}

#[tokio::test]
async fn reads_do_not_wait_for_the_disks_of_followers() {
    let cluster = Cluster::with(3, |setup| setup.timing = TIMING).await;
    let (leader, _) = leader_and_follower(&cluster).await;
    for id in cluster.followers(leader.setup.id) {
        cluster.nodes[&id].setup.disk.pause_writes();
    }
    let soon = Instant::now() + Duration::from_millis(500);
    let proposed = leader.raft.propose(&acquire("a", "a"), soon).await;
    assert!(
        matches!(proposed, Err(ProposeError::Unknown { .. })),
        "heartbeats commit nothing: {proposed:?}"
    );
    let deadline = Instant::now() + Duration::from_secs(10);
    leader.raft.read_barrier(deadline).await.unwrap();
}

/// The leader would record the entries as acknowledged, and the follower would retire after a power cut.
#[tokio::test]
async fn a_snapshot_is_not_confirmed_while_its_entries_are_only_in_memory() {
    let cluster = with_frequent_snapshots(3).await;
    let (leader, follower) = leader_and_follower(&cluster).await;
    follower.setup.disk.pause_writes();
    for n in 0..12 {
        token(
            &leader
                .propose(&acquire(&format!("r{n}"), "a"))
                .await
                .unwrap(),
        );
    }
    wait_until("the follower has applied the entries of a snapshot", || {
        leader
            .status()
            .snapshot
            .is_some_and(|at| follower.applied() >= at.index)
    })
    .await;
    let (stored, _) = MemoryStore::open(&leader.setup.disk.copy());
    let snapshot = stored.read_snapshot().unwrap().unwrap();
    let ballot = Some(leader_ballot(&leader.status()));
    let head = Part::Head(SnapshotHead {
        envelope: Some(envelope(leader, follower)),
        leader: ballot,
        meta: snapshot.manifest.meta.clone(),
        chunks: 0,
        bytes: snapshot.manifest.bytes,
    });
    let parts = [head, Part::Chunk(snapshot.read_all().unwrap().into())];
    let parts = stream::iter(parts.map(|part| SnapshotRequest { part: Some(part) }));
    let replies = connect(follower).await.snapshot(parts).await.unwrap();
    let replies = tokio::spawn(replies.into_inner().try_collect::<Vec<_>>());
    holds_for("the call waits", Duration::from_millis(500), || {
        !replies.is_finished()
    })
    .await;
    follower.setup.disk.resume_writes();
    assert_eq!(
        replies.await.unwrap().unwrap().last().unwrap().ballot,
        ballot
    );
}

#[tokio::test]
async fn a_late_read_of_purged_entries_does_not_return_later_ones() {
    let cluster = with_frequent_snapshots(1).await;
    for n in 0..12 {
        token(&cluster.propose(&acquire(&format!("r{n}"), "a")).await);
    }
    let node = &cluster.nodes[&1];
    wait_until("entries are purged", || node.status().purged.is_some()).await;
    let (stored, _) = MemoryStore::open(&node.setup.disk.copy());
    let purged = stored.log_state().purged.unwrap().index;
    let mut log = LogStore::new(Arc::new(stored));
    let mut count_from = async |from| {
        log.limited_get_log_entries(from, purged + 2)
            .await
            .unwrap()
            .len()
    };
    assert_eq!(count_from(purged + 1).await, 1);
    assert_eq!(count_from(purged).await, 0);
}

#[tokio::test]
#[ignore = "takes 200 s; `.ci/run hanging_disk` runs it"]
async fn a_node_recovers_after_its_vote_waited_for_more_ticks_than_raft_can_queue() {
    // A tick every one or two milliseconds, for a queue of 65,536.
    let mut cluster =
        Cluster::with(3, |setup| setup.timing.heartbeat = Duration::from_millis(5)).await;
    let (leader, follower) = leader_and_follower(&cluster).await;
    let (leader, disk) = (leader.setup.id, follower.setup.disk.clone());
    disk.pause_writes();
    cluster.kill(leader);
    holds_for("no node leads", Duration::from_secs(200), || {
        !cluster.nodes.values().any(|node| node.is_leader())
    })
    .await;
    disk.resume_writes();
    token(&cluster.propose(&acquire("after", "a")).await);
}

/// If the entry were discarded, the directory would belong to a cluster that does not have it.
#[tokio::test]
async fn a_new_node_stays_blank_until_its_addition_is_committed() {
    let cluster = Cluster::with(3, |setup| setup.timing = TIMING).await;
    token(&cluster.propose(&acquire("a", "a")).await);
    let leader = cluster.leader().await;
    let new = NodeSetup::joining(4, &cluster.nodes).start().await;
    let disks = || cluster.nodes.values().map(|node| &node.setup.disk);
    disks().for_each(MemoryDisk::pause_writes);
    let adding = leader
        .raft
        .add_node(4, &new.setup.address, Instant::now() + TIMEOUT);
    let watching = async {
        wait_until("the leader has the entry", || {
            leader.status().members.len() == 4
        })
        .await;
        holds_for("the node is blank", Duration::from_secs(1), || {
            new.status().cluster.is_none()
        })
        .await;
        disks().for_each(MemoryDisk::resume_writes);
    };
    let (added, ()) = tokio::join!(adding, watching);
    added.unwrap();
    wait_until("the node has joined", || new.status().cluster.is_some()).await;
}
