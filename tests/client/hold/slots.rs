//! The callback for a slot beyond the own number. `tests/cases` has the other rules of semaphores.

use std::sync::{Arc, Mutex};

use fencepost_testing::fake::{Action, FakeNode, grant};

use super::{client, in_time};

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
