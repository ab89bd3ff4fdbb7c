//! Snapshots compact the log, restore the state at a start, and transfer a large state to a new node.

use std::time::{Duration, Instant};

use fencepost_server::{
    peer_v1::{SnapshotReply, snapshot_request::Part},
    raft::SnapshotPolicy,
    store::{MemoryStore, Store},
};
use fencepost_testing::{
    ports,
    size::short_or_full,
    waiting::{TIMEOUT, eventually, wait_until},
};
use futures_util::{StreamExt, stream};
use tokio::{sync::mpsc, time::timeout};

use crate::{
    harness::{Cluster, Node, NodeSetup, acquire, deadline_in_10s, token},
    scripted_peer::{IMPOSSIBLE, Replies, ScriptedPeer, SnapshotCall},
};

const SMALL: SnapshotPolicy = SnapshotPolicy {
    entries: 100,
    bytes: 1 << 30,
};

fn snapshot_index(node: &Node) -> u64 {
    node.status().snapshot.map_or(0, |at| at.index)
}

/// Only new entries make a node reconsider a snapshot, and a slow snapshot postpones the next one.
async fn write_until_purged(cluster: &Cluster, id: u64, index: u64) {
    eventually("the log is purged", TIMEOUT, async || {
        cluster.propose(&acquire("filler", "a")).await;
        let purged = cluster.nodes[&id].status().purged;
        purged.filter(|at| at.index >= index)
    })
    .await;
}

#[tokio::test]
async fn a_restarted_node_begins_from_its_snapshot_and_has_the_same_state() {
    let mut cluster = Cluster::with(3, |setup| setup.snapshots = SMALL).await;
    for n in 0..1_200 {
        cluster.propose(&acquire(&format!("r{n}"), "a")).await;
    }
    cluster.converge().await;
    wait_until("all have taken snapshots and purged their logs", || {
        cluster.nodes.values().all(|node| {
            snapshot_index(node) >= 300 && node.status().purged.is_some_and(|at| at.index >= 200)
        })
    })
    .await;
    let before = cluster.nodes[&1].hash();
    let setups: Vec<NodeSetup> = [1, 2, 3].map(|id| cluster.kill(id)).into();
    for setup in &setups {
        cluster.restart(setup).await;
    }
    let after = token(&cluster.propose(&acquire("after", "a")).await);
    cluster.converge().await;
    assert!(
        cluster.nodes[&1].hash() > before,
        "the state continues from the snapshot"
    );
    assert!(after.index() > 1_200);
    let live = cluster.nodes[&1]
        .raft
        .state()
        .read(|replica| replica.machine().grants_len());
    assert_eq!(live, Some(1_201));
}

#[tokio::test]
async fn a_node_that_was_down_for_long_receives_a_snapshot() {
    let mut cluster = Cluster::with(3, |setup| setup.snapshots = SMALL).await;
    let leader = cluster.leader().await.setup.id;
    let away = cluster.kill(cluster.followers(leader)[0]);
    for n in 0..450 {
        cluster.propose(&acquire(&format!("r{n}"), "a")).await;
    }
    write_until_purged(&cluster, leader, 200).await;
    cluster.restart(&away).await;
    cluster.converge().await;
    assert!(
        snapshot_index(&cluster.nodes[&away.id]) >= 200,
        "it has the leader's snapshot"
    );
}

/// Starts a leader with a state of about 100 kB, and a scripted learner that needs it.
async fn with_scripted_receiver() -> (Cluster, mpsc::UnboundedReceiver<SnapshotCall>) {
    let mut cluster = Cluster::with(1, |setup| setup.snapshots = SMALL).await;
    let learner = NodeSetup::joining(2, &cluster.nodes);
    cluster.restart(&learner).await;
    let (leader, address) = (&cluster.nodes[&1], &learner.address);
    let added = leader.raft.add_node(2, address, deadline_in_10s());
    added.await.unwrap();
    cluster.converge().await;
    cluster.kill(2);
    ports::wait_until_free(address.parse().unwrap()).await;
    grant(&cluster.nodes[&1], 100).await;
    write_until_purged(&cluster, 1, 50).await;

    let (sender, calls) = mpsc::unbounded_channel();
    ScriptedPeer::with_snapshots(address, |_| stream::empty().boxed(), sender);
    (cluster, calls)
}

#[tokio::test]
async fn little_of_a_snapshot_is_sent_before_its_receiver_replies() {
    let (_cluster, mut calls) = with_scripted_receiver().await;
    let mut call = timeout(TIMEOUT, calls.recv()).await.unwrap().unwrap();
    let (mut bytes, mut wait) = (0, TIMEOUT);
    while let Ok(Some(message)) = timeout(wait, call.parts.next()).await {
        if let Some(Part::Chunk(chunk)) = message.unwrap().part {
            bytes += chunk.len();
            wait = Duration::from_millis(500);
        }
    }
    assert!((1..50_000).contains(&bytes), "{bytes}");
}

/// Gives the first snapshot these replies, or not even the headers of a response. The same leader must send a second one.
async fn assert_snapshot_is_repeated_after(replies: Option<Replies<SnapshotReply>>) {
    let (cluster, mut calls) = with_scripted_receiver().await;
    let term = cluster.nodes[&1].status().leadership.term;
    let first = timeout(TIMEOUT, calls.recv()).await.unwrap().unwrap();
    if let Some(replies) = replies {
        assert!(first.response.send(replies).is_ok());
    }
    let second = timeout(Duration::from_secs(30) + TIMEOUT, calls.recv()).await;
    assert!(matches!(second, Ok(Some(_))), "no second snapshot");
    assert_eq!(cluster.nodes[&1].status().leadership.term, term);
}

#[tokio::test]
async fn a_snapshot_is_repeated_if_its_receiver_stalls() {
    tokio::join!(
        assert_snapshot_is_repeated_after(None),
        assert_snapshot_is_repeated_after(Some(stream::pending().boxed())),
    );
}

#[tokio::test]
async fn a_snapshot_is_repeated_after_a_reply_with_an_impossible_term() {
    let ballot = Some(IMPOSSIBLE);
    let replies = stream::iter([Ok(SnapshotReply { ballot })]);
    assert_snapshot_is_repeated_after(Some(replies.boxed())).await;
}

#[tokio::test]
async fn the_log_is_purged_while_two_nodes_are_down() {
    let mut cluster = Cluster::with(5, |setup| setup.snapshots = SMALL).await;
    let leader = cluster.leader().await.setup.id;
    for (round, id) in cluster.followers(leader)[..2].iter().enumerate() {
        cluster.kill(*id);
        for n in 0..20 {
            cluster
                .propose(&acquire(&format!("r{round}-{n}"), "a"))
                .await;
        }
    }
    for n in 0..400 {
        cluster.propose(&acquire(&format!("r{n}"), "a")).await;
    }
    write_until_purged(&cluster, leader, 200).await;
}

#[tokio::test]
async fn enough_log_bytes_trigger_a_snapshot() {
    let policy = SnapshotPolicy {
        entries: 1 << 30,
        bytes: 5_000,
    };
    let cluster = Cluster::with(1, |setup| setup.snapshots = policy).await;
    for n in 0..300 {
        cluster.propose(&acquire(&format!("r{n}"), "a")).await;
    }
    wait_until("there is a snapshot", || {
        snapshot_index(&cluster.nodes[&1]) > 0
    })
    .await;
}

/// A name of `letters` characters, of which most take 4 bytes.
pub(crate) fn wide_name(n: usize, letters: usize) -> String {
    let number = format!("{n:08}");
    let rest = letters - number.len();
    number + &"\u{1d11e}".repeat(rest)
}

/// Grants `count` locks with long names. Each takes about a kilobyte of log.
pub(crate) async fn grant(leader: &Node, count: usize) {
    let proposed = (0..count).map(|n| {
        let raft = leader.raft.clone();
        let command = acquire(&wide_name(n, 160), &wide_name(n, 80));
        tokio::spawn(async move { raft.propose(&command, deadline_in_10s()).await })
    });
    for one in proposed.collect::<Vec<_>>() {
        token(&one.await.unwrap().unwrap());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_state_reaches_a_new_node() {
    let policy = SnapshotPolicy {
        entries: 10_000,
        bytes: 1 << 30,
    };
    let cluster = Cluster::with(1, |setup| setup.snapshots = policy).await;
    let leader = &cluster.nodes[&1];
    let began = Instant::now();
    let (grants, mebibytes) = short_or_full((22_000, 8), (82_000, 64));
    for first in (0..grants).step_by(1_000) {
        let batch = (first..first + 1_000).map(|n| {
            let raft = leader.raft.clone();
            let command = acquire(&wide_name(n, 160), &wide_name(n, 80));
            tokio::spawn(async move {
                raft.propose(&command, Instant::now() + Duration::from_secs(30))
                    .await
            })
        });
        for one in batch.collect::<Vec<_>>() {
            token(&one.await.unwrap().unwrap());
        }
    }
    println!("{grants} grants after {:?}", began.elapsed());
    let last = leader.applied();
    wait_until("there is a snapshot of the state", || {
        snapshot_index(leader) + 12_000 > last && leader.status().purged.is_some()
    })
    .await;
    println!("snapshot after {:?}", began.elapsed());
    let mut setup = NodeSetup::joining(2, &cluster.nodes);
    setup.snapshots = policy;
    let learner = setup.start().await;
    let sent = Instant::now();
    leader
        .raft
        .add_node(2, &setup.address, deadline_in_10s())
        .await
        .unwrap();
    wait_until("the new node has the same state", || {
        learner.hash().is_some() && learner.hash() == leader.hash()
    })
    .await;
    println!("transferred after {:?}", sent.elapsed());
    assert!(snapshot_index(&learner) > 0, "it came as a snapshot");
    drop(learner.kill());
    let (store, _) = MemoryStore::open(&setup.disk);
    let manifest = store.snapshot().expect("it is on the new node's disk");
    println!("the snapshot has {} MiB", manifest.bytes >> 20);
    assert!(manifest.bytes >= mebibytes << 20);
}
