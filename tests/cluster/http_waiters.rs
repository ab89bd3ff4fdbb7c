//! Callers of the JSON API that wait in a queue while the leader changes.

use std::time::{Duration, Instant};

use fencepost_testing::{
    history::{Outcome, recorder::Recorder},
    nodes::Cluster,
    waiting::TIMEOUT,
};

use crate::fixture::{SAFETY_CHECKS, caller, verify_history, wait_for_queue};

const RESOURCE: &str = "ledger";

/// A lease or wait that does not end during a test.
const FOREVER: Duration = Duration::from_secs(600);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiters_keep_their_order_if_they_repeat_at_another_node_after_the_leader_is_killed() {
    const WAITERS: u32 = 6;
    let mut cluster = Cluster::start_patient().await;
    let recorder = Recorder::new();
    let leader = cluster.wait_until_ready().await;
    let (one, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let mut holder = caller(&cluster, &recorder, 99, &[one, other]);
    let request = holder.request(RESOURCE, FOREVER, Duration::ZERO);
    let first = holder.acquire(request, TIMEOUT).await.expect("a grant");

    let routes = [
        [leader, one, other],
        [one, other, leader],
        [leader, other, one],
    ];
    let mut waiters = Vec::new();
    for (id, nodes) in (1..=WAITERS).zip(routes.iter().cycle()) {
        let mut waiter = caller(&cluster, &recorder, id, nodes);
        let must_repeat = nodes[0] == leader;
        waiters.push(tokio::spawn(async move {
            let request = waiter.request(RESOURCE, FOREVER, FOREVER);
            let lease = waiter.acquire(request, FOREVER).await.expect("a grant");
            assert!(lease.was_repeated || !must_repeat);
            let is_claimed = lease.valid_until > waiter.recorder.now() + FOREVER / 2;
            assert!(is_claimed, "waiter {id} has only the initial lease");
            assert_eq!(waiter.release(&lease, TIMEOUT).await, Outcome::Released);
            lease.token
        }));
        wait_for_queue(&mut holder, RESOURCE, id).await;
    }

    cluster.kill(leader);
    cluster.wait_for_successor(one, leader).await;
    // Longer than the new leader keeps the place of a waiter that does not return.
    let end = Instant::now() + Duration::from_millis(2_600);
    while Instant::now() < end {
        wait_for_queue(&mut holder, RESOURCE, WAITERS).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(holder.release(&first, TIMEOUT).await, Outcome::Released);
    let mut tokens = vec![first.token];
    for waiter in waiters {
        let token = tokio::time::timeout(TIMEOUT, waiter).await;
        tokens.push(token.expect("each waiter is granted").unwrap());
    }
    assert!(tokens.is_sorted(), "{tokens:?}");
    verify_history(&mut cluster, &recorder, &SAFETY_CHECKS).await;
}
