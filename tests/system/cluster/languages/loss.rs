//! A holder learns that it has lost its lock, and why.

use std::time::{Duration, Instant};

use fencepost_proto::v1::{ReleaseRequest, RenewItem};
use fencepost_testing::proxy::{Direction, Proxy};
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::{
    commands::{KEEP, LONG, NO_WAIT, unique},
    fixture::{Backend, Fixture},
    language::Language,
    scheduled,
    trials::{Trial, meets_deadline},
};

const SHORT_TTL: Duration = Duration::from_secs(2);

pub(super) async fn lost_locks(language: Language) {
    let (fixture, proxy) = Fixture::with_proxy(language).await;
    let reasons = ["revoked", "superseded", "released", "expired"];
    join_all(reasons.map(|reason| the_next_renewal_reports(&fixture, reason))).await;
    the_release_reports_an_eviction(&fixture).await;
    the_release_reports_no_expiry(&fixture).await;
    a_stopped_process_loses_its_lock_and_waits_again(&fixture).await;
    the_loss_precedes_the_next_grant(&fixture, &proxy).await;
    delayed_responses_extend_no_lease(&fixture, &proxy).await;
}

async fn the_next_renewal_reports(fixture @ Fixture { driver, .. }: &Fixture, reason: &str) {
    let ttl = Duration::from_secs(3);
    meets_deadline(reason, async || {
        let (resource, started) = (unique(reason), Instant::now());
        driver.hold(&resource, ttl).await;
        match reason {
            "revoked" => fixture.revoke(&resource).await,
            "superseded" => fixture.supersede(&resource).await,
            "released" => release_for_the_holder(fixture, &resource).await,
            _ => expire(fixture, &resource).await,
        }
        let lost = driver.release_lost(&resource).await;
        if started.elapsed() >= ttl * 9 / 10 {
            return Err("the holder noticed it only at its deadline".into());
        }
        match lost["reason"] == reason {
            true => Ok(()),
            false => Err(lost.to_string()),
        }
    })
    .await;
}

async fn release_for_the_holder(fixture: &Fixture, resource: &str) {
    let grant = fixture.wait_for_grant(resource).await;
    let request = ReleaseRequest {
        resource: grant.resource,
        holder: grant.holder,
        token: grant.token.unwrap().value,
    };
    fixture
        .call("a release", async |node| {
            node.release(request.clone()).await.ok()
        })
        .await;
}

/// Shortens the lease without its holder's knowledge, and waits for its end.
async fn expire(fixture: &Fixture, resource: &str) {
    let grant = fixture.wait_for_grant(resource).await;
    let item = RenewItem {
        resource: grant.resource,
        holder: grant.holder,
        token: grant.token.unwrap().value,
        ttl_ms: 100,
        finished: false,
    };
    fixture
        .call("a renewal", async |node| {
            node.renew(item.clone()).await.ok()
        })
        .await;
    fixture.wait_until_free(resource).await;
}

/// No renewal is due, so only the end of the hold can tell the job that it was not alone.
pub(super) async fn the_release_reports_an_eviction(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
) {
    for op in ["hold", "hold_slot", "hold_all"] {
        for minimum in [Value::Null, json!(600_000)] {
            for reason in ["revoked", "superseded"] {
                let fields = json!({"at_least_ms": minimum});
                let (id, resources) = scheduled::hold(driver, op, fields).await;
                let resource = resources.last().unwrap();
                match reason {
                    "revoked" => fixture.revoke(resource).await,
                    _ => fixture.supersede(resource).await,
                }
                let released = driver.release(&id).await;
                let case = format!("{op} with the minimum {minimum}: {released}");
                assert_eq!(released["lost"], true, "{case}");
                assert_eq!(released["reason"], reason, "{case}");
            }
        }
    }
    let resource = unique("passed-on");
    driver.hold(&resource, LONG).await;
    driver.detach(&resource, KEEP).await;
    fixture.supersede(&resource).await;
    driver.end_detached(&resource).await;
}

/// A lease may expire after the work, while its release is on the way.
async fn the_release_reports_no_expiry(fixture @ Fixture { driver, .. }: &Fixture) {
    driver.hold("late release", LONG).await;
    expire(fixture, "late release").await;
    driver.release_held("late release").await;
}

fn names_a_stall(lost: &Value) -> bool {
    let message = lost["message"].as_str().unwrap();
    let (stall, failure) = (
        message.find("stalled for "),
        message.find("the last renewal"),
    );
    assert!(
        stall.is_none() || failure < stall,
        "the failure must come first: {lost}"
    );
    stall.is_some()
}

fn names_a_failure(lost: &Value) -> bool {
    let message = lost["message"].as_str().unwrap();
    message.contains("the last renewal failed: ")
}

async fn a_stopped_process_loses_its_lock_and_waits_again(
    fixture @ Fixture { driver, .. }: &Fixture,
) {
    let awaited = fixture.enqueue("missed").await;
    driver.hold("stopped", SHORT_TTL).await;
    driver.process.pause_and_wait();
    // The waiter is granted the resource, and this grant expires unclaimed.
    fixture.vacate(&awaited).await;
    fixture.wait_until_free("stopped").await;
    fixture.wait_until_free(&awaited).await;
    let successor = fixture.occupy("stopped").await;

    // The check is the first thing that the process does, possibly before its timers run.
    driver.send("check", "stopped");
    driver.process.resume();
    assert_eq!(driver.expect("stopped", "checked").await["ok"], false);
    let lost = driver.release_lost("stopped").await;
    assert_eq!(lost["reason"], "not_renewed", "{lost}");
    assert!(names_a_stall(&lost), "{lost}");
    assert!(!names_a_failure(&lost), "{lost}");
    assert_eq!(fixture.wait_for_token("stopped").await, successor);
    fixture.expect_claimed(&awaited).await;
}

async fn the_loss_precedes_the_next_grant(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &Proxy,
) {
    meets_deadline("a silent node", async || {
        let resource = unique("cut-off");
        driver.hold(&resource, SHORT_TTL).await;
        proxy.pause();
        let trial = is_lost_at_the_next_grant(fixture, &resource).await;
        proxy.resume();
        let lost = driver.release_lost(&resource).await;
        assert_eq!(lost["reason"], "not_renewed", "{lost}");
        match names_a_stall(&lost) {
            true => Err(format!("the holder blames itself: {lost}")),
            false => trial,
        }
    })
    .await;
}

/// The last responses that a client receives are a late `renewed` and a late `granted`. If it counts a lease from its
/// response, it relies on it for half a second too long.
pub(super) async fn delayed_responses_extend_no_lease(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &Proxy,
) {
    // The shortest TTL with which a renewal may take a full second.
    let ttl = Duration::from_secs(6);
    proxy.set_delay(Duration::from_millis(100));
    meets_deadline("delayed responses", async || {
        let (renewed, granted) = (unique("renewed"), unique("granted"));
        driver.hold(&renewed, ttl).await;
        // Until shortly before the renewal: a client may give up a connection that is silent for long.
        sleep(ttl / 4).await;
        proxy.hold(Direction::Responses);
        if timeout(ttl / 3, fixture.wait_for_renewal(&renewed, 0))
            .await
            .is_err()
        {
            proxy.resume();
            driver.release(&renewed).await;
            return Err("no renewal came after a third of the TTL".into());
        }
        driver.request(&granted, ttl, NO_WAIT);
        sleep(Duration::from_millis(600)).await;
        proxy.resume();
        driver.expect(&granted, "held").await;
        proxy.pause();
        let (first, second) = tokio::join!(
            is_lost_at_the_next_grant(fixture, &renewed),
            is_lost_at_the_next_grant(fixture, &granted),
        );
        proxy.resume();
        tokio::join!(driver.release_lost(&renewed), driver.release_lost(&granted));
        first.and(second)
    })
    .await;
    a_delayed_claim_extends_no_lease(fixture, proxy).await;
}

/// A claim must succeed within 500 ms, which is too little delay to race against the next grant. But a lease that counts
/// from its request has always lost a round trip.
pub(super) async fn a_delayed_claim_extends_no_lease(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &Proxy,
) {
    let (ttl, one_way) = (Duration::from_secs(6), Duration::from_millis(175));
    let resource = unique("claimed");
    fixture.occupy(&resource).await;
    driver.request(&resource, ttl, LONG);
    fixture.wait_for_waiters(&resource, 1).await;
    proxy.set_delay(one_way);
    fixture.vacate(&resource).await;
    driver.expect(&resource, "held").await;
    let remaining = driver.remaining(&resource).await;
    proxy.set_delay(Duration::ZERO);
    driver.release(&resource).await;
    assert!(
        remaining <= ttl - 2 * one_way,
        "the claimed lease counts from the response: {remaining:?} are left"
    );
}

/// A stalled process sends its notification late. Its check reads the clock, and has no such excuse.
async fn is_lost_at_the_next_grant(
    fixture @ Fixture { driver, .. }: &Fixture,
    resource: &str,
) -> Trial {
    fixture.take_over(resource).await;
    let losses = driver.losses(resource);
    assert!(
        !driver.check(resource).await,
        "{resource} passes its check after the next grant"
    );
    match losses {
        0 => Err(format!(
            "{resource} was reported as lost only after the next grant"
        )),
        _ => Ok(()),
    }
}
