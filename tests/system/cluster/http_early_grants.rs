//! Callers of the JSON API whose node claims a grant that is not committed yet.

use std::{io::Write, net::TcpStream, time::Duration};

use fencepost_testing::{
    history::{Outcome, recorder::Recorder},
    http_caller::{HttpCaller, HttpLease},
    nodes::Cluster,
    waiting::{TIMEOUT, eventually},
};

use crate::fixture::{SAFETY_CHECKS, caller, verify_history, wait_for_queue};

const RESOURCE: &str = "ledger";

/// A lease or wait that does not end during a test.
const FOREVER: Duration = Duration::from_secs(600);

/// The old leader never commits the early grant, and must not report it as ended.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "an overloaded node makes no early grants; `.ci/run timed` runs it alone"]
async fn a_waiter_keeps_its_position_if_the_release_before_its_grant_is_lost() {
    let (mut cluster, leader) = start_at_a_distance().await;
    let recorder = Recorder::new();
    let (one, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let mut holder = caller(&cluster, &recorder, 99, &[one, other]);
    let request = holder.request(RESOURCE, FOREVER, Duration::ZERO);
    let held = holder.acquire(request, TIMEOUT).await.expect("a grant");
    let mut waiters = Vec::new();
    for (id, nodes) in [(1, [leader, one]), (2, [leader, other])] {
        let mut waiter = caller(&cluster, &recorder, id, &nodes);
        waiters.push(tokio::spawn(async move {
            let request = waiter.request(RESOURCE, FOREVER, FOREVER);
            let lease = waiter.acquire(request, FOREVER).await.expect("a grant");
            assert_eq!(waiter.release(&lease, TIMEOUT).await, Outcome::Released);
            lease.token
        }));
        wait_for_queue(&mut holder, RESOURCE, id).await;
    }

    let mut at_leader = caller(&cluster, &recorder, 98, &[leader]);
    stall_claim(&cluster, leader, &mut at_leader, &held).await;
    cluster.wait_for_successor(one, leader).await;
    assert_eq!(holder.release(&held, TIMEOUT).await, Outcome::Released);
    let mut tokens = vec![held.token];
    for waiter in waiters {
        let token = tokio::time::timeout(TIMEOUT, waiter).await;
        tokens.push(token.expect("each waiter is granted").unwrap());
    }
    assert!(tokens.is_sorted(), "{tokens:?}");
    cluster.relays().release_all();
    verify_history(&mut cluster, &recorder, &SAFETY_CHECKS).await;
}

/// Without a request id, the caller could neither repeat its request nor release the lock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "an overloaded node makes no early grants; `.ci/run timed` runs it alone"]
async fn a_caller_that_leaves_while_the_node_claims_its_early_grant_leaves_no_lock() {
    let (cluster, leader) = start_at_a_distance().await;
    let recorder = Recorder::new();
    let mut holder = caller(&cluster, &recorder, 99, &[leader]);
    let request = holder.request(RESOURCE, FOREVER, Duration::ZERO);
    let held = holder.acquire(request, TIMEOUT).await.expect("a grant");
    let body = format!(r#"{{"resource": "{RESOURCE}", "ttl_ms": 600000, "wait_ms": 600000}}"#);
    let head = "POST /v1/acquire HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json";
    let request = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    let mut waiter = TcpStream::connect(cluster.layout.client_address(leader)).unwrap();
    waiter.write_all(request.as_bytes()).unwrap();
    wait_for_queue(&mut holder, RESOURCE, 1).await;

    stall_claim(&cluster, leader, &mut holder, &held).await;
    drop(waiter);
    tokio::time::sleep(Duration::from_millis(100)).await;
    cluster.relays().release_all();
    eventually("the lock is free", TIMEOUT, async || {
        (holder.inspect(RESOURCE).await?["free"] == true).then_some(())
    })
    .await;
}

/// Starts nodes that are far enough apart for early grants, and returns when the leader has measured that.
async fn start_at_a_distance() -> (Cluster, u64) {
    let mut cluster = Cluster::patient().await;
    cluster.attach_relays();
    cluster.relays().set_delay(Duration::from_millis(2));
    let leader = cluster.start_and_wait().await;
    tokio::time::sleep(Duration::from_millis(2_500)).await;
    (cluster, leader)
}

/// Sends a release that the leader cannot commit, and returns when the claim of the next waiter follows it in the log.
async fn stall_claim(cluster: &Cluster, leader: u64, at_leader: &mut HttpCaller, held: &HttpLease) {
    for follower in cluster.initial_members().filter(|node| *node != leader) {
        cluster.relays().hold(leader, follower);
    }
    // Later, the retries of waiters would also add entries.
    let limit = Duration::from_secs(2);
    let is_claimed = eventually("the node claims the early grant", limit, async || {
        let status = cluster.status(leader).await?;
        (status.last_log_index >= status.applied_index + 2).then_some(())
    });
    tokio::select! {
        outcome = at_leader.release(held, TIMEOUT) => panic!("the release has ended: {outcome:?}"),
        () = is_claimed => {}
    }
}
