//! A revocation passes the lock on when its holder has stopped: no sooner, and not much later.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    commands::{LONG, unique},
    fixture::Fixture,
    language::Language,
    scheduled::hold,
    shared,
    trials::{Trial, meets_deadline},
};

/// A holder learns of the revocation after a third of this time.
const TTL: Duration = Duration::from_secs(15);
/// The time for a wrong client to release under its work.
const PAUSE: Duration = Duration::from_millis(500);

pub(super) async fn pending_revocations(language: Language) {
    let fixture = &Fixture::with_nodes(language.with_timeout(LONG), 1).await;
    let jobs = [
        ("hold", None),
        ("hold", Some(TTL)),
        ("hold_slot", None),
        ("hold_all", Some(TTL)),
        ("hold_exclusive", None),
        ("elect", None),
        ("resume", None),
    ];
    join_all(jobs.map(|(op, minimum)| {
        meets_deadline(op, move || {
            the_waiter_follows_the_work(fixture, op, minimum)
        })
    }))
    .await;
    for op in ["hold", "hold_slot", "hold_all"] {
        a_finished_job_is_revoked_at_once(fixture, op).await;
        the_end_of_the_work_ends_an_unnoticed_revocation(fixture, op).await;
    }
    shared::pending_revocations(fixture).await;
    closing_waits_for_revoked_work(fixture).await;
}

/// Returns the id of the hold, and one of its resources.
async fn start(Fixture { driver, .. }: &Fixture, op: &str, mut fields: Value) -> (String, String) {
    if op == "resume" {
        let resource = unique("resumed");
        let id = driver.request_resume(&driver.new_ticket(&resource).await, TTL);
        driver.expect(&id, "held").await;
        return (id, resource);
    }
    fields["ttl_ms"] = json!(TTL.as_millis());
    fields["wait_ms"] = Value::Null; // An election takes none.
    let (id, mut resources) = hold(driver, op, fields).await;
    (id, resources.pop().unwrap())
}

async fn the_waiter_follows_the_work(
    fixture @ Fixture { driver, .. }: &Fixture,
    op: &str,
    minimum: Option<Duration>,
) -> Trial {
    let fields = json!({"at_least_ms": minimum.map(|minimum| minimum.as_millis())});
    let started = Instant::now();
    let (id, resource) = start(fixture, op, fields).await;
    let (revoked, waiter) = (fixture.wait_for_token(&resource).await, unique("waiter"));
    driver.request_as(&waiter, &resource, LONG, LONG);
    fixture.wait_for_waiters(&resource, 1).await;
    assert!(fixture.begin_revocation(&resource).await, "{op}");

    driver.wait_for_loss(&id).await;
    sleep(PAUSE).await;
    let current = fixture.token_of(&resource).await;
    assert!(
        current == Some(revoked) || started.elapsed() >= TTL * 9 / 10,
        "{op} is released under its work"
    );
    let lost = driver.release_lost(&id).await;
    driver.expect(&waiter, "held").await;
    let elapsed = started.elapsed();
    driver.release_held(&waiter).await;
    match lost["reason"] == "revoked" && elapsed < TTL * 9 / 10 {
        true => Ok(()),
        false => Err(format!("the waiter starts after {elapsed:?}: {lost}")),
    }
}

async fn a_finished_job_is_revoked_at_once(fixture @ Fixture { driver, .. }: &Fixture, op: &str) {
    let (id, resources) = hold(driver, op, json!({"at_least_ms": LONG.as_millis()})).await;
    assert!(
        !fixture.wait_for_grant(&resources[0]).await.finished,
        "{op}"
    );
    driver.release_held(&id).await;
    for resource in &resources {
        assert!(fixture.wait_for_grant(resource).await.finished, "{op}");
        assert!(!fixture.begin_revocation(resource).await, "{op}");
        assert_eq!(fixture.token_of(resource).await, None, "{op}");
    }
}

/// No renewal is due, so the client still keeps the minimum.
async fn the_end_of_the_work_ends_an_unnoticed_revocation(
    fixture @ Fixture { driver, .. }: &Fixture,
    op: &str,
) {
    let (id, resources) = hold(driver, op, json!({"at_least_ms": LONG.as_millis()})).await;
    assert!(fixture.begin_revocation(&resources[0]).await, "{op}");
    assert_eq!(driver.release(&id).await["reason"], "revoked", "{op}");
    fixture.wait_until_free(&resources[0]).await;
}

/// The lease is longer than the other steps need, because a closed client allows no second trial.
async fn closing_waits_for_revoked_work(fixture @ Fixture { driver, .. }: &Fixture) {
    let (ttl, started) = (2 * TTL, Instant::now());
    let fields = json!({"ttl_ms": ttl.as_millis(), "ignores_close": true});
    let (id, _) = hold(driver, "hold", fields).await;
    assert!(fixture.begin_revocation(&id).await);
    driver.wait_for_loss(&id).await;
    driver.send("close", "close");
    sleep(PAUSE).await;
    assert!(
        fixture.token_of(&id).await.is_some(),
        "closing releases under the work"
    );
    driver.release(&id).await;
    driver.expect("close", "closed").await;
    assert_eq!(fixture.token_of(&id).await, None);
    assert!(started.elapsed() < ttl, "the lease has only run out");
}
