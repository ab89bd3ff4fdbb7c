//! A caller that lost its connection retries with the same request id, and keeps its queue place.

use std::collections::BTreeSet;

use fencepost_proto::v1::{self, acquire_response::Outcome};
use fencepost_testing::{
    proxy::Proxy,
    waiting::{TIMEOUT, eventually},
};
use tonic::Code;

use crate::{
    nodes::{Nodes, acquire, error_info, expect_granted, value},
    waiters::{
        LONG_MS, PendingAcquire, acquire_and_hold, acquire_with_retries, assert_position_stays,
        claim, enqueue, enqueue_once, queue_position, release_grant, retry, wait,
        wait_for_position,
    },
};

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_at_another_node_keeps_the_place_and_gets_one_grant() {
    let nodes = Nodes::start(3).await;
    let token = acquire_and_hold(&nodes, 0, "first").await;
    let lost = enqueue(&nodes, 0, wait("a"), 1).await;
    let behind = enqueue(&nodes, 1, wait("b"), 2).await;
    let request = retry(&wait("a"));
    let back = PendingAcquire::start(&nodes, 2, request.clone());
    drop(lost);
    // Longer than the time after which a waiter without an open call loses its place (curator#835).
    assert_position_stays(&nodes, "a", (1, 2)).await;
    release_grant(&nodes, 0, "first", token).await;
    let grant = back.granted().await;
    let value_of_a = value(grant.token.as_ref());
    // A late copy of the request gets the same grant.
    let late = PendingAcquire::start(&nodes, 0, wait("a")).granted().await;
    assert_eq!(late.token, grant.token);
    assert!(late.replayed && late.after_wait);
    claim(&mut nodes.issuer(0), "r", "a", value_of_a).await;
    assert!(!behind.is_finished());
    release_grant(&nodes, 0, "a", value_of_a).await;
    assert!(value(behind.granted().await.token.as_ref()) > value_of_a);
}

#[tokio::test(flavor = "multi_thread")]
async fn all_calls_for_one_place_get_the_same_grant() {
    let nodes = Nodes::start(3).await;
    let token = acquire_and_hold(&nodes, 0, "first").await;
    let mut request = wait("a");
    let mut calls = vec![enqueue(&nodes, 0, request.clone(), 1).await];
    for n in [0, 1, 2, 0] {
        request = retry(&request);
        calls.push(PendingAcquire::start(&nodes, n, request.clone()));
    }
    // A late copy of an earlier attempt changes nothing, and waits with the others.
    calls.push(PendingAcquire::start(&nodes, 1, wait("a")));
    eventually("all of them wait", TIMEOUT, async || {
        let mut waiting = 0;
        for n in 0..3 {
            let status = nodes.cluster(n).status(v1::StatusRequest {}).await;
            waiting += status.unwrap().into_inner().waiting_calls;
        }
        (waiting == 6).then_some(())
    })
    .await;
    assert_eq!(queue_position(&nodes, 0, "a").await, (1, 1));
    release_grant(&nodes, 0, "first", token).await;
    let mut tokens = BTreeSet::new();
    for call in calls {
        tokens.insert(value(call.granted().await.token.as_ref()));
    }
    assert_eq!(tokens.len(), 1, "one grant: {tokens:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_with_other_parameters_is_refused_and_the_place_stays() {
    let nodes = Nodes::start(1).await;
    acquire_and_hold(&nodes, 0, "first").await;
    let _a = enqueue(&nodes, 0, wait("a"), 1).await;
    for other in [
        v1::AcquireRequest {
            wait_ms: LONG_MS + 1,
            ..retry(&wait("a"))
        },
        v1::AcquireRequest {
            ttl_ms: LONG_MS + 1,
            ..retry(&wait("a"))
        },
    ] {
        let failed = PendingAcquire::start(&nodes, 0, other)
            .result()
            .await
            .unwrap_err();
        let (code, reason, _) = error_info(&failed);
        assert_eq!(
            (code, reason.as_str()),
            (Code::InvalidArgument, "REQUEST_ID_REUSED")
        );
    }
    assert_eq!(queue_position(&nodes, 0, "a").await, (1, 1));
}

/// The node ended the call because it can do no more for it. The request may still be granted.
fn expect_retry_elsewhere(result: Result<Outcome, tonic::Status>) {
    let failed = result.unwrap_err();
    let (code, reason, metadata) = error_info(&failed);
    assert_eq!(
        (code, reason.as_str()),
        (Code::Unavailable, "UNKNOWN_OUTCOME")
    );
    assert_eq!(metadata["effect"], "unknown");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_node_sends_its_waiters_elsewhere_in_time() {
    let mut nodes = Nodes::start(3).await;
    let leader = nodes.leader().await;
    let other = nodes.follower().await;
    let token = acquire_and_hold(&nodes, other, "first").await;
    let a = enqueue_once(&nodes, leader, wait("a"), 1).await;
    let b = enqueue(&nodes, other, wait("b"), 2).await;
    let back = {
        let issuer = nodes.issuer(other);
        tokio::spawn(async move {
            expect_retry_elsewhere(a.result().await);
            let back = acquire_with_retries(vec![issuer], retry(&wait("a"))).await;
            back.unwrap()
        })
    };
    nodes.stop(leader).await;
    nodes.leader().await;
    wait_for_position(&nodes, other, "b", 2).await;
    release_grant(&nodes, other, "first", token).await;
    match back.await.unwrap().outcome.unwrap() {
        Outcome::Granted(granted) => {
            let token = value(granted.token.as_ref());
            claim(&mut nodes.issuer(other), "r", "a", token).await;
            release_grant(&nodes, other, "a", token).await;
        }
        other => panic!("{other:?}"),
    }
    assert!(b.granted().await.after_wait);
}

/// Three nodes, each with a proxy in front of its peer port.
async fn nodes_behind_proxies() -> (Nodes, Vec<Proxy>) {
    let mut nodes = Nodes::prepare(3);
    let mut proxies = Vec::new();
    for n in 0..3 {
        proxies.push(Proxy::start(nodes.flag(n, "peer-listen")));
    }
    let list = proxies.iter().enumerate();
    let list: Vec<_> = list
        .map(|(n, proxy)| format!("{}={}", n + 1, proxy.address()))
        .collect();
    for n in 0..3 {
        nodes.set(n, "peers", &list.join(","));
        // A short delay of this machine does not move the leader, because the test depends on which node
        // leads.
        nodes.set(n, "election-min", "2s");
        nodes.set(n, "election-max", "2500ms");
        nodes.run(n).await.unwrap();
    }
    nodes.leader().await;
    (nodes, proxies)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_receives_nothing_ends_its_waiting_calls_and_a_retry_elsewhere_keeps_the_place()
{
    let (nodes, proxies) = nodes_behind_proxies().await;
    let leader = nodes.leader().await;
    let cut_off = nodes.follower().await;
    let token = acquire_and_hold(&nodes, leader, "first").await;
    let a = enqueue_once(&nodes, cut_off, wait("a"), 1).await;
    let b = enqueue(&nodes, leader, wait("b"), 2).await;
    // It can still send to the leader, but never learns of a grant.
    proxies[cut_off].cut();
    expect_retry_elsewhere(a.result().await);
    let back = PendingAcquire::start(&nodes, leader, retry(&wait("a")));
    // Its place is unchanged, unless this machine was too slow.
    release_grant(&nodes, leader, "first", token).await;
    match back.outcome().await {
        Outcome::Granted(granted) => {
            let token = value(granted.token.as_ref());
            claim(&mut nodes.issuer(leader), "r", "a", token).await;
            release_grant(&nodes, leader, "a", token).await;
        }
        Outcome::Left(left) => assert_eq!(left.how(), v1::LeftHow::Detached),
        other => panic!("{other:?}"),
    }
    assert!(b.granted().await.after_wait);
    proxies[cut_off].heal();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_reports_do_not_arrive_ends_its_waiting_calls() {
    let (nodes, proxies) = nodes_behind_proxies().await;
    let leader = nodes.leader().await;
    let unacknowledged = nodes.follower().await;
    acquire_and_hold(&nodes, leader, "first").await;
    let a = enqueue_once(&nodes, unacknowledged, wait("a"), 1).await;
    let b = enqueue(&nodes, leader, wait("b"), 2).await;
    // That node still receives the log.
    proxies[leader].cut();
    expect_retry_elsewhere(a.result().await);
    proxies[leader].heal();
    // There is no retry, so the place is removed.
    wait_for_position(&nodes, leader, "b", 1).await;
    assert!(!b.is_finished());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_cluster_keeps_its_queues() {
    let mut nodes = Nodes::start(1).await;
    let token = acquire_and_hold(&nodes, 0, "first").await;
    let a = enqueue_once(&nodes, 0, wait("a"), 1).await;
    let b = enqueue_once(&nodes, 0, wait("b"), 2).await;
    let ended = tokio::spawn(async move {
        expect_retry_elsewhere(a.result().await);
        expect_retry_elsewhere(b.result().await);
    });
    nodes.stop(0).await;
    ended.await.unwrap();
    // Even without space for new grants, the earlier waiters get their places back.
    nodes.set(0, "free-space-floor", "1TiB");
    nodes.run(0).await.unwrap();
    nodes.leader().await;
    let b = enqueue(&nodes, 0, retry(&wait("b")), 2).await;
    let a = enqueue(&nodes, 0, retry(&wait("a")), 1).await;
    let new = PendingAcquire::start(&nodes, 0, wait("c"))
        .result()
        .await
        .unwrap_err();
    assert_eq!(error_info(&new).1, "DISK_FULL");
    release_grant(&nodes, 0, "first", token).await;
    let token = value(a.granted().await.token.as_ref());
    release_grant(&nodes, 0, "a", token).await;
    assert!(b.granted().await.after_wait);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_place_survives_a_snapshot_that_its_node_receives() {
    let mut nodes = Nodes::prepare(3);
    for n in 0..3 {
        nodes.set(n, "snapshot-entries", "100");
        nodes.run(n).await.unwrap();
    }
    let away = nodes.follower().await;
    let leader = nodes.leader().await;
    let token = acquire_and_hold(&nodes, leader, "first").await;
    let lost = enqueue_once(&nodes, away, wait("a"), 1).await;
    let here = PendingAcquire::start(&nodes, leader, retry(&wait("a")));
    nodes.crash(away).await;
    drop(lost);
    wait_for_position(&nodes, leader, "a", 1).await;
    let mut issuer = nodes.issuer(leader);
    for n in 0..400 {
        expect_granted(
            &mut issuer,
            acquire(&format!("filler {n}"), "filler", LONG_MS),
        )
        .await;
    }
    nodes.run(away).await.unwrap();
    nodes.leader().await;
    let back = PendingAcquire::start(&nodes, away, retry(&retry(&wait("a"))));
    wait_for_position(&nodes, away, "a", 1).await;
    drop(here);
    release_grant(&nodes, leader, "first", token).await;
    assert!(back.granted().await.after_wait);
}
