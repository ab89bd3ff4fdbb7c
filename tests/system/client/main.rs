//! The client against fake nodes, with leases of a few seconds on the real clock.
#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

use std::time::Duration;

use fencepost::{Client, HeldLock, Options, grant::Ttl};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{
    fake::{Action, FakeNode},
    waiting::{TIMEOUT, wait_until},
};

async fn hold(node: &FakeNode, ttl_ms: u64) -> HeldLock {
    node.configure(|node| node.lease_ms = ttl_ms);
    let options = Options::default().attempt_timeout(Duration::from_secs(3));
    let client = Client::connect([&node.address], options.timeout(TIMEOUT)).unwrap();
    let hold = client.hold(&"jobs".parse().unwrap());
    hold.ttl(Ttl::from_ms(ttl_ms).unwrap()).await.unwrap()
}

async fn expect_renewal(lock: &HeldLock) {
    let known = lock.safe_until();
    let renewed = tokio::time::timeout(TIMEOUT, lock.safe_until_changed(known));
    assert!(renewed.await.unwrap() > known);
}

#[tokio::test]
async fn a_lease_survives_an_election() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("renew", 0..20) => Action::Fail(Failure::new(Reason::NoLeader, "no leader is known")),
        _ => Action::Answer,
    })
    .await;
    let lock = hold(&node, 5_000).await;
    expect_renewal(&lock).await;
    assert!(node.count("renew") > 20);
    assert!(lock.check().is_ok());
}

#[tokio::test]
async fn a_lease_survives_a_broken_stream() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("renew", 0..3) => Action::CloseStream,
        _ => Action::Answer,
    })
    .await;
    let lock = hold(&node, 3_000).await;
    wait_until("the lease is renewed", || node.count("renew") > 4).await;
    assert!(lock.check().is_ok());
}

#[tokio::test]
async fn a_lease_survives_a_slow_link() {
    // Each answer takes longer than a sixth of the lease, after which the client tries again.
    let answer = || Action::Slow(Duration::from_millis(900), Box::new(Action::Answer));
    let node = FakeNode::start_with("renew", answer).await;
    let lock = hold(&node, 4_000).await;
    for _ in 0..4 {
        expect_renewal(&lock).await;
    }
}
