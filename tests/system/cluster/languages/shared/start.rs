//! The events and the limits of a hold begin with its work, not with its grant.

use std::time::{Duration, Instant};

use fencepost_testing::proxied_calls::ProxiedCalls;
use serde_json::json;
use tokio::time::sleep;

use super::caller::{Caller, PAUSE, Side};
use crate::languages::{
    commands::{LONG, NO_WAIT, token},
    events::duration,
    fixture::Fixture,
    trials::meets_deadline,
};

const LIMIT: Duration = Duration::from_millis(700);

/// Lets the caller wait with its grant for as long as its limit. Returns a time before the start of its work.
async fn wait_out_limit(fixture: &Fixture, caller: &Caller<'_>) -> Instant {
    caller.wait_for_grant().await;
    sleep(LIMIT).await;
    let unblocked = Instant::now();
    fixture.vacate(&caller.blocker()).await;
    unblocked
}

pub(super) async fn the_minimum_begins_with_the_work(fixture: &Fixture) {
    let caller = Caller::blocked(fixture, Side::Exclusive).await;
    caller.request_with(json!({"at_least_ms": LIMIT.as_millis()}));
    let unblocked = wait_out_limit(fixture, &caller).await;
    caller.expect_held().await;
    fixture.driver.release_held(&caller.id).await;
    caller.wait_until_side_is_free().await;
    let elapsed = unblocked.elapsed();
    assert!(elapsed >= LIMIT, "the lock was free after {elapsed:?}");
}

pub(super) async fn the_maximum_begins_with_the_work(fixture: &Fixture, side: Side) {
    meets_deadline("a job with a maximum", async || {
        let caller = Caller::blocked(fixture, side).await;
        caller.request_with(json!({"at_most_ms": LIMIT.as_millis()}));
        let unblocked = wait_out_limit(fixture, &caller).await;
        caller.expect_soon(side.held()).await?;
        caller.wait_until_side_is_free().await;
        let elapsed = unblocked.elapsed();
        assert!(elapsed >= LIMIT, "it lost its lock after {elapsed:?}");
        let lost = fixture.driver.release_lost(&caller.id).await;
        assert_eq!(lost["reason"], "maximum_hold", "{lost}");
        Ok(())
    })
    .await;
}

/// Three callers get a grant: one has no wait, one is revoked, and only the third works.
pub(super) async fn a_listener_hears_only_the_result(
    fixture @ Fixture { driver, .. }: &Fixture,
    calls: &ProxiedCalls,
    side: Side,
) {
    let refused = Caller::blocked(fixture, side).await;
    let (name, prefix, blocker) = (&refused.name, refused.prefix(), refused.blocker());
    refused.request(NO_WAIT);
    driver.expect(&refused.id, "not_acquired").await;
    refused.wait_until_side_is_free().await;
    assert_eq!(calls.count("Watch", &prefix), 0, "watches without a wait");

    let revoked = refused.another(side);
    revoked.request(LONG);
    calls.wait_for(1, "Watch", &prefix).await;
    fixture
        .revoke(&revoked.wait_for_grant().await.resource)
        .await;
    // This ends the earlier grant, so the caller notices its loss even if its watch has failed.
    fixture.occupy(&blocker).await;
    driver.expect_error(&revoked.id, "lost").await;

    let holder = refused.another(side);
    holder.request(LONG);
    let resource = holder.wait_for_grant().await.resource;
    holder.assert_waits().await;
    let unblocked = Instant::now();
    fixture.vacate(&blocker).await;
    let fences = holder.expect_held().await;
    driver.release_held(&holder.id).await;
    let released = driver.hear("released", &resource).await;
    assert!(
        duration(&released) < unblocked.elapsed() + PAUSE / 2,
        "{released}"
    );
    let acquired = driver.hear("acquired", &resource).await;
    assert!(duration(&acquired) >= PAUSE * 9 / 10, "{acquired}");
    assert_eq!(token(&acquired), fences[0].1);

    let mut heard = Vec::new();
    for event in driver.heard() {
        let about = event["resource"].as_str().unwrap_or_default();
        let is_renewal = event["kind"] == "renewed" || event["kind"] == "renewal_failed";
        if !is_renewal && (about == name.as_str() || about.starts_with(&prefix)) {
            heard.push(json!([event["kind"], about, event["error"]]));
        }
    }
    let expected = [
        json!(["not_acquired", name, false]),
        json!(["not_acquired", name, true]),
        json!(["acquired", resource, false]),
        json!(["released", resource, false]),
    ];
    assert_eq!(heard, expected);
}
