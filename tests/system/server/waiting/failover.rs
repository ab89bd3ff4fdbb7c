//! The times of waiters continue under a new leader.

use fencepost_proto::v1;
use fencepost_testing::waiting::{TIMEOUT, eventually};

use crate::{
    nodes::{Nodes, acquire, expect_granted},
    waiters::{
        LONG_MS, PendingAcquire, acquire_and_hold, acquire_with_retries, claim, enqueue,
        release_grant, wait,
    },
};

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_restarts_neither_at_a_failover_nor_at_a_retry() {
    let mut nodes = Nodes::start(3).await;
    let leader = nodes.leader().await;
    acquire_and_hold(&nodes, leader, "first").await;
    let at = nodes.follower().await;
    let request = v1::AcquireRequest {
        wait_ms: 4_000,
        ..wait("a")
    };
    let started = std::time::Instant::now();
    let call = enqueue(&nodes, at, request, 1).await;
    nodes.crash(leader).await;
    assert_eq!(call.left().await, v1::LeftHow::WaitedOut);
    assert!(
        started.elapsed() >= std::time::Duration::from_secs(4),
        "never early"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_waiters_of_a_crashed_node_are_removed_while_renewals_continue() {
    const GONE: usize = 1_000;
    let _cpu = crate::cpu::reserve().await;
    let mut nodes = Nodes::start(3).await;
    let leader = nodes.leader().await;
    let dies = nodes.follower().await;
    let token = acquire_and_hold(&nodes, leader, "first").await;
    let alive = enqueue(&nodes, leader, wait("alive"), 1).await;
    let mut calls = Vec::new();
    for _ in 0..4 {
        let issuer = nodes.issuer(dies);
        for _ in 0..GONE / 4 {
            let request = wait(&format!("gone {}", calls.len()));
            let call = acquire_with_retries(vec![issuer.clone()], request);
            calls.push(PendingAcquire(tokio::spawn(call)));
        }
    }
    let cluster = nodes.cluster(leader);
    let waiters = async |wanted: u64| {
        eventually(
            &format!("{wanted} requests wait"),
            2 * TIMEOUT,
            async || {
                let status = cluster.clone().status(v1::StatusRequest {}).await.unwrap();
                (status.into_inner().waiters == wanted).then_some(())
            },
        )
        .await;
    };
    let gone = u64::try_from(GONE).unwrap();
    waiters(gone + 1).await;
    nodes.crash(dies).await;
    drop(calls);
    let mut issuer = nodes.issuer(leader);
    let renewing = async {
        loop {
            assert_eq!(claim(&mut issuer, "r", "first", token).await, LONG_MS);
        }
    };
    tokio::select! {
        () = waiters(1) => {}
        () = renewing => {}
    }
    release_grant(&nodes, leader, "first", token).await;
    assert!(alive.granted().await.after_wait);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_serves_a_queue_whose_holder_has_expired() {
    let mut nodes = Nodes::start(3).await;
    let leader = nodes.leader().await;
    let at = nodes.follower().await;
    // A lease that expires while there is no leader.
    let brief = v1::AcquireRequest {
        ttl_ms: 1_500,
        ..acquire("r", "first", LONG_MS)
    };
    expect_granted(&mut nodes.issuer(leader), brief).await;
    let a = enqueue(&nodes, at, wait("a"), 1).await;
    nodes.crash(leader).await;
    assert!(a.granted().await.after_wait);
}
