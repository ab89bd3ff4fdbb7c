//! Shared locks, with responses that real nodes rarely send. `tests/system/cluster/languages` tests the order.

use std::sync::Arc;
use std::time::Duration;

use fencepost::{Client, HoldError, HoldExclusive};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1;
use fencepost_proto::v1::WatchEventKind::Released;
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
