//! The first waiter of a semaphore watches its slots. The clock moves only on request, so no list is due by chance.

use std::sync::Arc;

use fencepost::{HeldLock, HoldError};
use fencepost_proto::v1::WatchEventKind::{self, Expired, Granted, Released, Superseded};
use fencepost_proto::v1::{WatchEvent, watch_request::What};
use fencepost_testing::fake::watch::{Step, event};
use fencepost_testing::fake::{Action, FakeNode, grant};
use tokio::task::JoinHandle;

use super::{ManualClock, client_on, in_time};
use crate::LONG_TIMEOUT;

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
