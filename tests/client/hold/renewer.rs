//! Leases are renewed in time, and their deadlines are correct.

use std::{sync::Arc, time::Duration};

use fencepost::{Client, Options};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{
    fake::{Action, FakeNode},
    waiting::wait_until,
};
use tokio::sync::Notify;

use super::{ManualClock, client, client_on, hold, in_time, wait_lost};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test]
async fn a_lease_is_renewed_after_a_third_of_its_ttl_and_its_deadline_moves() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let clock = ManualClock::new();
    let client = client_on(clock.clone(), &node);
    let start = client.now();
    let lock = hold(&client, "jobs", 30_000).await;
    assert_eq!(lock.safe_until(), Some(start.plus(30 * SECOND)));
    for third in 1..=6 {
        assert_eq!(node.count("renew"), third - 1);
        let known = lock.safe_until();
        clock.advance(10 * SECOND);
        // The deadline counts from the send of the renewal, which left after a third of the TTL.
        let next = in_time(lock.safe_until_changed(known)).await;
        assert_eq!(next, Some(client.now().plus(30 * SECOND)));
        assert!(lock.check().is_ok());
    }
    let sent = node.renews();
    assert!(
        sent.iter()
            .all(|renew| renew.items[0].token == lock.token().value().get())
    );
}

#[tokio::test]
async fn the_deadline_counts_from_the_first_attempt_and_not_from_a_retry() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0..2) => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    let options = Options::default().attempt_timeout(Duration::from_millis(200));
    let client = Client::connect([&node.address], options).unwrap();
    let before = client.now();
    let lock = hold(&client, "jobs", 30_000).await;
    let after = client.now();
    let safe_until = lock.safe_until().unwrap();
    assert!(before.plus(30 * SECOND) <= safe_until);
    // Timeouts of 200 and 400 ms lie between the first attempt and the answered one.
    assert!(safe_until.plus(Duration::from_millis(600)) <= after.plus(30 * SECOND));
}

#[tokio::test]
async fn a_grant_with_an_unknown_start_has_no_deadline_before_its_renewal() {
    for from_queue in [true, false] {
        let answer = Arc::new(Notify::new());
        let signal = Arc::clone(&answer);
        let node = FakeNode::start(move |call, _| match call {
            "acquire" if from_queue => Action::GrantFromQueue,
            "acquire" => Action::Replay,
            "renew" => Action::After(Arc::clone(&signal), Box::new(Action::Answer)),
            _ => Action::Answer,
        })
        .await;
        let client = client(&node);
        let lock = client.keep_alive(crate::acquire_grant(&client).await);
        // The token is available immediately, and the renewal is sent immediately.
        assert!(lock.token().value().get() > 0);
        wait_until("the lease is renewed", || node.count("renew") == 1).await;
        assert_eq!(
            (lock.safe_until(), lock.remaining()),
            (None, Duration::ZERO)
        );
        assert!(lock.check().is_ok());
        let before = client.now();
        answer.notify_one();
        let claimed = in_time(lock.claimed()).await.unwrap();
        assert_eq!(lock.safe_until(), Some(claimed));
        assert!(
            claimed <= before.plus(30 * SECOND),
            "the deadline counts from the send of the renewal"
        );
    }
}

#[tokio::test]
async fn a_hold_renews_a_late_grant_before_it_returns() {
    let clock = ManualClock::new();
    let node_clock = Arc::clone(&clock);
    let node = FakeNode::start(move |call, before| {
        if (call, before) == ("acquire", 0) {
            node_clock.advance(10 * SECOND);
        }
        Action::Answer
    })
    .await;
    let lock = hold(&client_on(clock, &node), "jobs", 30_000).await;
    assert_eq!(lock.remaining(), 30 * SECOND);
}

#[tokio::test]
async fn a_denied_renewal_loses_only_its_lease() {
    // The node denies the batch, and then the first half that arrives.
    let node = FakeNode::start(|call, before| match (call, before) {
        ("renew", 2) => Action::Answer,
        ("renew", _) => Action::Fail(Failure::new(Reason::PermissionDenied, "no permission")),
        _ => Action::Answer,
    })
    .await;
    let clock = ManualClock::new();
    let client = client_on(clock.clone(), &node);
    let locks = [
        hold(&client, "a", 30_000).await,
        hold(&client, "b", 30_000).await,
    ];
    clock.advance(10 * SECOND);
    wait_until("one lease is renewed", || {
        locks.iter().any(|lock| lock.remaining() == 30 * SECOND)
    })
    .await;
    let sizes: Vec<_> = node.renews().iter().map(|call| call.items.len()).collect();
    assert_eq!(sizes, [2, 1, 1]);
    clock.advance(20 * SECOND);
    assert_eq!(locks.iter().filter(|lock| lock.check().is_ok()).count(), 1);
}

#[tokio::test]
async fn two_hundred_leases_share_a_few_messages() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let clock = ManualClock::new();
    let client = client_on(clock.clone(), &node);
    let mut locks = Vec::new();
    for number in 0..200 {
        locks.push(hold(&client, &format!("jobs/{number}"), 30_000).await);
        clock.advance(Duration::from_millis(1));
    }
    for round in 1..=3_usize {
        let known: Vec<_> = locks.iter().map(|lock| lock.safe_until()).collect();
        clock.advance(10 * SECOND);
        for (lock, known) in locks.iter().zip(known) {
            in_time(lock.safe_until_changed(known)).await.unwrap();
        }
        assert!(
            node.count("renew") <= round + 1,
            "{} messages",
            node.count("renew")
        );
    }
    assert!(locks.iter().all(|lock| lock.check().is_ok()));
}

#[tokio::test]
async fn while_held_drops_its_work_when_the_lock_is_lost() {
    let node = FakeNode::start_with("renew", || Action::NoAnswer).await;
    let clock = ManualClock::new();
    let lock = hold(&client_on(clock.clone(), &node), "jobs", 30_000).await;
    assert_eq!(lock.while_held(async { 7 }).await.unwrap(), 7);
    let never = lock.while_held(std::future::pending::<()>());
    let (outcome, ()) = tokio::join!(in_time(never), async { clock.advance(30 * SECOND) });
    assert!(outcome.is_err());
    // After the loss, the work is not even started.
    let work = lock.while_held(async { panic!("the work started after the lock was lost") });
    assert!(in_time(work).await.is_err());
    wait_lost(&lock).await;
}

#[tokio::test]
async fn running_out_completes_before_the_lock_is_lost() {
    let node = FakeNode::start_with("renew", || Action::NoAnswer).await;
    let clock = ManualClock::new();
    let lock = hold(&client_on(clock.clone(), &node), "jobs", 30_000).await;
    let running_out = tokio::spawn(lock.running_out(5 * SECOND));
    clock.advance(24 * SECOND);
    wait_until("the lease is renewed", || node.count("renew") > 0).await;
    assert!(!running_out.is_finished());
    clock.advance(SECOND);
    in_time(running_out).await.unwrap();
    assert!(lock.check().is_ok(), "the lock is still held");
}
