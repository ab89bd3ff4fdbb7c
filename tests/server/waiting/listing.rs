//! Lists of waiters and of contended resources.

use fencepost::{Client, ErrorKind, Lock, grant::Ttl};
use fencepost_proto::v1::{self, locks_client::LocksClient};
use fencepost_testing::waiting::{TIMEOUT, eventually};
use futures_util::{StreamExt, stream};

use crate::{
    nodes::{Nodes, acquire, expect_granted},
    waiters::*,
};

/// Returns holder and position of each waiter for `r` on a page of two, and the next token.
async fn two_waiters(client: &Client, token: Option<&str>) -> (Vec<String>, Option<String>) {
    let page = client.describe(&"r".parse().unwrap(), 2, token).await;
    let page = page.unwrap();
    let waiters = page.waiters.iter();
    let waiters = waiters.map(|waiter| format!("{} {}", waiter.position, waiter.holder));
    (waiters.collect(), page.next)
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_of_waiters_skip_none_while_the_queue_moves() {
    let nodes = Nodes::start(1).await;
    let client = nodes.client(0);
    acquire_and_hold(&nodes, 0, "first").await;
    let mut calls = Vec::new();
    for (holder, position) in ["a", "b", "c", "d", "e"].into_iter().zip(1..) {
        calls.push(enqueue(&nodes, 0, wait(holder), position).await);
    }
    // A newer request keeps the position, so the queue is no longer in the order of the log.
    for holder in ["c", "b"] {
        let newer = v1::AcquireRequest {
            request_id: "newer".into(),
            ..wait(holder)
        };
        calls.push(PendingAcquire::start(&nodes, 0, newer));
    }
    for replaced in calls.drain(1..3) {
        assert_eq!(replaced.left().await, v1::LeftHow::Superseded);
    }
    let (first, next) = two_waiters(&client, None).await;
    assert_eq!(first, ["1 a", "2 b"]);
    assert_eq!(
        two_waiters(&client, next.as_deref()).await.0,
        ["3 c", "4 d"]
    );

    let mut issuer = nodes.issuer(0);
    let newer = v1::AcquireRequest {
        request_id: "newer".into(),
        ..wait("b")
    };
    for listed in [wait("a"), newer] {
        let leave = withdraw(&last_attempt(&listed));
        issuer.withdraw(leave).await.unwrap();
    }
    let (second, next) = two_waiters(&client, next.as_deref()).await;
    assert_eq!(second, ["1 c", "2 d"]);
    let (third, next) = two_waiters(&client, next.as_deref()).await;
    assert_eq!((third, next), (vec!["3 e".to_owned()], None));
}

fn queues(locks: &[Lock]) -> Vec<(&str, u32)> {
    let locks = locks.iter();
    locks
        .map(|lock| (lock.resource.as_str(), lock.queue))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_longest_queues_come_first_and_counts_stay_within_the_prefix() {
    let nodes = Nodes::start(3).await;
    let follower = nodes.follower().await;
    let (client, mut issuer) = (nodes.client(follower), nodes.issuer(follower));
    let mut calls = Vec::new();
    let lengths = [
        ("a", 3),
        ("b/1", 1),
        ("b/2", 0),
        ("b/3:ü", 2),
        ("b/4", 1),
        ("c", 3),
    ];
    for (resource, queue) in lengths {
        expect_granted(&mut issuer, acquire(resource, "first", LONG_MS)).await;
        let waits = (0..queue).map(|n| wait_for(resource, &format!("waiter-{n}")));
        calls.extend(waits.map(|request| PendingAcquire::start(&nodes, follower, request)));
    }
    let all = eventually("all requests wait", TIMEOUT, async || {
        let page = client.contended("", 0, None).await.unwrap();
        (page.counts.waiters == 10).then_some(page)
    })
    .await;
    assert_eq!((all.counts.held, all.counts.contended), (6, 5));
    assert_eq!(queues(&all.locks)[..3], [("a", 3), ("c", 3), ("b/3:ü", 2)]);

    let mut next = None;
    for expected in [("b/3:ü", 2), ("b/1", 1), ("b/4", 1)] {
        let page = client.contended("b/", 1, next.as_deref()).await.unwrap();
        assert_eq!(queues(&page.locks), [expected]);
        let counts = page.counts;
        assert_eq!((counts.held, counts.contended, counts.waiters), (4, 3, 4));
        next = page.next;
    }
    assert_eq!(next, None);

    let first = client.locks("b/", 3, None).await.unwrap();
    assert_eq!(queues(&first.locks), [("b/1", 1), ("b/2", 0), ("b/3:ü", 2)]);
    let second = client.locks("b/", 3, first.next.as_deref()).await.unwrap();
    assert_eq!(
        (queues(&second.locks), &second.next),
        (vec![("b/4", 1)], &None)
    );

    // The library calls the leader directly.
    let request = v1::DescribeRequest {
        resource: "c".to_owned(),
        ..Default::default()
    };
    let forwarded = LocksClient::new(nodes.raw(follower))
        .describe(request)
        .await;
    assert_eq!(forwarded.unwrap().into_inner().waiters.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_pages_are_refused_with_their_field() {
    let nodes = Nodes::start(1).await;
    let (client, resource) = (nodes.client(0), "r".parse().unwrap());
    let refusals = [
        (
            client.describe(&resource, 1_001, None).await.err(),
            "page_size",
        ),
        (
            client.describe(&resource, 1, Some("7")).await.err(),
            "page_token",
        ),
        (client.locks("b/", 1, Some("a")).await.err(), "page_token"),
        (
            client.contended("b/", 1, Some("1:a")).await.err(),
            "page_token",
        ),
        (
            client.contended(&"p".repeat(161), 1, None).await.err(),
            "prefix",
        ),
    ];
    for (error, expected) in refusals {
        let error = error.unwrap();
        let names_field =
            matches!(error.kind(), ErrorKind::Invalid { field, .. } if field == expected);
        assert!(names_field, "{expected}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn counting_stops_at_its_limit_unless_the_prefix_is_empty() {
    let nodes = Nodes::start(1).await;
    let client = &nodes.client(0);
    let ttl = Ttl::from_ms(LONG_MS).unwrap();
    let grant = |number: u32| async move {
        let (resource, holder) = (format!("a/{number}"), format!("holder-{number}"));
        let (resource, holder) = (resource.parse().unwrap(), holder.parse().unwrap());
        client.acquire(&resource, &holder, ttl).await.unwrap();
    };
    let held = async |prefix| {
        let counts = client.contended(prefix, 1, None).await.unwrap().counts;
        (counts.held, counts.held_is_partial)
    };
    stream::iter(0..10_000)
        .for_each_concurrent(256, grant)
        .await;
    assert_eq!(held("a/").await, (10_000, false));
    grant(10_000).await;
    assert_eq!(held("a/").await, (10_000, true));
    assert_eq!(held("").await, (10_001, false));
}
