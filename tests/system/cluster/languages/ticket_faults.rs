//! Lost responses, cancellations and outages while a lock moves.

use std::time::Duration;

use fencepost_testing::{proxy::Proxy, waiting::wait_until};
use serde_json::json;

use super::{
    commands::{KEEP, LONG, token},
    fixture::Fixture,
    language::Language,
    network::hold_responses,
};

/// For the calls that must fail. All others have the client's timeout.
const TIMEOUT_MS: u64 = 1_500;

pub(super) async fn tickets_on_a_bad_network(language: Language) {
    let (fixture, proxy) = &Fixture::with_proxy(language).await;
    a_detach_repeats_its_renewal(fixture, proxy).await;
    a_lost_grant_is_replayed(fixture, proxy).await;
    a_lost_grant_that_has_ended_is_a_refusal(fixture, proxy).await;
    a_cancelled_resume_releases_its_lost_grant(fixture, proxy).await;
    a_failed_detach_releases(fixture, proxy).await;
    an_outage_is_no_refusal(fixture, proxy).await;
}

async fn a_detach_repeats_its_renewal(fixture @ Fixture { driver, .. }: &Fixture, proxy: &Proxy) {
    let sent = token(&driver.hold("repeated", LONG).await);
    let renewals = fixture.wait_for_grant("repeated").await.renewals;
    hold_responses(fixture, proxy).await;
    tokio::join!(driver.detach("repeated", KEEP), async {
        fixture.wait_for_renewal("repeated", renewals).await;
        proxy.heal();
    });
    driver.end_detached("repeated").await;
    let grant = fixture.wait_for_grant("repeated").await;
    assert_eq!(grant.token.unwrap().value, sent);
    assert_eq!(Duration::from_millis(grant.ttl_ms), KEEP);
}

/// Starts a resume whose grant does not reach the client. Returns the id of the hold and the new token.
async fn resume_unanswered(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &Proxy,
    resource: &str,
) -> (String, u64) {
    let ticket = driver.new_ticket(resource).await;
    hold_responses(fixture, proxy).await;
    let id = driver.request_resume(&ticket, LONG);
    wait_until("the ticket is used", || grants(fixture, resource) == 2).await;
    (id, fixture.wait_for_token(resource).await)
}

fn grants(fixture: &Fixture, resource: &str) -> usize {
    let events = fixture.events(resource).into_iter();
    events.filter(|event| event.event == "granted").count()
}

async fn a_lost_grant_is_replayed(fixture @ Fixture { driver, .. }: &Fixture, proxy: &Proxy) {
    let (id, issued) = resume_unanswered(fixture, proxy, "replayed").await;
    proxy.heal();
    assert_eq!(token(&driver.expect(&id, "held").await), issued);
    let renewals = fixture.wait_for_grant("replayed").await.renewals;
    assert!(renewals > 0, "a replayed grant is held without a renewal");
    driver.release_held(&id).await;
}

/// The resource is free, so a client that started again would get it.
async fn a_lost_grant_that_has_ended_is_a_refusal(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &Proxy,
) {
    let (id, _) = resume_unanswered(fixture, proxy, "ended").await;
    fixture.revoke("ended").await;
    proxy.heal();
    assert_eq!(driver.expect(&id, "refused").await["reason"], "revoked");
    assert_eq!(grants(fixture, "ended"), 2);
}

async fn a_cancelled_resume_releases_its_lost_grant(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &Proxy,
) {
    let (id, _) = resume_unanswered(fixture, proxy, "cancelled").await;
    driver.send("cancel", &id);
    driver.expect(&id, "cancelled").await;
    proxy.heal();
    fixture.wait_until_free("cancelled").await;
}

/// The renewal has set the TTL, but the caller has no ticket.
async fn a_failed_detach_releases(fixture @ Fixture { driver, .. }: &Fixture, proxy: &Proxy) {
    let id = "undelivered";
    let fields = json!({"resource": id, "ttl_ms": LONG.as_millis(), "wait_ms": LONG.as_millis(), "timeout_ms": TIMEOUT_MS});
    driver.send_with("hold", id, fields);
    driver.expect(id, "held").await;
    hold_responses(fixture, proxy).await;
    driver.send_with("detach", id, json!({"keep_ms": KEEP.as_millis()}));
    driver.expect_failure(id, true).await;
    assert!(!driver.check(id).await, "the sender passes its check");
    proxy.heal();
    fixture.wait_until_free(id).await;
}

async fn an_outage_is_no_refusal(Fixture { driver, .. }: &Fixture, proxy: &Proxy) {
    let ticket = driver.new_ticket("postponed").await;
    proxy.cut();
    let fields = json!({"ticket": ticket, "ttl_ms": LONG.as_millis(), "timeout_ms": TIMEOUT_MS});
    driver.send_with("resume", "unreachable", fields);
    driver.expect_failure("unreachable", true).await;
    proxy.heal();
    driver.resume(&ticket).await;
}
