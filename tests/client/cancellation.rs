//! Acquires whose future is dropped are withdrawn.

use std::collections::BTreeSet;
use std::time::Duration;

use fencepost::grant::LeftHow;
use fencepost::{AcquireOutcome, Client, Options, WithdrawOutcome};
use fencepost_testing::{
    fake::{Action, FakeNode, client},
    waiting::wait_until,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;

use crate::{LONG_TIMEOUT, acquire, acquire_grant, waiting_request};

const HOUR: Duration = Duration::from_secs(3_600);

async fn finish(client: &Client) {
    let result = tokio::time::timeout(LONG_TIMEOUT, client.finish()).await;
    result.expect("all withdrawals finish in time");
}

/// A node where requests wait in the queue, and which responds to withdrawals with this action.
async fn node_with_queue(on_withdraw: impl Fn() -> Action + Send + Sync + 'static) -> FakeNode {
    FakeNode::start(move |call, before| match (call, before) {
        ("acquire", 0) => Action::CloseStream,
        ("acquire", _) => Action::Wait,
        ("withdraw", _) => on_withdraw(),
        _ => Action::Answer,
    })
    .await
}

#[tokio::test]
async fn a_dropped_wait_leaves_the_queue() {
    let node = node_with_queue(|| Action::Answer).await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let mut request = waiting_request(&client, HOUR);
    tokio::select! {
        outcome = client.acquire_with(&mut request) => panic!("expected no outcome, got {outcome:?}"),
        () = wait_until("the request is in the queue again", || node.count("acquire") == 2) => {}
    }
    finish(&client).await;
    let (sends, withdraws) = (node.acquires(), node.withdraws());
    assert_eq!(withdraws.len(), 1);
    let (sent, left) = (&sends[1], &withdraws[0]);
    assert_eq!(
        (&left.resource, &left.holder),
        (&sent.resource, &sent.holder)
    );
    assert_eq!(
        (&left.request_id, left.attempt, &left.asked_at),
        (&sent.request_id, 2, &sent.asked_at)
    );
    assert!(node.releases().is_empty());

    // The withdrawal used up the request id, so the next call is another request.
    node.configure(|node| node.script = Box::new(|_, _| Action::GrantFromQueue));
    client.acquire_with(&mut request).await.unwrap();
    let next = node.acquires().pop().unwrap();
    assert_ne!(next.request_id, sent.request_id);
    assert_eq!((next.attempt, next.wait_ms), (1, 3_600_000));
}

#[tokio::test]
async fn a_grant_that_precedes_the_withdrawal_is_released() {
    let node = node_with_queue(|| Action::GrantFromQueue).await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let mut request = waiting_request(&client, HOUR);
    tokio::select! {
        outcome = client.acquire_with(&mut request) => panic!("expected no outcome, got {outcome:?}"),
        () = wait_until("the request is in the queue again", || node.count("acquire") == 2) => {}
    }
    finish(&client).await;
    assert_eq!(node.releases().len(), 1);
}

#[tokio::test]
async fn a_withdrawal_is_retried_through_an_election() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", _) => Action::Wait,
        ("withdraw", 0..3) => Action::CloseStream,
        _ => Action::Answer,
    })
    .await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let mut request = waiting_request(&client, HOUR);
    tokio::select! {
        outcome = client.acquire_with(&mut request) => panic!("expected no outcome, got {outcome:?}"),
        () = wait_until("the request is in the queue", || node.count("acquire") == 1) => {}
    }
    finish(&client).await;
    assert_eq!(node.count("withdraw"), 4);
}

#[tokio::test]
async fn an_acquire_without_a_wait_is_withdrawn_too() {
    let node = FakeNode::start(|call, _| match call {
        "acquire" => Action::NoAnswer,
        "withdraw" => Action::GrantFromQueue,
        _ => Action::Answer,
    })
    .await;
    let options = Options::default()
        .attempt_timeout(LONG_TIMEOUT)
        .timeout(LONG_TIMEOUT);
    let client = Client::connect([&node.address], options).unwrap();
    tokio::select! {
        outcome = acquire(&client) => panic!("expected no outcome, got {outcome:?}"),
        () = wait_until("the request was sent", || node.count("acquire") == 1) => {}
    }
    finish(&client).await;
    assert_eq!(node.releases().len(), 1);
}

#[tokio::test]
async fn a_request_that_was_never_sent_is_not_withdrawn() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    drop(acquire(&client));
    let mut request = waiting_request(&client, HOUR);
    let outcome = client.withdraw(&mut request).await.unwrap();
    assert_eq!(outcome, WithdrawOutcome::LeftQueue(LeftHow::Withdrawn));
    finish(&client).await;
    acquire_grant(&client).await;
    assert_eq!(node.count("withdraw"), 0);
}

#[tokio::test]
async fn a_request_that_was_granted_can_be_withdrawn() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", _) | ("withdraw", 0) => Action::GrantFromQueue,
        _ => Action::Answer,
    })
    .await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let mut request = waiting_request(&client, HOUR);
    let AcquireOutcome::Granted(_) = client.acquire_with(&mut request).await.unwrap() else {
        panic!("the script grants it")
    };
    let outcome = client.withdraw(&mut request).await.unwrap();
    let WithdrawOutcome::Granted(grant) = outcome else {
        panic!("expected a grant, got {outcome:?}")
    };
    assert_eq!(grant.safe_until(), None);
    let outcome = client.withdraw(&mut request).await.unwrap();
    assert_eq!(outcome, WithdrawOutcome::LeftQueue(LeftHow::Withdrawn));
    let withdraws = node.withdraws();
    assert_eq!(withdraws[0], withdraws[1]);
}

#[tokio::test]
async fn acquires_dropped_at_any_time_leave_no_grant_and_no_task() {
    // As in redisson#7272: an interruption between grant and renewal left a permanent lock.
    let node = FakeNode::start(|call, before| match (call, before % 4) {
        ("acquire", 0) => Action::Wait,
        ("acquire", 1) if before % 100 == 1 => Action::CloseStream,
        ("withdraw", 2) => Action::GrantFromQueue,
        _ => Action::Answer,
    })
    .await;
    let client = Client::connect([&node.address], Options::default()).unwrap();
    acquire_grant(&client).await;
    let tasks = || {
        tokio::runtime::Handle::current()
            .metrics()
            .num_alive_tasks()
    };
    let before = tasks();
    let mut rng = StdRng::seed_from_u64(7_272);
    let mut calls = JoinSet::new();
    for number in 0..5_000 {
        let client = client.clone();
        let polls = rng.random_range(0..200);
        calls.spawn(async move {
            let wait = if number % 2 == 0 {
                HOUR
            } else {
                Duration::ZERO
            };
            let mut request = waiting_request(&client, wait);
            let mut call = std::pin::pin!(client.acquire_with(&mut request));
            for _ in 0..polls {
                tokio::select! {
                    biased;
                    outcome = &mut call => return outcome.is_ok(),
                    () = tokio::task::yield_now() => {}
                }
            }
            false
        });
        if number % 64 == 0 {
            tokio::task::yield_now().await;
        }
    }
    let mut completed = 0;
    while let Some(call) = calls.join_next().await {
        completed += usize::from(call.unwrap());
    }
    assert!(
        completed > 0 && completed < 5_000,
        "{completed} calls completed"
    );
    finish(&client).await;
    let withdraws = node.withdraws();
    let withdrawn_ids: BTreeSet<_> = withdraws
        .iter()
        .map(|withdraw| &withdraw.request_id)
        .collect();
    assert!(!withdrawn_ids.is_empty() && withdrawn_ids.len() <= 5_000 - completed);
    wait_until("no task is left", || tasks() <= before).await;
}
