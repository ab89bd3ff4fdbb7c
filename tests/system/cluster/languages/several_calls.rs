//! The calls of a hold of several resources: which run together, and what is settled before the hold waits.

use std::{collections::HashSet, time::Duration};

use fencepost_proto::{
    failure::{Failure, Reason},
    v1::AcquireRequest,
};
use fencepost_testing::{
    proxied_calls::{CallFault, ProxiedCall, ProxiedCalls},
    proxy::Direction::{Requests, Responses},
};
use tokio::time::sleep;

use super::{
    commands::{LONG, NO_WAIT},
    fixture::Fixture,
    language::Language,
    several::{expect_all, in_order},
};

/// The time for a wrong client to make a call that a correct one does not make.
const PAUSE: Duration = Duration::from_millis(150);

pub(super) async fn calls_for_several(language: Language) {
    let language = language.with_timeout(LONG).with_argument("--events");
    let (fixture, proxy) = &Fixture::with_single_calls(language).await;
    let calls = proxy.calls();
    the_others_are_tried_together_after_the_first(fixture, calls).await;
    a_hold_without_a_wait_is_sequential(fixture, calls).await;
    two_resources_need_no_try(fixture, calls).await;
    there_is_only_one_round(fixture, calls).await;
    later_resources_are_free_before_the_wait(fixture, calls).await;
    a_cancelled_round_leaves_nothing(fixture, calls).await;
    a_failed_round_leaves_nothing(fixture, calls).await;
    a_quota_may_have_room_after_the_wait(fixture, calls).await;
}

/// Whether each request for the resource had a wait. Retries do not count.
fn waits(calls: &ProxiedCalls, resource: &str) -> Vec<bool> {
    let (attempts, mut ids) = (calls.of("Acquire", resource), HashSet::new());
    let attempts = attempts.iter().map(ProxiedCall::request::<AcquireRequest>);
    attempts
        .filter(|attempt| ids.insert(attempt.request_id.clone()))
        .map(|request| request.wait_ms > 0)
        .collect()
}

fn refusal(reason: Reason) -> CallFault {
    CallFault::End(Failure::new(reason, "on purpose").into_status())
}

async fn the_others_are_tried_together_after_the_first(
    fixture @ Fixture { driver, .. }: &Fixture,
    calls: &ProxiedCalls,
) {
    let resources @ [a, b, c, d] = &in_order();
    fixture.occupy(a).await;
    calls.inject("Acquire", b, CallFault::Hold(Requests));
    let id = driver.request_all(resources, LONG, LONG);
    fixture.wait_for_waiters(a, 1).await;
    assert_eq!([b, c, d].map(|later| calls.count("Acquire", later)), [0; 3]);
    fixture.vacate(a).await;
    fixture.wait_for_grant(c).await;
    fixture.wait_for_grant(d).await;
    calls.heal();
    expect_all(fixture, &id, resources).await;
    assert_eq!([b, c, d].map(|later| waits(calls, later)), [[false]; 3]);
    driver.release_held(&id).await;
}

/// Otherwise, two holds that overlap could both fail.
async fn a_hold_without_a_wait_is_sequential(fixture: &Fixture, calls: &ProxiedCalls) {
    let resources @ [_, b, c] = &in_order();
    calls.inject("Acquire", b, CallFault::Hold(Requests));
    let id = fixture.driver.request_all(resources, LONG, NO_WAIT);
    calls.wait_for(1, "Acquire", b).await;
    sleep(PAUSE).await;
    assert_eq!(calls.count("Acquire", c), 0);
    calls.heal();
    expect_all(fixture, &id, resources).await;
}

async fn two_resources_need_no_try(fixture: &Fixture, calls: &ProxiedCalls) {
    let resources @ [_, b] = &in_order();
    let id = fixture.driver.request_all(resources, LONG, LONG);
    expect_all(fixture, &id, resources).await;
    assert_eq!(waits(calls, b), [true]);
}

/// A listener hears nothing of the tries that the hold does not keep.
async fn there_is_only_one_round(fixture @ Fixture { driver, .. }: &Fixture, calls: &ProxiedCalls) {
    let resources @ [_, b, c, d, e] = &in_order();
    fixture.occupy(c).await;
    let id = driver.request_all(resources, LONG, LONG);
    fixture.wait_for_waiters(c, 1).await;
    fixture.vacate(c).await;
    expect_all(fixture, &id, resources).await;
    assert_eq!(waits(calls, b), [false]);
    assert_eq!([d, e].map(|later| waits(calls, later)), [[false, true]; 2]);
    driver.release_held(&id).await;
    for resource in resources {
        driver.hear("released", resource).await;
        let mut kinds = driver.kinds(resource);
        kinds.retain(|kind| kind != "renewed");
        assert_eq!(kinds, ["acquired", "released"], "{resource}");
    }
}

/// The holder of `b` may be waiting for `c`, so a wait with `c` could be a deadlock.
async fn later_resources_are_free_before_the_wait(
    fixture @ Fixture { driver, .. }: &Fixture,
    calls: &ProxiedCalls,
) {
    for (method, fault) in [
        ("Acquire", CallFault::Hold(Responses)),
        ("Release", CallFault::Hold(Requests)),
        ("Release", refusal(Reason::UnknownOutcome)),
    ] {
        let resources @ [_, b, c] = &in_order();
        fixture.occupy(b).await;
        calls.inject(method, c, fault);
        let id = driver.request_all(resources, LONG, LONG);
        calls.wait_for(1, method, c).await;
        sleep(PAUSE).await;
        if waits(calls, b).contains(&true) {
            assert_eq!(fixture.token_of(c).await, None, "its {method} is open");
        }
        calls.heal();
        fixture.wait_for_waiters(b, 1).await;
        assert_eq!(fixture.token_of(c).await, None);
        fixture.vacate(b).await;
        expect_all(fixture, &id, resources).await;
    }
}

async fn a_cancelled_round_leaves_nothing(
    fixture @ Fixture { driver, .. }: &Fixture,
    calls: &ProxiedCalls,
) {
    let resources @ [_, b, _, d] = &in_order();
    for unanswered in [b, d] {
        calls.inject("Acquire", unanswered, CallFault::Hold(Responses));
    }
    let id = driver.request_all(resources, LONG, LONG);
    for resource in resources {
        fixture.wait_for_grant(resource).await;
    }
    driver.send("cancel", &id);
    driver.expect(&id, "cancelled").await;
    for resource in resources {
        fixture.wait_until_free(resource).await;
    }
    calls.heal();
}

async fn a_failed_round_leaves_nothing(
    fixture @ Fixture { driver, .. }: &Fixture,
    calls: &ProxiedCalls,
) {
    for reason in [Reason::PermissionDenied, Reason::Limit] {
        let resources @ [_, b, c, d] = &in_order();
        calls.inject("Acquire", c, CallFault::Hold(Requests));
        let id = driver.request_all(resources, LONG, LONG);
        fixture.wait_for_grant(b).await;
        fixture.wait_for_grant(d).await;
        calls.inject("Acquire", c, refusal(reason));
        driver.expect_failure(&id, reason == Reason::Limit).await;
        assert_eq!(driver.hear("not_acquired", c).await["error"], true);
        for resource in resources {
            fixture.wait_until_free(resource).await;
        }
        calls.heal();
    }
}

/// A sequential hold would not have asked for `c` yet.
async fn a_quota_may_have_room_after_the_wait(
    fixture @ Fixture { driver, .. }: &Fixture,
    calls: &ProxiedCalls,
) {
    let resources @ [_, b, c] = &in_order();
    fixture.occupy(b).await;
    calls.inject("Acquire", c, refusal(Reason::Limit));
    let id = driver.request_all(resources, LONG, LONG);
    fixture.wait_for_waiters(b, 1).await;
    calls.heal();
    fixture.vacate(b).await;
    expect_all(fixture, &id, resources).await;
}
