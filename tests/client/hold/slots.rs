//! What a hold of a slot does when calls fail. `tests/system/cluster/languages` tests semaphores with real nodes.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use fencepost::HoldError;
use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::fake::{self, Action, FakeNode, grant};
use fencepost_testing::waiting::wait_until;
use tonic::Status;

use super::{ManualClock, client, client_on, in_time};
use crate::LONG_TIMEOUT;

fn requested(node: &FakeNode) -> Vec<String> {
    let mut resources: Vec<_> = node
        .acquires()
        .into_iter()
        .map(|sent| sent.resource)
        .collect();
    resources.dedup();
    resources
}

#[tokio::test]
async fn a_slot_that_was_taken_after_the_list_is_skipped() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0) => Action::HeldByOther,
        _ => Action::Answer,
    })
    .await;
    node.configure(|node| node.grants = vec![grant("pool/slots/1", "other", 5)]);
    let slot = in_time(client(&node).hold_slot(&"pool".parse().unwrap(), 3)).await;
    assert_eq!(slot.unwrap().resource().as_str(), "pool/slots/2");
    assert_eq!(requested(&node), ["pool/slots/0", "pool/slots/2"]);
}

#[tokio::test]
async fn a_caller_that_keeps_losing_races_queues() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0..4) => Action::HeldByOther,
        _ => Action::Answer,
    })
    .await;
    let hold = client(&node).hold_slot(&"pool".parse().unwrap(), 64);
    let _slot = in_time(hold.wait(LONG_TIMEOUT)).await.unwrap();
    let tried = node.acquires().into_iter().map(|sent| sent.resource);
    let tried: Vec<_> = tried.collect();
    assert_eq!(tried[0], "pool/slots/0");
    // Three random slots are all the lowest one in 1 of 262,144 runs.
    assert_ne!(tried[1..4], ["pool/slots/0"; 3]);
    assert_eq!(tried[4..], ["pool/slots/queue", "pool/slots/0"]);
    assert_eq!(node.count("watch"), 0);
}

#[tokio::test]
async fn a_waiter_at_its_limit_of_grants_keeps_waiting() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0..4) => Action::HeldByOther,
        ("acquire", 4) => Action::Wait,
        ("acquire", 5) => Action::Fail(Failure::new(Reason::Limit, "max_grants")),
        _ => Action::Answer,
    })
    .await;
    let hold = client(&node).hold_slot(&"pool".parse().unwrap(), 64);
    let _slot = in_time(hold.wait(LONG_TIMEOUT)).await.unwrap();
    let tried = ["pool/slots/queue", "pool/slots/0"];
    assert!(requested(&node).ends_with(&tried.map(str::to_owned)));
    assert_eq!(node.acquires().len(), 7);
}

#[tokio::test]
async fn no_other_slot_is_tried_after_an_unknown_outcome() {
    let node = FakeNode::start_with("acquire", || Action::NoAnswer).await;
    let client = fake::client(&[&node.address], Duration::from_secs(2));
    let hold = client.hold_slot(&"pool".parse().unwrap(), 3);
    let error = in_time(hold.wait(LONG_TIMEOUT)).await.unwrap_err();
    assert!(matches!(&error, HoldError::Failed(error) if error.can_have_had_effect()));
    client.finish().await;
    assert_eq!(requested(&node), ["pool/slots/0"]);
    assert!(!node.withdraws().is_empty());
}

#[tokio::test]
async fn a_wait_outlasts_an_outage_that_is_longer_than_the_timeout() {
    let is_down = Arc::new(Mutex::new(true));
    let script = Arc::clone(&is_down);
    let node = FakeNode::start(move |call, _| match call {
        "list" if *script.lock().unwrap() => Action::ProxyStatus(Status::unavailable("down")),
        _ => Action::Answer,
    })
    .await;
    let client = fake::client(&[&node.address], Duration::from_secs(2));
    let hold = client.hold_slot(&"pool".parse().unwrap(), 1);
    let waiter = tokio::spawn(hold.clone().wait(LONG_TIMEOUT).into_future());
    for _ in 0..2 {
        let error = in_time(hold.clone()).await.unwrap_err();
        assert!(matches!(error, HoldError::Failed(_)), "{error}");
    }
    *is_down.lock().unwrap() = false;
    let slot = in_time(waiter).await.unwrap().unwrap();
    assert_eq!(slot.resource().as_str(), "pool/slots/0");
}

#[tokio::test]
async fn a_slot_beyond_the_own_number_is_reported_once() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let held = ["0", "1", "64", "02"].map(|slot| grant(&format!("pool/slots/{slot}"), "other", 5));
    node.configure(|node| node.grants = held.to_vec());
    for (slots, expected) in [(1, &["pool/slots/1"][..]), (2, &[])] {
        let reported = Arc::new(Mutex::new(Vec::new()));
        let report = Arc::clone(&reported);
        let hold = client(&node).hold_slot(&"pool".parse().unwrap(), slots);
        let hold = hold.on_excess_slot(move |slot| report.lock().unwrap().push(slot.to_string()));
        let error = in_time(hold.wait(crate::SHORT_TIMEOUT)).await;
        let message = error.unwrap_err().to_string();
        assert!(
            message.starts_with("the request for pool left"),
            "{message}"
        );
        assert_eq!(*reported.lock().unwrap(), expected);
    }
}

#[tokio::test]
async fn a_waiter_behind_its_own_client_reads_nothing_until_the_other_has_left() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 1) => Action::Wait,
        _ => Action::Answer,
    })
    .await;
    node.configure(|node| node.grants = vec![grant("pool/slots/0", "other", 5)]);
    let hold = client_on(ManualClock::new(), &node).hold_slot(&"pool".parse().unwrap(), 1);
    let start = || tokio::spawn(hold.clone().wait(LONG_TIMEOUT).into_future());
    let reads = || node.count("list") + node.count("inspect");
    let first = start();
    wait_until("the first waiter watches", || node.count("watch") > 0).await;
    let before = reads();
    let mut second = start();
    wait_until("the second one queues", || node.count("acquire") > 1).await;
    let three_pauses = tokio::time::timeout(Duration::from_millis(300), &mut second);
    three_pauses.await.unwrap_err();
    assert_eq!(reads(), before);
    first.abort();
    wait_until("it asks for its position", || reads() > before).await;
}
