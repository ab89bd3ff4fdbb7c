//! Queues survive their leader, in the same order.

use fencepost_proto::v1;

use crate::{
    nodes::{Nodes, acquire, expect_granted, value},
    waiters::{
        LONG_MS, PendingAcquire, acquire_and_hold, acquire_with_retries, claim, enqueue,
        release_grant, wait, wait_for_position,
    },
};

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_has_the_queue_and_its_order() {
    let mut nodes = Nodes::start(3).await;
    let leader = nodes.leader().await;
    let mut token = acquire_and_hold(&nodes, leader, "first").await;
    let left: Vec<usize> = (0..3).filter(|n| *n != leader).collect();
    let mut calls = Vec::new();
    for n in 0..6_u32 {
        let name = format!("waiter {n}");
        // Some wait at the node that will crash, and some at the others.
        let first = usize::try_from(n).unwrap() % 3;
        let issuers = std::iter::once(first)
            .chain(left.iter().copied())
            .map(|n| nodes.issuer(n))
            .collect();
        calls.push((
            name.clone(),
            PendingAcquire(tokio::spawn(acquire_with_retries(issuers, wait(&name)))),
        ));
        wait_for_position(&nodes, leader, &name, n + 1).await;
    }
    nodes.crash(leader).await;
    nodes.leader().await;
    let at = left[0];
    let mut holder = "first".to_owned();
    for (name, call) in calls {
        wait_for_position(&nodes, at, &name, 1).await;
        release_grant(&nodes, at, &holder, token).await;
        let grant = call.granted().await;
        assert!(value(grant.token.as_ref()) > token);
        token = value(grant.token.as_ref());
        claim(&mut nodes.issuer(at), "r", &name, token).await;
        holder = name;
    }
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
