//! Queues are first come, first served, and each waiter gets one grant.

use std::collections::BTreeSet;

use fencepost_proto::v1::{self, acquire_response::Outcome};
use fencepost_testing::waiting::{TIMEOUT, eventually};

use crate::{
    nodes::{Nodes, acquire, expect_granted, expect_token, inspect, renew, value},
    waiters::{
        LONG_MS, PendingAcquire, acquire_and_hold, claim, enqueue, queue_position, release_grant,
        wait, wait_for, wait_for_position,
    },
};

#[tokio::test(flavor = "multi_thread")]
async fn waiters_at_any_node_are_granted_in_the_order_in_which_they_came() {
    let nodes = Nodes::start(3).await;
    let mut token = acquire_and_hold(&nodes, 0, "first").await;
    let mut holder = "first".to_owned();
    let mut calls = Vec::new();
    for n in 0..6_u32 {
        let at = usize::try_from(n).unwrap() % 3;
        let name = format!("waiter {n}");
        calls.push((name.clone(), enqueue(&nodes, at, wait(&name), n + 1).await));
    }
    let mut queue = 6;
    for (name, call) in calls {
        assert_eq!(queue_position(&nodes, 0, &name).await, (1, queue));
        assert!(!call.is_finished());
        release_grant(&nodes, 1, &holder, token).await;
        let grant = call.granted().await;
        assert!(grant.after_wait && !grant.replayed && grant.granted_at_unix_ms > 0);
        assert_eq!(grant.lease_ms, 2_000, "until it is claimed");
        assert!(value(grant.token.as_ref()) > token);
        token = value(grant.token.as_ref());
        assert_eq!(
            claim(&mut nodes.issuer(2), "r", &name, token).await,
            LONG_MS
        );
        (holder, queue) = (name, queue - 1);
    }
    assert_eq!(
        queue_position(&nodes, 0, &holder).await,
        (0, 0),
        "it no longer waits"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_free_resource_is_granted_at_once_whatever_the_wait() {
    let nodes = Nodes::start(3).await;
    let grant = expect_granted(&mut nodes.issuer(nodes.follower().await), wait("a")).await;
    assert!(!grant.after_wait);
    assert_eq!(grant.lease_ms, LONG_MS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_that_acquires_again_supersedes_its_grant_and_does_not_queue() {
    let nodes = Nodes::start(1).await;
    let first = acquire_and_hold(&nodes, 0, "a").await;
    let other = enqueue(&nodes, 0, wait("b"), 1).await;
    let request = v1::AcquireRequest {
        request_id: "another".into(),
        ..wait("a")
    };
    let second = expect_granted(&mut nodes.issuer(0), request).await;
    assert!(!second.after_wait && value(second.token.as_ref()) > first);
    assert_eq!(queue_position(&nodes, 0, "b").await, (1, 1));
    release_grant(&nodes, 0, "a", value(second.token.as_ref())).await;
    assert!(other.granted().await.after_wait);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_that_lost_its_lease_goes_to_the_end_of_the_queue() {
    let nodes = Nodes::start(1).await;
    let brief = v1::AcquireRequest {
        // Both others are in the queue by then.
        ttl_ms: 5_000,
        wait_ms: 0,
        ..wait("a")
    };
    let first = expect_token(&mut nodes.issuer(0), brief).await;
    let b = enqueue(&nodes, 0, wait("b"), 1).await;
    let c = enqueue(&nodes, 0, wait("c"), 2).await;
    let second = value(b.granted().await.token.as_ref());
    claim(&mut nodes.issuer(0), "r", "b", second).await;
    // A new session of the same client: its old lease has ended, and none of it is reused.
    let request = v1::AcquireRequest {
        request_id: "a new session".into(),
        ..wait("a")
    };
    let a = enqueue(&nodes, 0, request, 2).await;
    release_grant(&nodes, 0, "b", second).await;
    let third = value(c.granted().await.token.as_ref());
    claim(&mut nodes.issuer(0), "r", "c", third).await;
    release_grant(&nodes, 0, "c", third).await;
    let fourth = value(a.granted().await.token.as_ref());
    assert!([first, second, third, fourth].is_sorted_by(|a, b| a < b));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unclaimed_grant_goes_to_the_next_waiter() {
    let nodes = Nodes::start(3).await;
    let follower = nodes.follower().await;
    let token = acquire_and_hold(&nodes, 0, "first").await;
    let a = enqueue(&nodes, follower, wait("a"), 1).await;
    let b = enqueue(&nodes, follower, wait("b"), 2).await;
    release_grant(&nodes, 0, "first", token).await;
    let unclaimed = value(a.granted().await.token.as_ref());
    let claimed = value(b.granted().await.token.as_ref());
    assert!(claimed > unclaimed);
    let ended = v1::AcquireRequest {
        attempt: 2,
        ..wait("a")
    };
    match PendingAcquire::start(&nodes, 0, ended).outcome().await {
        Outcome::Ended(ended) => {
            assert_eq!(ended.how(), v1::EndedHow::Expired);
            assert_eq!(value(ended.token.as_ref()), unclaimed);
        }
        other => panic!("{other:?}"),
    }
    // A claim extends the lease to the whole TTL, far beyond the two seconds.
    assert_eq!(
        claim(&mut nodes.issuer(0), "r", "b", claimed).await,
        LONG_MS
    );
    let seen = nodes.issuer(0).inspect(inspect("r")).await.unwrap();
    let grant = seen.into_inner().grant.unwrap();
    assert_eq!(
        (grant.holder.as_str(), value(grant.token.as_ref())),
        ("b", claimed)
    );
    assert!(grant.remaining_ms > 2_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn resources_that_become_free_together_are_granted_with_a_token_each() {
    const RESOURCES: usize = 50;
    let _cpu = crate::cpu::reserve().await;
    let nodes = Nodes::start(3).await;
    let mut issuer = nodes.issuer(0);
    let mut items = Vec::new();
    for n in 0..RESOURCES {
        let name = format!("resource {n}");
        let token = expect_token(&mut issuer, acquire(&name, "holder", LONG_MS)).await;
        items.push(v1::RenewItem {
            ttl_ms: 100,
            ..renew(&name, "holder", token)
        });
    }
    let mut tokens: BTreeSet<_> = items.iter().map(|item| item.token).collect();
    let calls: Vec<_> = (0..RESOURCES)
        .map(|n| PendingAcquire::start(&nodes, n % 3, wait_for(&format!("resource {n}"), "waiter")))
        .collect();
    eventually("all of them wait", TIMEOUT, async || {
        let status = nodes.cluster(0).status(v1::StatusRequest {}).await;
        let waiters = status.unwrap().into_inner().waiters;
        (waiters == u64::try_from(RESOURCES).unwrap()).then_some(())
    })
    .await;
    // After this last renewal, all leases of the holder expire together (consul#5205).
    issuer.renew(v1::RenewRequest { items }).await.unwrap();
    for call in calls {
        let grant = call.granted().await;
        assert!(grant.after_wait);
        tokens.insert(value(grant.token.as_ref()));
    }
    assert_eq!(tokens.len(), 2 * RESOURCES);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_frees_the_resource_at_once_for_waiting_and_polling_callers() {
    let nodes = Nodes::start(1).await;
    let token = acquire_and_hold(&nodes, 0, "a").await;
    let waiter = enqueue(&nodes, 0, wait("b"), 1).await;
    release_grant(&nodes, 0, "a", token).await;
    // A polling caller is refused because of the waiter's grant, not because of the lease that was released
    // (kubernetes/client-go#575).
    let polled = PendingAcquire::start(&nodes, 0, acquire("r", "c", LONG_MS))
        .outcome()
        .await;
    let token = value(waiter.granted().await.token.as_ref());
    match polled {
        Outcome::Held(held) => assert_eq!(held.holder, "b"),
        other => panic!("{other:?}"),
    }
    release_grant(&nodes, 0, "b", token).await;
    let grant = expect_granted(&mut nodes.issuer(0), acquire("r", "c", LONG_MS)).await;
    assert!(!grant.after_wait);
    wait_for_position(&nodes, 0, "b", 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_contains_the_length_of_the_queue() {
    let nodes = Nodes::start(1).await;
    acquire_and_hold(&nodes, 0, "a").await;
    let _b = enqueue(&nodes, 0, wait("b"), 1).await;
    let _c = enqueue(&nodes, 0, wait("c"), 2).await;
    match PendingAcquire::start(&nodes, 0, acquire("r", "d", LONG_MS))
        .outcome()
        .await
    {
        Outcome::Held(held) => assert_eq!((held.holder.as_str(), held.queue), ("a", 2)),
        other => panic!("{other:?}"),
    }
}
