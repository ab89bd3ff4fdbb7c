//! The first waiter of a semaphore watches its slots. The clock moves only on request, so no list is due by chance.

use std::sync::Arc;
use std::time::Duration;

use fencepost::{HeldLock, HoldError};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1::WatchEventKind::{self, Expired, Granted, Released, Superseded};
use fencepost_proto::v1::{WatchEvent, watch_request::What};
use fencepost_testing::fake::watch::{Step, event};
use fencepost_testing::fake::{Action, FakeNode, grant};
use fencepost_testing::waiting::wait_until;
use tokio::task::JoinHandle;
use tonic::Status;

use super::{ManualClock, client_on, in_time};
use crate::LONG_TIMEOUT;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

fn change(kind: WatchEventKind, slot: &str) -> WatchEvent {
    WatchEvent {
        resource: format!("pool/slots/{slot}"),
        ..event(kind, 5)
    }
}

/// Waits for one of two held slots.
fn start_waiter(node: &FakeNode) -> (Arc<ManualClock>, JoinHandle<Result<HeldLock, HoldError>>) {
    let held = ["pool/slots/0", "pool/slots/1"].map(|slot| grant(slot, "other", 5));
    node.configure(|node| node.grants = held.to_vec());
    let clock = ManualClock::new();
    let hold = client_on(clock.clone(), node).hold_slot(&"pool".parse().unwrap(), 2);
    (clock, tokio::spawn(hold.wait(LONG_TIMEOUT).into_future()))
}

#[tokio::test]
async fn a_slot_that_becomes_free_is_taken_without_a_list() {
    let node = FakeNode::start_with("watch", || {
        let others = ["2", "00", "queue"].map(|name| change(Released, name));
        Action::Watch(vec![
            // The list is newer than this.
            Step::Send(1, vec![change(Released, "0")]),
            Step::Send(100, vec![change(Superseded, "0"), change(Granted, "0")]),
            Step::Send(101, others.to_vec()),
            Step::Send(102, vec![change(Expired, "1")]),
        ])
    })
    .await;
    let slot = in_time(start_waiter(&node).1).await.unwrap().unwrap();
    assert_eq!(slot.resource().as_str(), "pool/slots/1");
    let watch = &node.watches()[0];
    assert_eq!(watch.what, Some(What::Prefix("pool/slots/".to_owned())));
    assert!(watch.after.as_ref().unwrap().index > 10);
}

#[tokio::test]
async fn a_watching_waiter_lists_after_a_lost_race_and_then_once_a_second() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("watch", _) => Action::Watch(vec![Step::Send(100, vec![change(Released, "0")])]),
        ("acquire", 1) => Action::HeldByOther,
        _ => Action::Answer,
    })
    .await;
    let (clock, mut waiter) = start_waiter(&node);
    // While the queue lock is on the way, each inspection adds a list.
    let has_listed = || node.count("list") >= 3 + node.count("inspect");
    wait_until("the waiter lists again", has_listed).await;
    node.configure(|node| node.grants.clear());
    clock.advance(9 * POLL_INTERVAL);
    let early = tokio::time::timeout(POLL_INTERVAL, &mut waiter).await;
    assert!(early.is_err(), "{early:?}");
    clock.advance(POLL_INTERVAL);
    let _slot = in_time(waiter).await.unwrap().unwrap();
    assert_eq!(node.count("watch"), 1);
}

#[tokio::test]
async fn a_waiter_whose_watch_fails_polls_and_opens_no_other() {
    let failures: [fn() -> Action; 4] = [
        || Action::NoAnswer,
        || Action::Fail(Failure::new(Reason::PermissionDenied, "no")),
        || Action::ProxyStatus(Status::unavailable("no streams")),
        || Action::Watch(vec![Step::Send(100, Vec::new()), Step::Close]),
    ];
    for failure in failures {
        let node = FakeNode::start_with("watch", failure).await;
        let (clock, waiter) = start_waiter(&node);
        wait_until("the watch arrives", || node.count("watch") > 0).await;
        let lists = node.count("list");
        clock.advance(POLL_INTERVAL);
        wait_until("the waiter polls", || node.count("list") > lists).await;
        node.configure(|node| node.grants.clear());
        clock.advance(POLL_INTERVAL);
        let _slot = in_time(waiter).await.unwrap().unwrap();
        assert_eq!(node.count("watch"), 1);
    }
}
