//! Mistakes of the application, and the errors that explain them.

use fencepost_testing::stream_proxy::StreamProxy;
use serde_json::{Value, json};
use tonic::Code;

use super::caller::{Caller, SIDES, Side, assert_mentions};
use crate::languages::{
    commands::{KEEP, LONG, assert_invalid, unique},
    driver::Driver,
    fixture::{Backend, Fixture},
};

pub(super) async fn bad_arguments_cause_no_call(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &StreamProxy,
) {
    // The limit counts neither bytes nor units of UTF-16.
    let longest = "\u{1f512}".repeat(149);
    let too_long = json!({"resource": format!("{longest}x")});
    let mut mistakes = vec![(
        Side::Shared,
        json!({"at_least_ms": 1_000}),
        "at_least",
        "shared",
    )];
    for side in SIDES {
        mistakes.extend([
            (side, too_long.clone(), "resource", "149"),
            (side, json!({"resource": ""}), "resource", ""),
            (side, json!({"owner": "job-7"}), "owner", "order"),
            (side, json!({"wait_ms": 86_400_001}), "wait", ""),
        ]);
    }
    let before = proxy.traffic().single_calls;
    for (side, fields, field, reason) in mistakes {
        let caller = Caller::new(fixture, side);
        caller.request_with(fields);
        let error = driver.expect_error(&caller.id, "invalid").await;
        assert_invalid(&error, field);
        assert_mentions(&error, reason);
        assert_eq!(proxy.traffic().single_calls, before, "{error}");
    }
    for side in SIDES {
        let caller = Caller::new(fixture, side);
        caller.request_with(json!({"resource": longest}));
        caller.expect_held().await;
        driver.release_held(&caller.id).await;
    }
}

/// It must be the driver's first use of a shared lock.
pub(super) async fn likely_mistakes_cause_one_warning(fixture @ Fixture { driver, .. }: &Fixture) {
    const MINIMUM: &str = "blocks all shared holders";
    const SLASH: &str = "ends with a slash";
    let hold = async |side, fields| {
        let caller = Caller::new(fixture, side);
        caller.request_with(fields);
        caller.expect_held().await;
        driver.release_held(&caller.id).await;
    };
    for side in SIDES {
        hold(side, json!({})).await;
    }
    assert_eq!([MINIMUM, SLASH].map(|text| driver.warnings(text)), [0, 0]);
    for side in SIDES {
        hold(Side::Exclusive, json!({"at_least_ms": 100})).await;
        hold(side, json!({"resource": format!("{}/", unique("catalog"))})).await;
    }
    for text in [MINIMUM, SLASH] {
        driver.wait_for_warning(text).await;
        assert_eq!(driver.warnings(text), 1, "{text}");
    }
}

pub(in crate::languages) async fn a_holder_cannot_detach(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
    side: Side,
) {
    let caller = Caller::new(fixture, side);
    caller.hold().await;
    driver.send_with("detach", &caller.id, json!({"keep_ms": KEEP.as_millis()}));
    let event = driver.next(&caller.id).await;
    assert_ne!(event["event"], "detached", "a ticket would break the order");
    assert_invalid(&event, "lease");
    // The exclusive value has no such method, so that error is the driver's.
    if side == Side::Shared {
        assert_mentions(&event, "order");
    }
    driver.release_held(&caller.id).await;
}

/// `worker` may only hold the slots of the lock `name`, and `maintainer` all its resources.
pub(in crate::languages) async fn a_worker_needs_the_right_to_read(
    worker: &Driver,
    maintainer: &Driver,
    name: &str,
) {
    let fields = json!({"resource": name, "ttl_ms": LONG.as_millis(), "wait_ms": LONG.as_millis()});
    worker.send_with("hold_shared", name, fields.clone());
    expect_missing_right(worker, name, name, "read").await;
    // It would wait for a grant that the worker has left behind.
    maintainer.send_with("hold_exclusive", name, fields);
    maintainer.expect(name, "held_all").await;
    maintainer.release_held(name).await;
}

/// The driver may hold no resource of the lock `name`. The node's own advice, a rule for one slot, would not help.
pub(in crate::languages) async fn a_denied_hold_names_the_prefix(driver: &Driver, name: &str) {
    for command in ["hold_shared", "hold_exclusive"] {
        let fields =
            json!({"resource": name, "ttl_ms": LONG.as_millis(), "wait_ms": LONG.as_millis()});
        driver.send_with(command, command, fields);
        let error = expect_missing_right(driver, command, name, "hold").await;
        assert_eq!(error["effect"], false, "{error}");
    }
}

pub(super) async fn expect_missing_right(
    driver: &Driver,
    id: &str,
    name: &str,
    right: &str,
) -> Value {
    let error = driver.expect_failure(id, false).await;
    assert_eq!(error["code"], Code::PermissionDenied as i32, "{error}");
    assert_mentions(&error, &format!("{right} = [\"{name}/\"]"));
    error
}
