//! Locks are reported as lost in time, permanently, and to every waiting task.

use std::sync::Arc;
use std::time::Duration;

use fencepost::grant::EndedHow;
use fencepost::{Clock, LossReason};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1;
use fencepost_testing::{
    fake::{Action, FakeNode},
    waiting::wait_until,
};
use tokio::sync::Notify;

use super::{ManualClock, client, client_on, hold, in_time, wait_lost};

const SECOND: Duration = Duration::from_secs(1);

/// A node that grants every acquire, and responds to renewals with this action.
async fn node_renewing_with(action: impl Fn() -> Action + Send + Sync + 'static) -> FakeNode {
    FakeNode::start_with("renew", action).await
}

#[tokio::test]
async fn a_lock_is_lost_when_no_node_answers_and_all_waiting_tasks_notice() {
    let node = node_renewing_with(|| Action::NoAnswer).await;
    let client = client(&node);
    let lock = hold(&client, "jobs", 1_500).await;
    let waiters = [0; 3].map(|_| tokio::spawn(lock.lost()));
    let lost = wait_lost(&lock).await;
    assert_eq!(lost.reason(), LossReason::NotRenewed);
    assert_eq!(lock.safe_until(), None);
    assert!(lock.check().is_err());
    for waiter in waiters {
        assert_eq!(
            in_time(waiter).await.unwrap().reason(),
            LossReason::NotRenewed
        );
    }
    assert!(
        lost.to_string()
            .contains("no renewal was acknowledged in time"),
        "{lost}"
    );
    wait_until("the lock is released", || node.count("release") > 0).await;
}

#[tokio::test]
async fn the_client_clock_decides_when_a_lock_is_lost() {
    let node =
        node_renewing_with(|| Action::Fail(Failure::new(Reason::NoLeader, "no leader is known")))
            .await;
    let clock = ManualClock::new();
    let lock = hold(&client_on(clock.clone(), &node), "jobs", 30_000).await;
    let last_moment = clock.now().plus(Duration::from_millis(29_899));
    clock.advance(28 * SECOND);
    // The delay of a retry counts from when the client sees the failure, which the test cannot observe.
    wait_until("the renewal is retried", || {
        clock.advance(Duration::from_millis(1));
        node.count("renew") > 1
    })
    .await;
    clock.advance(last_moment.since(clock.now()));
    assert!(lock.check().is_ok());
    clock.advance(Duration::from_millis(1));
    assert_eq!(lock.check().unwrap_err().reason(), LossReason::NotRenewed);
    assert_eq!(wait_lost(&lock).await.reason(), LossReason::NotRenewed);
}

#[tokio::test]
async fn a_loss_during_suspension_is_noticed_before_a_late_renewal() {
    let answer = Arc::new(Notify::new());
    let signal = Arc::clone(&answer);
    let node =
        node_renewing_with(move || Action::After(Arc::clone(&signal), Box::new(Action::Answer)))
            .await;
    let clock = ManualClock::new();
    let client = client_on(clock.clone(), &node);
    let lock = hold(&client, "jobs", 30_000).await;
    clock.advance(10 * SECOND);
    wait_until("the lease is renewed", || node.count("renew") == 1).await;
    let lost = tokio::spawn(lock.lost());
    // The machine is suspended for a minute, and the response to the renewal is there when it resumes.
    answer.notify_one();
    clock.advance(60 * SECOND);
    assert_eq!(
        in_time(lost).await.unwrap().reason(),
        LossReason::NotRenewed
    );
    assert!(lock.check().is_err());
    // The grant is released, because the renewal may have succeeded.
    wait_until("the lock is released", || node.count("release") > 0).await;
    assert!(lock.check().is_err());
}

#[tokio::test]
async fn a_late_renewal_does_not_restore_a_lost_lock() {
    let answer = Arc::new(Notify::new());
    let signal = Arc::clone(&answer);
    let node =
        node_renewing_with(move || Action::After(Arc::clone(&signal), Box::new(Action::Answer)))
            .await;
    let clock = ManualClock::new();
    let client = client_on(clock.clone(), &node);
    let lock = hold(&client, "jobs", 30_000).await;
    // Another lease of the client lives longer, and shares the renewal message.
    let other = hold(&client, "more", 29_000).await;
    clock.advance(10 * SECOND);
    wait_until("the lease is renewed", || node.count("renew") >= 1).await;
    clock.advance(19 * SECOND + Duration::from_millis(950));
    assert_eq!(wait_lost(&lock).await.reason(), LossReason::NotRenewed);
    answer.notify_waiters();
    wait_until("the lock is released", || node.count("release") >= 2).await;
    let tokens: Vec<_> = node
        .releases()
        .iter()
        .map(|release| release.token)
        .collect();
    assert!(tokens.contains(&lock.token().value().get()));
    assert!(lock.check().is_err() && other.check().is_err());
    assert_eq!(lock.safe_until(), None);
}

#[tokio::test]
async fn a_loss_reported_by_the_cluster_is_final() {
    let ends: [(fn() -> Action, LossReason); 4] = [
        (
            || Action::Ended(v1::EndedHow::Revoked),
            LossReason::Ended(EndedHow::Revoked),
        ),
        (
            || Action::Ended(v1::EndedHow::Expired),
            LossReason::Ended(EndedHow::Expired),
        ),
        (
            || Action::Ended(v1::EndedHow::Superseded),
            LossReason::Ended(EndedHow::Superseded),
        ),
        (|| Action::UnknownGrant, LossReason::Unknown),
    ];
    for (action, reason) in ends {
        // Only the first renewal fails, as in kubernetes#44887.
        let node = FakeNode::start(move |call, before| match (call, before) {
            ("renew", 0) => action(),
            _ => Action::Answer,
        })
        .await;
        let clock = ManualClock::new();
        let client = client_on(clock.clone(), &node);
        let lock = hold(&client, "jobs", 30_000).await;
        let other = hold(&client, "later", 60_000).await;
        clock.advance(10 * SECOND);
        assert_eq!(wait_lost(&lock).await.reason(), reason);
        clock.advance(10 * SECOND);
        in_time(other.safe_until_changed(other.safe_until()))
            .await
            .unwrap();
        assert_eq!(lock.check().unwrap_err().reason(), reason);
        assert_eq!((node.count("acquire"), node.count("release")), (2, 0));
        let renews_lock = |renew: &v1::RenewRequest| {
            let token = lock.token().value().get();
            renew.items.iter().any(|item| item.token == token)
        };
        assert_eq!(
            node.renews()
                .iter()
                .filter(|renew| renews_lock(renew))
                .count(),
            1
        );
        // Only a revoked grant can still be live, and waits until the work has ended.
        drop(lock);
        in_time(client.finish()).await;
        let is_revoked = reason == LossReason::Ended(EndedHow::Revoked);
        assert_eq!(node.count("release"), usize::from(is_revoked));
    }
}

#[tokio::test]
async fn a_new_lock_supersedes_an_older_one_of_the_same_holder() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let client = client(&node);
    let older = hold(&client, "jobs", 30_000).await;
    let newer = hold(&client, "jobs", 30_000).await;
    let superseded = LossReason::Ended(EndedHow::Superseded);
    assert_eq!(older.check().unwrap_err().reason(), superseded);
    assert!(newer.check().is_ok());
    drop(older);
    assert_eq!(
        in_time(newer.release()).await.unwrap(),
        fencepost::ReleaseOutcome::Released
    );
    assert_eq!(
        node.count("release"),
        1,
        "a superseded grant is not released"
    );
}

#[test]
fn a_client_works_after_the_runtime_of_its_first_call_has_ended() {
    let runtime = || tokio::runtime::Runtime::new().unwrap();
    let server_runtime = runtime();
    let node = server_runtime.block_on(FakeNode::start(|_, _| Action::Answer));
    let client = client(&node);
    for _ in 0..3 {
        let released = runtime().block_on(async {
            let lock = in_time(hold(&client, "jobs", 30_000)).await;
            in_time(lock.release()).await
        });
        assert_eq!(released.unwrap(), fencepost::ReleaseOutcome::Released);
    }
}

#[test]
fn a_runtime_that_shuts_down_marks_its_locks_as_lost() {
    let runtime = || tokio::runtime::Runtime::new().unwrap();
    let (server_runtime, client_runtime) = (runtime(), runtime());
    let node = server_runtime.block_on(FakeNode::start(|_, _| Action::Answer));
    let client = client(&node);
    let lock = client_runtime.block_on(hold(&client, "jobs", 30_000));
    assert!(lock.check().is_ok());
    drop(client_runtime);
    assert_eq!(
        lock.check().unwrap_err().reason(),
        LossReason::RuntimeStopped
    );
    assert_eq!(
        server_runtime.block_on(wait_lost(&lock)).reason(),
        LossReason::RuntimeStopped
    );
    assert!(!lock.check().unwrap_err().is_temporary());
    // The runtime that would release the lock has shut down, so this does nothing.
    drop(lock);
}

#[tokio::test]
async fn a_late_renewal_does_not_release_a_revoked_lock_under_its_work() {
    let answer = Arc::new(Notify::new());
    let signal = Arc::clone(&answer);
    let node = FakeNode::start(move |call, before| match (call, before) {
        ("renew", 0) => Action::After(Arc::clone(&signal), Box::new(Action::Answer)),
        ("renew", _) => Action::Ended(v1::EndedHow::Revoked),
        _ => Action::Answer,
    })
    .await;
    let clock = ManualClock::new();
    let client = client_on(clock.clone(), &node);
    let lock = hold(&client, "jobs", 30_000).await;
    clock.advance(10 * SECOND);
    wait_until("the lease is renewed", || node.count("renew") == 1).await;
    clock.advance(2 * SECOND);
    wait_lost(&lock).await;
    answer.notify_one();
    // Three times the delay of such a release.
    tokio::time::sleep(Duration::from_millis(300)).await;
    in_time(client.finish()).await;
    assert_eq!(node.count("release"), 0);
}
