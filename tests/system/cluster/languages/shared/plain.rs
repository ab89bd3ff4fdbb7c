//! A plain lock and a shared lock of the same name. They would not exclude each other, so the later one is refused.

use std::time::{Duration, Instant};

use serde_json::json;
use tonic::Code;

use super::caller::{Caller, PAUSE, SIDES, Side, assert_mentions};
use crate::languages::{
    commands::{LONG, NO_WAIT, unique},
    failover::{Fault, inject},
    fixture::{Backend, Fixture},
    scheduled,
    trials::meets_deadline,
};

pub(super) async fn a_plain_request_is_refused(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
    side: Side,
) {
    let caller = Caller::new(fixture, side);
    caller.request(LONG);
    driver.expect(&caller.id, side.held()).await;
    for (op, wait) in [
        ("hold", NO_WAIT),
        ("hold", LONG),
        ("hold_all", LONG),
        ("elect", LONG),
    ] {
        let (id, name) = (unique("plain"), &caller.name);
        let (ttl, wait) = (LONG.as_millis(), wait.as_millis());
        let fields = match op {
            "elect" => json!({"resource": name, "ttl_ms": ttl}),
            _ => json!({"resource": name, "resources": [name], "ttl_ms": ttl, "wait_ms": wait}),
        };
        driver.send_with(op, &id, fields);
        let error = driver.expect_failure(&id, false).await;
        let message = error["message"].as_str().unwrap();
        assert!(message.contains("is in use as a shared lock"), "{error}");
    }
    driver.release(&caller.id).await;
    driver.hold(&caller.name, LONG).await;
    driver.release_held(&caller.name).await;
}

pub(super) async fn a_caller_waits_for_a_plain_holder(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
    side: Side,
) {
    let caller = Caller::new(fixture, side);
    fixture.occupy(&caller.name).await;
    let cancelled = caller.another(side);
    caller.request(LONG);
    cancelled.request(LONG);
    caller.assert_waits().await;
    driver.send("cancel", &cancelled.id);
    driver.expect(&cancelled.id, "cancelled").await;
    caller.assert_waits().await;
    fixture.vacate(&caller.name).await;
    caller.expect_held().await;
    driver.release_held(&caller.id).await;
    caller.wait_until_side_is_free().await;
}

/// A scheduler would take "not acquired" to mean that another replica runs the job.
pub(super) async fn a_plain_holder_is_no_busy_lock(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
    side: Side,
) {
    let first = Caller::new(fixture, side);
    fixture.occupy(&first.name).await;
    for wait in [NO_WAIT, PAUSE * 4] {
        meets_deadline("a refusal within the timeout", async || {
            let (caller, started) = (first.another(side), Instant::now());
            caller.request_with(json!({"wait_ms": wait.as_millis(), "timeout_ms": 1_300}));
            let error = driver.expect_failure(&caller.id, true).await;
            assert!(started.elapsed() >= wait, "too early: {error}");
            if error["code"] != Code::ResourceExhausted as i32 || error["effect"] != false {
                return Err(error.to_string());
            }
            assert_mentions(&error, &caller.name);
            assert_mentions(&error, "plain lock");
            Ok(())
        })
        .await;
    }
}

pub(super) async fn a_finished_job_refuses_nothing(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
    side: Side,
) {
    let (job, _) = scheduled::hold(driver, "hold", json!({"at_least_ms": LONG.as_millis()})).await;
    driver.release_held(&job).await;
    let caller = Caller::new(fixture, side);
    caller.request_with(json!({"resource": job, "wait_ms": 0}));
    caller.expect_held().await;
    driver.release_held(&caller.id).await;
    assert!(fixture.token_of(&job).await.is_some());
}

/// A client that took the refusal for a failure of the leader would try the frozen follower, where a call lasts 1 s.
/// One that took it for an overload would let the retries fill its congestion window.
pub(super) async fn refusals_delay_no_other_call(fixture: &mut Fixture) {
    let leader = fixture.cluster.wait_until_ready().await;
    let name = unique("catalog");
    fixture.occupy(&name).await;
    inject(fixture, Fault::FrozenFollower, leader % 3 + 1);

    let fixture @ Fixture { driver, .. } = &*fixture;
    let callers = Vec::from_iter(
        SIDES
            .repeat(12)
            .into_iter()
            .map(|side| Caller::new(fixture, side)),
    );
    for caller in &callers {
        caller.request_with(json!({"resource": name}));
    }
    meets_deadline("other calls beside refused ones", async || {
        let started = Instant::now();
        while started.elapsed() < Duration::from_secs(2) {
            let (resource, asked) = (unique("other"), Instant::now());
            driver.hold(&resource, LONG).await;
            let elapsed = asked.elapsed();
            driver.release(&resource).await;
            if elapsed > Duration::from_millis(450) {
                return Err(format!("a free lock took {elapsed:?}"));
            }
        }
        Ok(())
    })
    .await;
    for caller in &callers {
        let has_ended = caller.has_printed("error") || caller.has_printed("not_acquired");
        assert!(
            !caller.has_started() && !has_ended,
            "{} has not retried",
            caller.id
        );
    }
}
