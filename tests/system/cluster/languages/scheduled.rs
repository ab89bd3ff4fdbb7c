//! The maximum of a hold, and how both of its limits change the TTL. [`minimum`] has the other steps of this case.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    commands::{LONG, unique},
    driver::Driver,
    fixture::{Backend, Fixture},
    language::Language,
    minimum,
    trials::meets_deadline,
};

pub(super) const SECOND_MS: u64 = 1_000;
pub(super) const HOUR_MS: u64 = 3_600_000;

pub(super) async fn scheduled_jobs(language: Language) {
    let fixture = &Fixture::with_nodes(language, 1).await;
    tokio::join!(
        maximum(fixture),
        the_maximum_lowers_the_default_ttl(fixture),
        a_lowered_ttl_is_renewed(fixture)
    );
    the_lease_covers_the_minimum_from_the_start(fixture).await;
    minimum::without_a_network(fixture, language).await;
}

pub(super) async fn maximum(fixture @ Fixture { driver, .. }: &Fixture<impl Backend>) {
    let below_the_minimum = json!({"at_least_ms": HOUR_MS, "at_most_ms": SECOND_MS});
    let (id, _) = request(driver, "hold", below_the_minimum);
    driver.expect_invalid(&id, "at_").await;
    a_hung_job_is_notified_and_then_loses_its_lock(fixture).await;
    let moves = ["hold", "hold_slot", "hold_all"].map(async |op| {
        tokio::join!(
            a_job_postpones_its_maximum(driver, op),
            a_job_gets_a_maximum_later(fixture, op)
        )
    });
    join_all(moves).await;
}

/// Starts a hold of any kind with these further fields, of which `null` omits one. Returns its id, and the resources
/// that it locks.
pub(super) fn request(driver: &Driver, op: &str, mut fields: Value) -> (String, Vec<String>) {
    let id = unique("job");
    let resources = match op {
        "hold_slot" => vec![format!("{id}/slots/0")],
        "hold_all" => vec![format!("{id}/a"), format!("{id}/b")],
        "hold_exclusive" => vec![format!("{id}/exclusive")],
        _ => vec![id.clone()],
    };
    let defaults = json!({"resource": id, "resources": resources, "slots": 1, "ttl_ms": LONG.as_millis(), "wait_ms": 0});
    for (name, value) in defaults.as_object().unwrap() {
        let fields = fields.as_object_mut().unwrap();
        fields.entry(name).or_insert(value.clone());
    }
    fields
        .as_object_mut()
        .unwrap()
        .retain(|_, value| !value.is_null());
    driver.send_with(op, &id, fields);
    (id, resources)
}

pub(super) async fn hold(driver: &Driver, op: &str, fields: Value) -> (String, Vec<String>) {
    let (id, resources) = request(driver, op, fields);
    let event = match op {
        "hold_all" | "hold_exclusive" => "held_all",
        _ => "held",
    };
    driver.expect(&id, event).await;
    (id, resources)
}

async fn a_hung_job_is_notified_and_then_loses_its_lock(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
) {
    let limit = Duration::from_millis(500);
    for op in ["hold", "hold_slot", "hold_all"] {
        meets_deadline("a hung job", async || {
            let started = Instant::now();
            let (id, resources) = request(driver, op, json!({"at_most_ms": limit.as_millis()}));
            let event = driver.next(&id).await;
            if !event["event"].as_str().unwrap().starts_with("held") {
                return Err(format!("the job did not start: {event}"));
            }
            fixture.wait_until_free(&resources[0]).await;
            let (losses, elapsed) = (driver.losses(&id), started.elapsed());
            assert!(elapsed >= limit, "it lost its lock after {elapsed:?}");
            assert!(!driver.check(&id).await, "{id} passes its check");
            fixture.wait_until_free(resources.last().unwrap()).await;
            assert_eq!(driver.release_lost(&id).await["reason"], "maximum_hold");
            match losses {
                0 => Err("it was notified only after the release".into()),
                _ => Ok(()),
            }
        })
        .await;
    }
}

pub(super) fn move_maximum(driver: &Driver, id: &str, at_most_ms: u64) {
    driver.send_with("move_at_most", id, json!({"at_most_ms": at_most_ms}));
}

/// A later job with the same maximum shows that the time has passed.
async fn a_job_postpones_its_maximum(driver: &Driver, op: &str) {
    meets_deadline("a move before the maximum", async || {
        let limit = json!({"at_most_ms": SECOND_MS / 2});
        let (id, _) = hold(driver, op, limit.clone()).await;
        move_maximum(driver, &id, HOUR_MS);
        let event = driver.next(&id).await;
        if event["event"] != "moved" {
            return Err(event.to_string());
        }
        let (later, _) = hold(driver, "hold", limit).await;
        driver.release_lost(&later).await;
        driver.release_held(&id).await;
        Ok(())
    })
    .await;
}

/// The time counts from the move, and a lost lock does not return.
async fn a_job_gets_a_maximum_later(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
    op: &str,
) {
    let (id, resources) = hold(driver, op, json!({})).await;
    let limit_ms = 300;
    sleep(Duration::from_millis(limit_ms)).await;
    let moved = Instant::now();
    move_maximum(driver, &id, limit_ms);
    driver.expect(&id, "moved").await;
    driver.wait_for_loss(&id).await;
    assert!(moved.elapsed() >= Duration::from_millis(limit_ms));
    move_maximum(driver, &id, HOUR_MS);
    driver.expect_error(&id, "lost").await;
    for resource in &resources {
        fixture.wait_until_free(resource).await;
    }
    driver.release_lost(&id).await;
}

/// After a crash, the lock should not stay much longer than its holder could have kept it.
async fn the_maximum_lowers_the_default_ttl(fixture @ Fixture { driver, .. }: &Fixture) {
    let cases = [
        (json!({"ttl_ms": null}), 30_000),
        (json!({"ttl_ms": null, "at_most_ms": HOUR_MS}), 30_000),
        (json!({"ttl_ms": null, "at_most_ms": 20_000}), 20_000),
        (json!({"ttl_ms": null, "at_most_ms": 1_900}), 2_000),
        (json!({"ttl_ms": 30_000, "at_most_ms": 20_000}), 30_000),
        (
            json!({"ttl_ms": null, "at_least_ms": 40_000, "at_most_ms": 50_000}),
            40_000,
        ),
    ];
    for op in ["hold", "hold_slot", "hold_all", "resume"] {
        for (fields, ttl_ms) in &cases {
            meets_deadline("a look at the grant", async || {
                let (mut fields, detached) = (fields.clone(), unique("detached"));
                if op == "resume" {
                    fields["ticket"] = driver.new_ticket(&detached).await.into();
                    fields["wait_ms"] = Value::Null;
                }
                let (id, resources) = request(driver, op, fields.clone());
                let event = driver.next(&id).await;
                let resource = if op == "resume" {
                    &detached
                } else {
                    &resources[0]
                };
                let grant = fixture.inspect(resource).await.grant;
                let grant = grant.ok_or_else(|| format!("no grant after {event}"))?;
                assert_eq!(grant.ttl_ms, *ttl_ms, "{op} with {fields}");
                driver.release(&id).await;
                Ok(())
            })
            .await;
        }
    }
}

/// Otherwise, a job that moves its maximum at the last moment would have no time to renew.
async fn a_lowered_ttl_is_renewed(fixture @ Fixture { driver, .. }: &Fixture) {
    meets_deadline("a renewal before the maximum", async || {
        let (id, _) = request(driver, "hold", json!({"ttl_ms": null, "at_most_ms": 3_000}));
        driver.next(&id).await;
        let mut rest = u64::MAX;
        while let Some(grant) = fixture.inspect(&id).await.grant {
            if grant.remaining_ms > rest {
                driver.release(&id).await;
                return Ok(());
            }
            rest = grant.remaining_ms;
            sleep(Duration::from_millis(100)).await;
        }
        Err("the lease has ended without a renewal".into())
    })
    .await;
}

/// The holder may crash.
async fn the_lease_covers_the_minimum_from_the_start(fixture @ Fixture { driver, .. }: &Fixture) {
    let (id, _) = hold(
        driver,
        "hold",
        json!({"ttl_ms": SECOND_MS, "at_least_ms": HOUR_MS}),
    )
    .await;
    assert_eq!(fixture.wait_for_grant(&id).await.ttl_ms, HOUR_MS);
}
