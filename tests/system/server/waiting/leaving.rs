//! How a place in a queue ends without a grant.

use fencepost_proto::v1::{
    self, LeftHow, acquire_response::Outcome, pipeline_request::Operation,
    pipeline_response::Answer, withdraw_response::Outcome as Withdrawn,
};
use tonic::{Code, Status};

use crate::{
    nodes::{Nodes, acquire, error_info, expect_granted, value},
    stream::Stream,
    waiters::{
        LONG_MS, PendingAcquire, acquire_and_hold, claim, enqueue, last_attempt, queue_position,
        release_grant, retry, wait, wait_for_position, withdraw,
    },
};

async fn withdrawn(nodes: &Nodes, n: usize, request: &v1::AcquireRequest) -> Withdrawn {
    let answer = nodes.issuer(n).withdraw(withdraw(request)).await.unwrap();
    answer.into_inner().outcome.unwrap()
}

fn left(how: LeftHow) -> Withdrawn {
    Withdrawn::Left(v1::Left { how: how.into() })
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_wait_is_reported_and_stays_expired() {
    let nodes = Nodes::start(3).await;
    acquire_and_hold(&nodes, 0, "first").await;
    for n in 0..3 {
        let name = format!("waiter {n}");
        let request = v1::AcquireRequest {
            wait_ms: 300,
            ..wait(&name)
        };
        let call = PendingAcquire::start(&nodes, n, request.clone());
        assert_eq!(call.left().await, LeftHow::WaitedOut);
        assert_eq!(queue_position(&nodes, n, &name).await, (0, 0));
        let replayed = PendingAcquire::start(&nodes, n, retry(&request));
        assert_eq!(replayed.left().await, LeftHow::WaitedOut);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawal_takes_effect_at_once() {
    let nodes = Nodes::start(3).await;
    let token = acquire_and_hold(&nodes, 0, "first").await;
    let a = enqueue(&nodes, 0, wait("a"), 1).await;
    let b = enqueue(&nodes, 1, wait("b"), 2).await;
    // At another node than the one at which the call waits.
    assert_eq!(
        withdrawn(&nodes, 2, &wait("a")).await,
        left(LeftHow::Withdrawn)
    );
    assert_eq!(queue_position(&nodes, 0, "a").await, (0, 1));
    assert_eq!(queue_position(&nodes, 0, "b").await, (1, 1));
    assert_eq!(a.left().await, LeftHow::Withdrawn);
    assert_eq!(
        withdrawn(&nodes, 0, &wait("a")).await,
        left(LeftHow::Withdrawn)
    );
    release_grant(&nodes, 0, "first", token).await;
    assert!(b.granted().await.after_wait);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawal_before_its_acquire_applies_to_it_and_not_to_a_later_attempt() {
    let nodes = Nodes::start(1).await;
    assert_eq!(
        withdrawn(&nodes, 0, &wait("a")).await,
        left(LeftHow::Withdrawn)
    );
    let late = PendingAcquire::start(&nodes, 0, wait("a"));
    assert_eq!(
        late.left().await,
        LeftHow::Withdrawn,
        "though the resource is free"
    );
    let grant = expect_granted(&mut nodes.issuer(0), retry(&wait("a"))).await;
    assert!(!grant.after_wait);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawal_never_ends_a_grant_and_returns_it() {
    let nodes = Nodes::start(1).await;
    let token = acquire_and_hold(&nodes, 0, "first").await;
    let a = enqueue(&nodes, 0, wait("a"), 1).await;
    release_grant(&nodes, 0, "first", token).await;
    let token = a.granted().await.token;
    let value = value(token.as_ref());
    match withdrawn(&nodes, 0, &wait("a")).await {
        Withdrawn::Granted(granted) => {
            assert_eq!(granted.token, token);
            assert!(granted.after_wait && granted.replayed);
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(
        claim(&mut nodes.issuer(0), "r", "a", value).await,
        LONG_MS,
        "the grant is live"
    );
    release_grant(&nodes, 0, "a", value).await;
    match withdrawn(&nodes, 0, &wait("a")).await {
        Withdrawn::Ended(ended) => {
            assert_eq!((ended.token, ended.how()), (token, v1::EndedHow::Released));
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawal_does_not_affect_refused_requests_or_later_attempts() {
    let nodes = Nodes::start(1).await;
    acquire_and_hold(&nodes, 0, "first").await;
    let refused = v1::AcquireRequest {
        wait_ms: 0,
        ..wait("refused")
    };
    let held = PendingAcquire::start(&nodes, 0, refused.clone())
        .outcome()
        .await;
    assert!(matches!(held, Outcome::Held(_)), "{held:?}");
    let outcome = withdrawn(&nodes, 0, &refused).await;
    assert_eq!(outcome, Withdrawn::Refused(v1::Refused {}));

    let _retry = enqueue(&nodes, 0, retry(&wait("a")), 1).await;
    let outcome = withdrawn(&nodes, 0, &wait("a")).await;
    assert_eq!(outcome, Withdrawn::Stale(v1::Stale {}));
    assert_eq!(queue_position(&nodes, 0, "a").await, (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_request_of_a_waiting_holder_replaces_the_old_one() {
    let nodes = Nodes::start(3).await;
    let token = acquire_and_hold(&nodes, 0, "first").await;
    let old = enqueue(&nodes, 0, wait("a"), 1).await;
    let _b = enqueue(&nodes, 1, wait("b"), 2).await;
    let new = v1::AcquireRequest {
        request_id: "another".into(),
        ..wait("a")
    };
    let new = PendingAcquire::start(&nodes, 2, new);
    assert_eq!(old.left().await, LeftHow::Superseded);
    assert_eq!(queue_position(&nodes, 0, "a").await, (1, 2));
    release_grant(&nodes, 0, "first", token).await;
    assert!(new.granted().await.after_wait);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_waiter_at_the_head_does_not_block_the_queue() {
    let nodes = Nodes::start(3).await;
    let follower = nodes.follower().await;
    let token = acquire_and_hold(&nodes, 0, "first").await;
    let dead = enqueue(&nodes, follower, wait("dead"), 1).await;
    let mut calls = Vec::new();
    for n in 2..=5 {
        calls.push(enqueue(&nodes, follower, wait(&format!("waiter {n}")), n).await);
    }
    drop(dead);
    // The next waiter is granted, whether the disconnect was noticed before or not (redisson#4595).
    release_grant(&nodes, 0, "first", token).await;
    let mut tokens = vec![token];
    for (n, call) in (2..).zip(calls) {
        let token = value(call.granted().await.token.as_ref());
        tokens.push(token);
        release_grant(&nodes, 0, &format!("waiter {n}"), token).await;
    }
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disconnected_waiter_loses_its_place_and_the_next_ones_move_up() {
    let nodes = Nodes::start(3).await;
    for n in 0..3 {
        acquire_and_hold(&nodes, n, "first").await;
        let name = format!("gone {n}");
        let gone = enqueue(&nodes, n, wait(&name), 1).await;
        let behind = enqueue(&nodes, n, wait(&format!("behind {n}")), 2).await;
        drop(gone);
        wait_for_position(&nodes, n, &name, 0).await;
        assert_eq!(
            queue_position(&nodes, n, &format!("behind {n}")).await,
            (1, 1)
        );
        let late = PendingAcquire::start(&nodes, n, retry(&wait(&name)));
        assert_eq!(late.left().await, LeftHow::Detached);
        assert!(!behind.is_finished());
        let behind = last_attempt(&wait(&format!("behind {n}")));
        let outcome = withdrawn(&nodes, n, &behind).await;
        assert_eq!(outcome, left(LeftHow::Withdrawn));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_times_out_before_its_wait_has_an_unknown_outcome() {
    let nodes = Nodes::start(1).await;
    acquire_and_hold(&nodes, 0, "first").await;
    let mut stream = Stream::open(nodes.issuer(0)).await;
    stream.send_within(1, 1_000, Operation::Acquire(wait("a")));
    let Answer::Failure(failure) = stream.answer(1).await else {
        panic!("not a failure");
    };
    let failed = Status::with_details(failure.code.into(), failure.message, failure.details);
    let (code, reason, metadata) = error_info(&failed);
    assert_eq!(
        (code, reason.as_str()),
        (Code::DeadlineExceeded, "UNKNOWN_OUTCOME")
    );
    assert_eq!(metadata["effect"], "unknown");
    let retry = enqueue(&nodes, 0, retry(&wait("a")), 1).await;
    assert!(!retry.is_finished(), "the place was kept");
    let outcome = withdrawn(&nodes, 0, &last_attempt(&wait("a"))).await;
    assert_eq!(outcome, left(LeftHow::Withdrawn));
    let refused = PendingAcquire::start(&nodes, 0, acquire("r", "b", LONG_MS))
        .outcome()
        .await;
    assert!(matches!(refused, Outcome::Held(_)), "{refused:?}");
}
