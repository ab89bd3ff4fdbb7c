//! A follower behind a slow link is not treated as dead. It receives the log and snapshots once.

use std::time::{Duration, Instant};

use fencepost_server::raft::{ClusterContact, SnapshotPolicy, Timing};
use fencepost_testing::{
    proxy::Proxy,
    waiting::{TIMEOUT, eventually, wait_until},
};

use crate::{
    harness::{Cluster, NodeSetup, acquire, addresses, deadline_in_10s, holds_for, token},
    snapshots::grant,
};

/// 500 kbit/s.
const RATE: u32 = 62_500;

/// The link's queue delays a heartbeat by up to 0.7 s. A busy machine that stands still for a moment causes no
/// election.
const TIMING: Timing = Timing {
    heartbeat: Duration::from_millis(50),
    election_min: Duration::from_millis(600),
    election_max: Duration::from_millis(1_400),
};

/// Three nodes. Those in `linked` are behind slow links, and do not lead.
async fn with_slow_links(
    linked: &[u64],
    rate: u32,
    snapshots: SnapshotPolicy,
) -> (Cluster, Vec<Proxy>) {
    let direct = addresses(3);
    let mut list = direct.clone();
    let mut links = Vec::new();
    for id in linked {
        let link = Proxy::with_bandwidth(&direct[id], rate);
        list.insert(*id, link.address().to_string());
        links.push(link);
    }
    let mut cluster = Cluster {
        nodes: std::collections::BTreeMap::new(),
    };
    for id in 1..=3 {
        let mut setup = NodeSetup::founding(id, &list);
        setup.timing = TIMING;
        setup.snapshots = snapshots;
        if linked.contains(&id) {
            setup.listen = Some(direct[&id].clone());
        }
        cluster.restart(&setup).await;
    }
    loop {
        let leader = cluster.leader().await;
        if !linked.contains(&leader.setup.id) {
            return (cluster, links);
        }
        // The transfer may come too early. The loop then retries it.
        let direct = (1..=3).find(|id| !linked.contains(id));
        let handed = leader.raft.transfer_leader(direct, deadline_in_10s());
        drop(handed.await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_behind_a_slow_link_receives_the_log_once() {
    let (mut cluster, links) = with_slow_links(&[3], RATE, SnapshotPolicy::default()).await;
    let link = &links[0];
    let leader = cluster.leader().await.setup.id;
    let stopped = cluster.kill(3);
    let grants = 400;
    grant(&cluster.nodes[&leader], grants).await;
    let before = link.bytes_carried();
    let began = Instant::now();
    cluster.restart(&stopped).await;
    let (leader, follower) = (&cluster.nodes[&leader], &cluster.nodes[&3]);
    let term = leader.status().leadership.term;
    let contact = || follower.raft.contact(Instant::now());
    wait_until("it has contact with its leader", || {
        contact() == ClusterContact::InTouch
    })
    .await;
    wait_until("it has caught up", || {
        assert_eq!(
            contact(),
            ClusterContact::InTouch,
            "heartbeats are delayed by log entries"
        );
        follower.hash() == leader.hash()
    })
    .await;
    let (elapsed, sent) = (began.elapsed(), link.bytes_carried() - before);
    println!("{grants} grants in {elapsed:?}, with {sent} bytes");
    assert_eq!(
        leader.status().leadership.term,
        term,
        "there was no election"
    );
    let log = 950 * grants as u64;
    assert!(sent < log * 13 / 10, "{sent} bytes for {log} of log");
    holds_for("nothing more is sent", Duration::from_secs(1), || {
        link.bytes_carried() - before < sent + 20_000
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_knows_the_logs_of_its_voters() {
    let policy = SnapshotPolicy::default();
    let (mut cluster, links) = with_slow_links(&[2, 3], 100 * RATE, policy).await;
    grant(&cluster.nodes[&1], 600).await;
    cluster.converge().await;
    cluster.kill(1);
    let carried = || links.iter().map(Proxy::bytes_carried).sum::<u64>();
    let before = carried();
    cluster.propose(&acquire("after", "a")).await;
    let sent = carried() - before;
    println!("{sent} bytes for the election and a grant");
    // A search for the last common entry sends dozens of old entries, of a kilobyte each.
    assert!(sent < 20_000, "{sent} bytes");
}

/// Speed only breaks ties. So the fast follower's calls must take less than 4 ms, and its replies half as long as the other's.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn the_fastest_follower_becomes_the_next_leader() {
    // A busy machine may delay it until the others campaign, but not each time.
    for attempt in 0..3 {
        let (mut cluster, _links) = with_slow_links(&[1], RATE, SnapshotPolicy::default()).await;
        let leader = cluster.leader().await.setup.id;
        for _ in 0..20 {
            grant(&cluster.nodes[&leader], 1).await;
        }
        cluster.converge().await;
        cluster.kill(leader);
        let next = cluster.leader().await.setup.id;
        println!("attempt {attempt}: node {leader} led, and node {next} follows it");
        if next != 1 {
            return;
        }
    }
    panic!("the slow follower always campaigned first");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_follower_receives_a_snapshot_while_newer_ones_become_due() {
    // A state of this size gets a snapshot every 75 to 88 entries, which takes half a second here.
    let policy = SnapshotPolicy {
        entries: 10,
        bytes: 1 << 30,
    };
    let (mut cluster, links) = with_slow_links(&[3], RATE, policy).await;
    let link = &links[0];
    let leader = cluster.leader().await.setup.id;
    let stopped = cluster.kill(3);
    let grants = 300;
    grant(&cluster.nodes[&leader], grants).await;
    eventually(
        "the entries that it lacks are purged",
        TIMEOUT,
        async || {
            let status = cluster.nodes[&leader].status();
            // Only new entries make a node reconsider a snapshot that was not due.
            cluster.propose(&acquire("filler", "a")).await;
            // The larger the state, the rarer the snapshots.
            status.purged.filter(|at| at.index >= 50)
        },
    )
    .await;
    let before = link.bytes_carried();
    let began = Instant::now();
    cluster.restart(&stopped).await;
    let (leader, follower) = (&cluster.nodes[&leader], &cluster.nodes[&3]);
    let raft = leader.raft.clone();
    let writing = tokio::spawn(async move {
        for n in 0..u64::MAX {
            let command = acquire(&format!("meanwhile-{n}"), "a");
            token(&raft.propose(&command, deadline_in_10s()).await.unwrap());
            // The rate of the writer.
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    wait_until("it keeps up with the writer", || {
        follower.applied() > 0 && follower.applied() + 50 > leader.applied()
    })
    .await;
    let (elapsed, sent) = (began.elapsed(), link.bytes_carried() - before);
    println!("caught up after {elapsed:?}, with {sent} bytes");
    writing.abort();
    cluster.converge().await;
    let state = 950 * grants as u64;
    assert!(sent < state * 2, "{sent} bytes for a state of {state}");
}

/// A node whose disk hangs while it votes takes part again afterwards.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_recovers_after_a_disk_hung_during_an_election() {
    let mut cluster = Cluster::of(3).await;
    let old = cluster.leader().await.setup.id;
    let slow = cluster.followers(old)[0];
    let disk = &cluster.nodes[&slow].setup.disk;
    disk.pause_writes();
    cluster.kill(old);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let slow = &cluster.nodes[&slow];
    let before = slow.applied();
    slow.setup.disk.resume_writes();
    token(&cluster.propose(&acquire("a", "a")).await);
    wait_until("the slow node follows", || slow.applied() > before + 1).await;
}
