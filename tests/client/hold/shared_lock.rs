//! Shared locks, with responses that real nodes rarely send. `tests/system/cluster/languages` tests the order.

use std::sync::Arc;
use std::time::Duration;

use fencepost::grant::{EndedHow, Ttl};
use fencepost::{Client, HoldError, HoldExclusive};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1::WatchEventKind::{Released, RevocationPending, Revoked};
use fencepost_proto::v1::{self, WatchEvent};
use fencepost_testing::fake::watch::{Step, event};
use fencepost_testing::fake::{Action, FakeNode, grant};
use fencepost_testing::waiting::wait_until;
use tokio::sync::Notify;

use super::{ManualClock, client_on, in_time};

const HOUR: Duration = Duration::from_secs(3_600);

/// A client whose clock stands still, so that only the hold itself renews.
fn client(node: &FakeNode) -> Client {
    client_on(ManualClock::new(), node)
}

/// An exclusive hold that waits for a shared grant with token 5.
fn behind_a_worker(client: &Client, node: &FakeNode) -> HoldExclusive {
    node.configure(|node| node.grants = vec![grant("catalog/shared/7", "worker", 5)]);
    client
        .hold_exclusive(&"catalog".parse().unwrap())
        .wait(HOUR)
}

fn is_revoked(error: &HoldError) -> bool {
    matches!(error, HoldError::Ended { grant, .. } if grant.how == EndedHow::Revoked)
}

#[tokio::test]
async fn a_refusal_names_the_earliest_slot_even_if_its_lease_has_run_out() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let slots = [("01", 1), ("256", 2), ("3", 6), ("9", 5)];
    let grants = slots.map(|(slot, token)| v1::Grant {
        remaining_ms: 0,
        ..grant(&format!("catalog/shared/{slot}"), slot, token)
    });
    node.configure(|node| node.grants = grants.to_vec());
    let hold = client(&node).hold_exclusive(&"catalog".parse().unwrap());
    let message = in_time(hold).await.unwrap_err().to_string();
    assert!(message.starts_with("catalog is held by 9 "), "{message}");
    assert_eq!(node.count("watch"), 0);
}

#[tokio::test]
async fn a_dropped_waiter_releases_its_grant_without_a_minimum_hold() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let hold = behind_a_worker(&client(&node), &node)
        .at_least(Ttl::default())
        .keep_after_failure();
    let waiter = tokio::spawn(hold.into_future());
    wait_until("the caller watches", || node.count("watch") > 0).await;
    waiter.abort();
    wait_until("it releases", || node.count("release") > 0).await;
    assert_eq!(node.count("renew"), 0);
}

#[tokio::test]
async fn a_revocation_in_the_message_that_ends_the_wait_is_a_loss() {
    for kind in [Revoked, RevocationPending] {
        let node = FakeNode::start_with("watch", move || {
            let mut events: Vec<WatchEvent> = vec![event(Released, 5)];
            // The caller's token depends on the number of calls before its own.
            events.extend((10..100).map(|token| event(kind, token)));
            Action::Watch(vec![Step::Send(100, events)])
        })
        .await;
        let hold = behind_a_worker(&client(&node), &node);
        let error = in_time(hold).await.unwrap_err();
        assert!(is_revoked(&error), "{error}");
        assert!(node.watches()[0].pending_revocations);
    }
}

#[tokio::test]
async fn a_wait_that_a_read_ends_is_confirmed_by_a_renewal() {
    let node = FakeNode::start(|call, _| match call {
        "watch" => Action::NoAnswer,
        "renew" => Action::Ended(v1::EndedHow::Revoked),
        _ => Action::Answer,
    })
    .await;
    let waiter = tokio::spawn(behind_a_worker(&client(&node), &node).into_future());
    wait_until("the caller watches", || node.count("watch") > 0).await;
    node.configure(|node| node.grants.clear());
    let error = in_time(waiter).await.unwrap().unwrap_err();
    assert!(is_revoked(&error), "{error}");
}

#[tokio::test]
async fn a_waiter_that_was_suspended_for_its_lease_starts_again() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("watch", 1) => Action::Watch(vec![Step::Send(100, vec![event(Released, 5)])]),
        _ => Action::Answer,
    })
    .await;
    let clock = ManualClock::new();
    let hold = behind_a_worker(&client_on(clock.clone(), &node), &node);
    let waiter = tokio::spawn(hold.into_future());
    wait_until("the caller watches", || node.count("watch") > 0).await;
    clock.advance(HOUR / 2);
    let held = in_time(waiter).await.unwrap().unwrap();
    held.check().unwrap();
    assert_eq!(node.acquires().last().unwrap().wait_ms, 1_800_000);
    assert_eq!(node.count("renew"), 0);
}

#[tokio::test]
async fn the_empty_list_of_a_new_cluster_starts_no_work() {
    let signal = Arc::new(Notify::new());
    let granted = signal.clone();
    let grant_later = move || Action::After(granted.clone(), Box::new(Action::Answer));
    let node = FakeNode::start_with("acquire", grant_later).await;
    let client = super::client(&node);
    let waiter = tokio::spawn(
        client
            .hold_exclusive(&"catalog".parse().unwrap())
            .into_future(),
    );
    wait_until("the old cluster grants", || node.count("acquire") > 0).await;
    node.configure(|node| (node.cluster, node.floor) = (2, 1 << 40));
    signal.notify_one();
    let error = in_time(waiter).await.unwrap().unwrap_err();
    assert!(matches!(error, HoldError::Ended { .. }), "{error}");
}

#[tokio::test]
async fn a_failed_read_has_an_effect_if_its_grant_cannot_be_released() {
    let node = FakeNode::start(|call, _| match call {
        "inspect" => Action::Fail(Failure::new(Reason::PermissionDenied, "no")),
        "release" => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    let hold = client(&node).hold_shared(&"catalog".parse().unwrap());
    let error = in_time(hold).await.unwrap_err();
    assert!(
        error.to_string().contains(r#"read = ["catalog/"]"#),
        "{error}"
    );
    assert!(matches!(&error, HoldError::Failed(error) if error.can_have_had_effect()));
}

#[tokio::test]
async fn a_shared_caller_queues_after_four_lost_races() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0..4) => Action::HeldByOther,
        _ => Action::Answer,
    })
    .await;
    let held = (0..255).map(|slot| grant(&format!("catalog/shared/{slot}"), "other", 5));
    node.configure(|node| node.grants = held.collect());
    let hold = client(&node).hold_shared(&"catalog".parse().unwrap());
    let lock = in_time(hold.wait(HOUR)).await.unwrap();
    assert_eq!(lock.resource().as_str(), "catalog/shared/255");
    let waits: Vec<_> = node.acquires().iter().map(|sent| sent.wait_ms).collect();
    assert_eq!(waits, [0, 0, 0, 0, 3_600_000]);
}
