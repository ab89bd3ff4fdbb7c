//! Waits and grants that end before the work starts.

use std::time::Instant;

use serde_json::json;

use super::caller::{Caller, PAUSE, SIDES, Side, assert_mentions};
use crate::languages::{
    commands::{LONG, NO_WAIT},
    fixture::{Backend, Fixture},
    trials::meets_deadline,
};

pub(super) async fn a_refusal_names_the_earliest_holder(
    fixture: &Fixture<impl Backend>,
    side: Side,
) {
    let earliest = Caller::new(fixture, side.other());
    earliest.hold().await;
    let grant = earliest.wait_for_grant().await;
    if side == Side::Exclusive {
        // A List begins and ends with these slots.
        for slot in [0, 99] {
            let resource = format!("{}/shared/{slot}", earliest.name);
            if resource != grant.resource {
                fixture.occupy(&resource).await;
            }
        }
    }
    for wait in [NO_WAIT, PAUSE * 2] {
        let (caller, started) = (earliest.another(side), Instant::now());
        caller.request_with_minimum(wait);
        let refused = fixture.driver.expect(&caller.id, "not_acquired").await;
        assert!(started.elapsed() >= wait * 9 / 10, "too early: {refused}");
        assert_eq!(refused["temporary"], true, "{refused}");
        assert_mentions(&refused, &caller.name);
        assert_mentions(&refused, &grant.holder);
        caller.wait_until_side_is_free().await;
    }
}

pub(super) async fn a_refusal_names_another_exclusive_holder(fixture: &Fixture<impl Backend>) {
    let holder = Caller::new(fixture, Side::Exclusive);
    holder.hold().await;
    let grant = holder.wait_for_grant().await;
    // A node does not name the holder to a waiter that leaves the queue.
    for (wait, text) in [(NO_WAIT, &grant.holder), (PAUSE, &holder.name)] {
        let caller = holder.another(Side::Exclusive);
        caller.request(wait);
        let refused = fixture.driver.expect(&caller.id, "not_acquired").await;
        assert_mentions(&refused, text);
    }
}

pub(super) async fn a_cancellation_leaves_no_grant(fixture: &Fixture<impl Backend>, side: Side) {
    let caller = Caller::blocked(fixture, side).await;
    caller.request_with_minimum(LONG);
    caller.wait_for_grant().await;
    caller.assert_waits().await;
    fixture.driver.send("cancel", &caller.id);
    fixture.driver.expect(&caller.id, "cancelled").await;
    caller.wait_until_side_is_free().await;
}

/// No renewal is due. The watch shows the revocation, if the caller has made its first read by then.
pub(super) async fn a_revocation_ends_the_wait(fixture: &Fixture<impl Backend>, side: Side) {
    meets_deadline("a revocation during the wait", async || {
        let caller = Caller::blocked(fixture, side).await;
        caller.request(LONG);
        let grant = caller.wait_for_grant().await;
        caller.assert_waits().await;
        fixture.revoke(&grant.resource).await;
        let error = caller.expect_soon("error").await?;
        assert_eq!(error["kind"], "lost", "{error}");
        Ok(())
    })
    .await;
}

/// No renewal is due, so only the watch shows it. The caller releases its grant, which nothing else would end.
pub(super) async fn a_pending_revocation_ends_the_wait(fixture: &Fixture, side: Side) {
    meets_deadline("a pending revocation during the wait", async || {
        let caller = Caller::blocked(fixture, side).await;
        caller.request_with_minimum(LONG);
        let grant = caller.wait_for_grant().await;
        caller.assert_waits().await;
        fixture.begin_revocation(&grant.resource).await;
        fixture.vacate(&caller.blocker()).await;
        let error = caller.expect_soon("error").await?;
        assert_eq!(error["kind"], "lost", "{error}");
        caller.wait_until_side_is_free().await;
        Ok(())
    })
    .await;
}

pub(super) async fn a_revoked_holder_is_awaited(fixture: &Fixture, side: Side) {
    let caller = Caller::blocked(fixture, side).await;
    caller.request(LONG);
    caller.wait_for_grant().await;
    caller.assert_waits().await;
    assert!(fixture.begin_revocation(&caller.blocker()).await);
    caller.hand_over().await;
    fixture.driver.release_held(&caller.id).await;
}

/// While the driver is paused, its grants expire, and the other side gets a holder with a higher token.
pub(super) async fn paused_callers_start_again(fixture @ Fixture { driver, .. }: &Fixture) {
    let callers = SIDES.map(|side| Caller::new(fixture, side));
    for caller in &callers {
        fixture.occupy(&caller.blocker()).await;
        caller.request_with(json!({"ttl_ms": 2_000}));
    }
    for caller in &callers {
        let renewed = caller.wait_for_grants("is renewed during the wait", |grants| {
            grants.into_iter().find(|grant| grant.renewals > 0)
        });
        renewed.await;
    }
    driver.process.pause_and_wait();
    let mut newest = 0;
    for caller in &callers {
        caller.wait_until_side_is_free().await;
        newest = fixture.occupy(&caller.blocker()).await;
    }
    driver.process.resume();
    for caller in &callers {
        caller.wait_for_grant_above(newest).await;
        assert!(caller.hand_over().await > newest);
        driver.release(&caller.id).await;
    }
}

pub(super) async fn closing_leaves_no_grant(fixture @ Fixture { driver, .. }: &Fixture) {
    let callers = SIDES.map(|side| Caller::new(fixture, side));
    for caller in &callers {
        fixture.occupy(&caller.blocker()).await;
        caller.request_with_minimum(LONG);
        caller.wait_for_grant().await;
        caller.assert_waits().await;
    }
    driver.send("close", "close");
    driver.expect("close", "closed").await;
    for caller in &callers {
        driver.expect_error(&caller.id, "closed").await;
        caller.wait_until_side_is_free().await;
    }
}
