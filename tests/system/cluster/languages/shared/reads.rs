//! When a caller reads the other side, and what it concludes from a read.

use std::time::Duration;

use fencepost_proto::{
    failure::Reason,
    v1::{InspectRequest, ListRequest, WatchRequest},
};
use fencepost_testing::{
    proxied_calls::{CallFault, ProxiedCalls},
    proxy::Direction::{Requests, Responses},
    stream_proxy::StreamProxy,
    waiting::wait_until,
};
use serde_json::json;
use tokio::time::sleep;

use super::{
    arguments::expect_missing_right,
    caller::{Caller, PAUSE, Side, refusal, token_of},
};
use crate::languages::{
    commands::{LONG, NO_WAIT},
    fixture::Fixture,
    trials::meets_deadline,
};

pub(super) async fn a_free_hold_is_a_grant_and_then_a_read(
    fixture: &Fixture,
    proxy: &StreamProxy,
    side: Side,
) {
    let calls = proxy.calls();
    meets_deadline("a free hold without a retry", async || {
        let caller = Caller::new(fixture, side);
        let (method, target) = caller.read();
        let before = proxy.traffic().single_calls;
        for resource in side.resources(&caller.name) {
            calls.inject("Acquire", &resource, CallFault::Hold(Responses));
        }
        caller.request(LONG);
        caller.wait_for_grant().await;
        sleep(PAUSE).await;
        assert_eq!(calls.count(method, &target), 0, "reads before the grant");
        calls.heal();
        caller.expect_held().await;
        assert!(calls.count(method, &target) > 0, "it works without a read");
        fixture.driver.release_held(&caller.id).await;
        match proxy.traffic().single_calls - before {
            3 => Ok(()),
            count => Err(format!("the hold and its release took {count} calls")),
        }
    })
    .await;
}

/// The other side gets a grant while the caller's Acquire is on its way.
pub(in crate::languages) async fn a_grant_just_before_is_seen(
    fixture: &Fixture,
    calls: &ProxiedCalls,
    side: Side,
) {
    let caller = Caller::new(fixture, side);
    let resources = side.resources(&caller.name);
    for resource in &resources {
        calls.inject("Acquire", resource, CallFault::Hold(Requests));
    }
    caller.request(NO_WAIT);
    wait_until("the caller asks for a grant", || {
        resources
            .iter()
            .any(|resource| calls.count("Acquire", resource) > 0)
    })
    .await;
    fixture.occupy(&caller.blocker()).await;
    for resource in &resources {
        calls.heal_only("Acquire", resource);
    }
    let event = fixture.driver.next(&caller.id).await;
    assert_ne!(
        event["event"],
        side.held(),
        "it works beside an earlier holder"
    );
    assert_eq!(event["event"], "not_acquired", "{event}");
}

/// The other side gets a grant while the caller's read is on its way. If both sides waited, that would be a deadlock.
pub(in crate::languages) async fn a_grant_just_after_is_ignored(
    fixture: &Fixture,
    calls: &ProxiedCalls,
    side: Side,
) {
    let caller = Caller::new(fixture, side);
    let (method, target) = caller.read();
    calls.inject(method, &target, CallFault::Hold(Requests));
    caller.request(PAUSE);
    caller.wait_for_grant().await;
    fixture.occupy(&caller.blocker()).await;
    // The first read may outlast the wait.
    sleep(PAUSE).await;
    calls.heal_only(method, &target);
    let event = fixture.driver.next(&caller.id).await;
    assert_ne!(
        event["event"], "not_acquired",
        "it waits for a higher token"
    );
    assert_eq!(event["event"], side.held(), "{event}");
}

/// Each page has one grant. That of the first page ends before the second page is read.
pub(super) async fn all_pages_count(fixture: &Fixture, calls: &ProxiedCalls) {
    meets_deadline("a release between two pages", async || {
        let caller = Caller::blocked(fixture, Side::Exclusive).await;
        let (method, slots) = caller.read();
        let first = format!("{slots}0");
        fixture.occupy(&first).await;
        fixture.occupy(&format!("{slots}01")).await;
        calls.set_page_size(&slots, 1);
        calls.inject(method, &slots, CallFault::Hold(Responses));
        caller.request(LONG);
        calls.wait_for(1, method, &slots).await;
        caller.assert_waits().await;
        let before_release = fixture.inspect(&first).await.header.unwrap().applied_index;
        fixture.vacate(&first).await;
        calls.heal_only(method, &slots);
        calls.wait_for(1, "Watch", &caller.prefix()).await;
        assert!(calls.count(method, &slots) > 1, "it has read only one page");
        caller.hand_over().await;
        let watch: WatchRequest = calls.of("Watch", &caller.prefix())[0].request();
        match watch.after {
            Some(cursor) if cursor.index <= before_release => Ok(()),
            _ => Err("the watch does not begin at the first page".into()),
        }
    })
    .await;
}

/// With the token, a deposed leader may answer. It would show the earlier grant in every later read.
pub(super) async fn only_the_first_read_has_the_token(
    fixture: &Fixture,
    calls: &ProxiedCalls,
    side: Side,
) {
    let caller = Caller::blocked(fixture, side).await;
    let ((method, target), prefix) = (caller.read(), caller.prefix());
    if side == Side::Exclusive {
        fixture.occupy(&format!("{target}01")).await;
        calls.set_page_size(&target, 1);
    }
    calls.inject("Watch", &prefix, refusal(Reason::Limit));
    caller.request(LONG);
    let token = token_of(&caller.wait_for_grant().await);
    let sent_tokens = || -> Vec<u64> {
        let reads = calls.of(method, &target).into_iter();
        match side {
            Side::Shared => reads
                .map(|it| it.request::<InspectRequest>().after_token)
                .collect(),
            Side::Exclusive => reads
                .map(|it| it.request::<ListRequest>().after_token)
                .collect(),
        }
    };
    wait_until("a read has no token", || sent_tokens().contains(&0)).await;
    caller.hand_over().await;
    let mut sent = sent_tokens();
    if side == Side::Exclusive {
        assert_eq!(sent[..2], [token; 2], "each page of the first read has it");
    }
    sent.dedup();
    assert_eq!(sent, [token, 0]);
}

pub(super) async fn a_denied_read_leaves_no_grant(
    fixture: &Fixture,
    calls: &ProxiedCalls,
    side: Side,
) {
    for is_first_read in [true, false] {
        let caller = Caller::blocked(fixture, side).await;
        let (method, target) = caller.read();
        let denied = refusal(Reason::PermissionDenied);
        calls.inject("Watch", &caller.prefix(), denied.clone());
        if is_first_read {
            calls.inject(method, &target, denied);
            caller.request_with_minimum(LONG);
        } else {
            caller.request_with_minimum(LONG);
            calls.wait_for(1, "Watch", &caller.prefix()).await;
            calls.inject(method, &target, denied);
        }
        expect_missing_right(&fixture.driver, &caller.id, &caller.name, "read").await;
        caller.wait_until_side_is_free().await;
    }
}

/// The first read hangs at a cancellation, and a later one at the end of the wait.
pub(super) async fn a_hung_read_delays_no_end(fixture: &Fixture, calls: &ProxiedCalls, side: Side) {
    let cancelled = Caller::new(fixture, side);
    let (method, target) = cancelled.read();
    calls.inject(method, &target, CallFault::Hold(Requests));
    cancelled.request_with_minimum(LONG);
    calls.wait_for(1, method, &target).await;
    fixture.driver.send("cancel", &cancelled.id);
    fixture.driver.expect(&cancelled.id, "cancelled").await;
    cancelled.wait_until_side_is_free().await;
    calls.heal_only(method, &target);

    let caller = Caller::blocked(fixture, side).await;
    let ((method, target), prefix) = (caller.read(), caller.prefix());
    calls.inject("Watch", &prefix, refusal(Reason::Limit));
    caller.request(PAUSE * 4);
    wait_until("the first read is over", || {
        calls.count("Watch", &prefix) > 0 || caller.has_printed("not_acquired")
    })
    .await;
    calls.inject(method, &target, CallFault::Hold(Requests));
    fixture.driver.expect(&caller.id, "not_acquired").await;
    caller.wait_until_side_is_free().await;
    calls.heal_only(method, &target);
}

/// The first read, and then a later one, fails for longer than the hold's timeout.
pub(super) async fn a_failed_read_proves_nothing(
    fixture: &Fixture,
    calls: &ProxiedCalls,
    side: Side,
) {
    let timeout = Duration::from_secs(1);
    meets_deadline("a hold with a short timeout", async || {
        let caller = Caller::blocked(fixture, side).await;
        let ((method, target), prefix) = (caller.read(), caller.prefix());
        calls.inject("Watch", &prefix, refusal(Reason::Limit));
        for is_first_read in [true, false] {
            calls.inject(method, &target, refusal(Reason::NoLeader));
            let before = calls.count(method, &target);
            if is_first_read {
                caller.request_with(json!({"timeout_ms": timeout.as_millis()}));
            }
            wait_until("a read fails", || {
                calls.count(method, &target) > before || caller.has_printed("error")
            })
            .await;
            sleep(timeout).await;
            caller.assert_waits().await;
            calls.heal_only(method, &target);
            wait_until("the first read is over", || {
                calls.count("Watch", &prefix) > 0 || caller.has_printed("error")
            })
            .await;
        }
        caller.assert_waits().await;
        fixture.vacate(&caller.blocker()).await;
        caller.expect_soon(side.held()).await?;
        Ok(())
    })
    .await;
}
