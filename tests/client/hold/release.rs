//! Locks are released explicitly and when their handle is dropped, and leave nothing behind.

use std::time::Duration;

use fencepost::grant::EndedHow;
use fencepost::{ErrorKind, HoldError, LossReason, ReleaseOutcome};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1;
use fencepost_testing::{
    fake::{Action, FakeNode},
    waiting::wait_until,
};

use super::{ManualClock, client, client_on, hold, in_time};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test]
async fn a_release_returns_its_outcome() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("release", 1) => Action::Ended(v1::EndedHow::Expired),
        _ => Action::Answer,
    })
    .await;
    let client = client(&node);
    let lock = hold(&client, "jobs", 30_000).await;
    let lost = lock.lost();
    assert_eq!(
        in_time(lock.release()).await.unwrap(),
        ReleaseOutcome::Released
    );
    assert_eq!(in_time(lost).await.reason(), LossReason::Released);
    let lock = hold(&client, "jobs", 30_000).await;
    let outcome = in_time(lock.release()).await.unwrap();
    assert!(matches!(outcome, ReleaseOutcome::Ended(ended) if ended.how == EndedHow::Expired));
}

#[tokio::test]
async fn the_release_of_a_lost_lock_is_an_error() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("release", 0) => Action::Ended(v1::EndedHow::Revoked),
        _ => Action::Answer,
    })
    .await;
    let clock = ManualClock::new();
    let client = client_on(clock.clone(), &node);
    let lost = |reason| ErrorKind::Lost {
        resource: "jobs".parse().unwrap(),
        reason,
    };

    let revoked = hold(&client, "jobs", 30_000).await;
    let error = in_time(revoked.release()).await.unwrap_err();
    assert_eq!(error.kind(), &lost(LossReason::Ended(EndedHow::Revoked)));
    assert!(error.is_temporary() && !error.may_retry());

    let unrenewed = hold(&client, "jobs", 30_000).await;
    clock.advance(60 * SECOND);
    let error = in_time(unrenewed.release()).await.unwrap_err();
    assert_eq!(error.kind(), &lost(LossReason::NotRenewed));
}

#[tokio::test]
async fn a_dropped_lock_is_released_and_no_longer_renewed() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let clock = ManualClock::new();
    let client = client_on(clock.clone(), &node);
    let lock = hold(&client, "jobs", 30_000).await;
    let (token, lost) = (lock.token(), lock.lost());
    drop(lock);
    assert_eq!(in_time(lost).await.reason(), LossReason::Released);
    wait_until("the lock is released", || node.count("release") == 1).await;
    assert_eq!(node.releases()[0].token, token.value().get());
    clock.advance(60 * SECOND);
    let other = hold(&client, "more", 30_000).await;
    assert_eq!(node.count("renew"), 0);
    assert!(other.check().is_ok());
}

#[tokio::test]
async fn a_release_continues_after_its_future_is_dropped() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("release", 0..3) => Action::Fail(Failure::new(Reason::NoLeader, "no leader is known")),
        _ => Action::Answer,
    })
    .await;
    let lock = hold(&client(&node), "jobs", 30_000).await;
    let cancelled = tokio::time::timeout(Duration::ZERO, lock.release()).await;
    assert!(cancelled.is_err());
    wait_until("the lock is released", || node.count("release") == 4).await;
}

#[tokio::test]
async fn a_renewal_in_progress_does_not_delay_a_release() {
    let node = FakeNode::start_with("renew", || Action::NoAnswer).await;
    let clock = ManualClock::new();
    let lock = hold(&client_on(clock.clone(), &node), "jobs", 30_000).await;
    clock.advance(10 * SECOND);
    wait_until("the lease is renewed", || node.count("renew") > 0).await;
    assert_eq!(
        in_time(lock.release()).await.unwrap(),
        ReleaseOutcome::Released
    );
}

#[tokio::test]
async fn many_dropped_locks_leave_no_task() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let client = client(&node);
    let tasks = || {
        tokio::runtime::Handle::current()
            .metrics()
            .num_alive_tasks()
    };
    // The connection and its stream have their own tasks, which remain.
    in_time(hold(&client, "jobs", 30_000).await.release())
        .await
        .unwrap();
    let baseline = {
        let mut before = usize::MAX;
        in_time(async {
            loop {
                tokio::time::sleep(Duration::from_millis(20)).await;
                match tasks() {
                    now if now == before => break now,
                    now => before = now,
                }
            }
        })
        .await
    };
    let mut locks = Vec::new();
    for number in 0..300 {
        locks.push(hold(&client, &format!("jobs/{number}"), 30_000).await);
    }
    assert!(tasks() <= baseline + 3, "{} tasks for 300 leases", tasks());
    drop(locks);
    wait_until("the lock is released", || node.count("release") == 301).await;
    wait_until("the tasks end", || tasks() <= baseline).await;
}

#[tokio::test]
async fn a_cancelled_hold_leaves_no_renewed_lease() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let clock = ManualClock::new();
    let client = client_on(clock.clone(), &node);
    let resource = "jobs".parse().unwrap();
    let lock = in_time(client.hold(&resource)).await.unwrap();
    drop(lock);
    for micros in (0..2_000_u64).step_by(20) {
        let ttl = fencepost::grant::Ttl::from_ms(30_000).unwrap();
        let hold = client.hold(&resource).ttl(ttl);
        // The hold is cancelled at an arbitrary point. If it completes, its lock is dropped immediately.
        let _ = tokio::time::timeout(Duration::from_micros(micros), hold).await;
    }
    // Grants whose answer arrived are released. The others expire.
    clock.advance(10 * SECOND);
    tokio::time::timeout(Duration::from_millis(500), std::future::pending::<()>())
        .await
        .unwrap_err();
    assert_eq!(node.count("renew"), 0);
}

#[tokio::test]
async fn finish_waits_until_dropped_locks_are_released() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("release", 0..3) => Action::Fail(Failure::new(Reason::NoLeader, "no leader is known")),
        _ => Action::Answer,
    })
    .await;
    let client = client(&node);
    let mut locks = Vec::new();
    for number in 0..5 {
        locks.push(hold(&client, &format!("jobs/{number}"), 30_000).await);
    }
    drop(locks);
    in_time(client.finish()).await;
    assert_eq!(node.count("release"), 5 + 3, "three releases were retried");
}

#[tokio::test]
async fn a_grant_whose_response_was_lost_is_released() {
    let node = FakeNode::start(|call, _| match call {
        "acquire" => Action::NoAnswer,
        "withdraw" => Action::GrantFromQueue,
        _ => Action::Answer,
    })
    .await;
    let client = fencepost_testing::fake::client(&[&node.address], crate::SHORT_TIMEOUT);
    let error = in_time(client.hold(&"jobs".parse().unwrap())).await;
    let HoldError::Failed(error) = error.unwrap_err() else {
        panic!("expected a failed call")
    };
    assert!(error.can_have_had_effect());
    in_time(client.finish()).await;
    assert_eq!((node.count("withdraw"), node.count("release")), (1, 1));
}

#[tokio::test]
async fn a_lock_that_is_left_to_expire_is_neither_renewed_nor_released() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let clock = ManualClock::new();
    let client = client_on(clock.clone(), &node);
    let (left, _other) = (
        hold(&client, "left", 30_000).await,
        hold(&client, "other", 30_000).await,
    );
    assert_eq!(left.let_expire().lease, Duration::from_secs(30));
    clock.advance(Duration::from_secs(10));
    wait_until("the other lock is renewed", || node.count("renew") > 0).await;
    in_time(client.finish()).await;
    assert_eq!(
        (node.renews()[0].items.len(), node.count("release")),
        (1, 0)
    );
}
