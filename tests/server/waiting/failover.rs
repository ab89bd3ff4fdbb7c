//! Queues survive their leader, in the same order.

use crate::{
    nodes::{Nodes, value},
    waiters::{
        PendingAcquire, acquire_and_hold, acquire_with_retries, claim, release_grant, wait,
        wait_for_position,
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
