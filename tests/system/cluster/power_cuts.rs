//! Power cuts of one node or of all nodes, on disks that lose unflushed writes. Every node must recover by
//! itself, and no acknowledged grant may be lost.
//!
//! Each cut hits a chosen flush: the disk hangs there, the node waits for its flush, and then the power is cut.
//! `FENCEPOST_POWER_SEED` repeats the cuts of a run, and `FENCEPOST_POWER_CUTS` sets their number.

use std::time::Duration;

use fencepost_testing::{
    disk::{FlushMode, Loss},
    rng::Rng,
    size::short_or_full,
    waiting::{TIMEOUT, eventually},
};

use crate::{
    durability::{DurabilityTest, cut_count, seeded_rng},
    fixture::{IDENTITY, SAFETY_CHECKS, verify_history},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_power_cut_during_an_election_loses_no_grant() {
    let mut test = DurabilityTest::start(seeded_rng().fork(1)).await;
    let mut hits = 0;
    for round in 0..cut_count(short_or_full(3, 6)) {
        let (leader, voter, next) = test.roles().await;
        test.cluster.wait_until_caught_up().await;
        // If the old leader stays alive, the cut hits the vote: the first write of the voter.
        let flush = test.rng.below(3) * u64::from(round % 3 > 0);
        test.cluster.disk(voter).hang_after(flush);
        match round % 3 {
            // The old leader transfers its leadership, dies, or restarts immediately.
            0 => drop(test.cluster.client(leader).transfer_leader(next).await),
            1 => test.cluster.kill(leader),
            _ => {
                test.cluster.kill(leader);
                test.cluster.start(leader);
            }
        }
        let is_hanging = test.wait_for_hang(voter).await;
        // The voter forwards this call to the leader that it knows. That could reveal a vote that is not on disk.
        let client = test.cluster.client(voter);
        drop(
            client
                .with_deadline(Duration::from_millis(500))
                .inspect("kept-0")
                .await,
        );
        println!("node {voter}, flush {flush}, hit: {is_hanging}");
        hits += u64::from(is_hanging);
        test.cut_power(voter);
        test.restart_and_check().await;
    }
    assert!(hits > 0, "no cut hit an election");
    verify_history(&mut test.cluster, &test.recorder, &SAFETY_CHECKS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_power_cut_while_an_old_leader_truncates_its_log_loses_no_grant() {
    let mut test = DurabilityTest::start(seeded_rng().fork(2)).await;
    let mut hits = 0;
    for _ in 0..cut_count(3) {
        let (leader, one, other) = test.roles().await;
        test.cluster.wait_until_caught_up().await;
        // The old leader appends entries that no other node receives.
        test.cluster.process(one).pause();
        test.cluster.process(other).pause();
        test.append_without_quorum(leader).await;
        test.cluster.kill(leader);
        test.cluster.process(one).resume();
        test.cluster.process(other).resume();
        test.grant().await;
        // Any flush during its start, or when it receives the new leader's entries.
        let flush = test.rng.below(12);
        test.cluster.disk(leader).hang_after(flush);
        test.cluster.start(leader);
        let is_hanging = test.wait_for_hang(leader).await;
        println!("node {leader}, flush {flush}, hit: {is_hanging}");
        hits += u64::from(is_hanging);
        test.cut_power(leader);
        test.restart_and_check().await;
    }
    assert!(hits > 0, "no cut hit the old leader");
    verify_history(&mut test.cluster, &test.recorder, &SAFETY_CHECKS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_power_cut_during_writes_and_snapshots_loses_no_grant() {
    let mut test = DurabilityTest::start(seeded_rng().fork(3)).await;
    for _ in 0..cut_count(short_or_full(2, 4)) {
        let (leader, follower, _) = test.roles().await;
        let node = *test.rng.pick(&[leader, follower]);
        let load = test.start_load();
        // The node takes a snapshot every 100 entries, and purges the log behind it.
        let flush = test.rng.below(120);
        test.cluster.disk(node).hang_after(flush);
        let disk = test.cluster.disk(node);
        eventually("a flush hangs", TIMEOUT, async || {
            disk.is_hanging().then_some(())
        })
        .await;
        println!("node {node}, flush {flush}");
        test.cut_power(node);
        test.cluster.start_all();
        load.stop().await;
        test.restart_and_check().await;
    }
    verify_history(&mut test.cluster, &test.recorder, &SAFETY_CHECKS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_forms_despite_power_cuts() {
    let mut rng = seeded_rng().fork(4);
    for round in 0..cut_count(short_or_full(2, 4)) {
        let mut test = DurabilityTest::new(rng.fork(round)).await;
        let (node, flush) = (1 + rng.below(3), rng.below(24));
        test.cluster.disk(node).hang_after(flush);
        test.cluster.start_all();
        let is_hanging = test.wait_for_hang(node).await;
        println!("node {node}, flush {flush}, hit: {is_hanging}");
        test.cut_power(node);
        test.restart_and_check().await;
    }
}

/// The control: if disks ignore flushes, the tests above must find lost grants.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disks_that_ignore_flushes_lose_grants() {
    let mut test = DurabilityTest::start(Rng::new(5)).await;
    test.cluster.wait_until_caught_up().await;
    let nodes: Vec<u64> = test.cluster.initial_members().collect();
    for node in &nodes {
        test.cluster.disk(*node).set_flush_mode(FlushMode::Lie);
    }
    let durable = test.grants.len();
    test.grant().await;
    test.grant().await;
    test.cluster.cut_power(&nodes, &Loss::Unflushed);
    test.cluster.start_and_wait().await;
    assert_eq!(test.missing_grants().await, test.grants[durable..]);
}

/// A faulty disk loses entries that only one other node has. If that node dies, the faulty one must not help to
/// elect the third node, which never had these entries.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_acknowledged_entries_never_votes_again() {
    let mut test = DurabilityTest::start(seeded_rng().fork(8)).await;
    let (leader, faulty, stopped) = test.roles().await;
    test.cluster.wait_until_caught_up().await;
    test.cluster.kill(stopped);
    test.cluster.disk(faulty).set_flush_mode(FlushMode::Lie);
    for _ in 0..5 {
        test.grant().await;
    }
    test.cluster.cut_power(&[faulty], &Loss::Unflushed);
    // The node contacts the leader, detects the loss and exits.
    test.cluster.start(faulty);
    assert_eq!(test.cluster.wait_for_exit(faulty).await, IDENTITY);
    test.cluster.kill(leader);
    test.cluster.start(stopped);
    test.cluster.start(faulty);
    assert_eq!(test.cluster.wait_for_exit(faulty).await, IDENTITY);
    // The other two nodes have all acknowledged entries.
    test.cluster.start(leader);
    test.cluster.wait_until_ready().await;
    assert_eq!(test.missing_grants().await, []);
    test.grant().await;
}
