//! Holds of several resources by one client, with one healthy node.

use std::time::{Duration, Instant};

use serde_json::json;
use tokio::time::sleep;

use super::{
    commands::{LONG, NO_WAIT, token, unique},
    fixture::{Backend, Fixture},
    language::Language,
    trials::meets_deadline,
};

/// In the order of their UTF-8 bytes. UTF-16 swaps the last two, and an order for people the first two.
pub(super) const SORTED: [&str; 4] = ["Z", "a", "\u{ff5e}", "🔒"];

/// Long enough for a busy machine, and renewed every second.
const TTL: Duration = Duration::from_secs(3);

pub(super) async fn several_resources(language: Language) {
    let fixture = &Fixture::with_nodes(language, 1).await;
    bad_arguments_name_their_field(fixture).await;
    without_a_network(fixture).await;
    a_loss_keeps_the_others_until_the_release(fixture).await;
}

pub(super) async fn without_a_network(fixture: &Fixture<impl Backend>) {
    resources_are_held_once_and_in_order(fixture).await;
    a_failed_hold_leaves_nothing(fixture).await;
    a_waiting_hold_keeps_only_earlier_resources(fixture).await;
    a_hold_passes_no_waiter(fixture).await;
    all_resources_share_one_wait(fixture).await;
    a_loss_ends_the_wait_for_a_later_resource(fixture).await;
}

/// Up to ten new resources, in order.
pub(super) fn in_order<const N: usize>() -> [String; N] {
    let prefix = unique("several");
    std::array::from_fn(|number| format!("{prefix}/{number}"))
}

/// Requires that the hold gets the live grants of these resources, in this order.
pub(super) async fn expect_all(fixture: &Fixture<impl Backend>, id: &str, resources: &[String]) {
    let held = fixture.driver.expect(id, "held_all").await;
    let leases = held["leases"].as_array().unwrap();
    assert_eq!(leases.len(), resources.len(), "{held}");
    for (lease, resource) in leases.iter().zip(resources) {
        assert_eq!(lease["resource"], *resource);
        assert_eq!(fixture.token_of(resource).await, Some(token(lease)));
    }
}

async fn bad_arguments_name_their_field(fixture @ Fixture { driver, .. }: &Fixture) {
    let mut names: Vec<_> = (0..65).map(|number| format!("most/{number}")).collect();
    let padded = ["first".to_owned(), "last ".to_owned()];
    for resources in [&[][..], &names, &padded] {
        let id = driver.request_all(resources, LONG, NO_WAIT);
        driver.expect_invalid(&id, "resource").await;
    }
    assert!(fixture.events("first").is_empty() && fixture.events("most/0").is_empty());
    names[64] = names[0].clone();
    let id = driver.request_all(&names, LONG, NO_WAIT);
    let held = driver.expect(&id, "held_all").await;
    assert_eq!(held["leases"].as_array().unwrap().len(), 64);
}

async fn resources_are_held_once_and_in_order(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
) {
    let id = driver.request_all(&[3, 1, 2, 0, 1].map(|at| SORTED[at]), LONG, NO_WAIT);
    let held = driver.expect(&id, "held_all").await;
    let leases = held["leases"].as_array().unwrap();
    let resources: Vec<_> = leases.iter().map(|lease| &lease["resource"]).collect();
    assert_eq!(resources, SORTED);
    assert!(leases.is_sorted_by_key(token), "{held}");
    for (lease, resource) in leases.iter().zip(SORTED) {
        assert_eq!(token(lease), fixture.wait_for_token(resource).await);
    }
    driver.release_held(&id).await;
    for resource in SORTED {
        assert_eq!(fixture.inspect(resource).await.grant, None);
    }
}

async fn a_failed_hold_leaves_nothing<B: Backend>(fixture @ Fixture { driver, .. }: &Fixture<B>) {
    for wait in [NO_WAIT, Duration::from_millis(300), LONG] {
        let resources @ [a, b, c] = &in_order();
        fixture.occupy(b).await;
        let id = driver.request_all(resources, LONG, wait);
        if wait == LONG {
            fixture.wait_for_waiters(b, 1).await;
            assert!(fixture.inspect(a).await.grant.is_some(), "it blocks {a}");
            driver.send("cancel", &id);
            driver.expect(&id, "cancelled").await;
            fixture.wait_until_free(a).await;
        } else {
            driver.expect(&id, "not_acquired").await;
        }
        assert_eq!(fixture.inspect(a).await.grant, None);
        assert_eq!(fixture.inspect(c).await.grant, None);
        fixture.wait_for_waiters(b, 0).await;
        // Observers see the grants of a hold that fails later.
        let Some(events) = B::audit(fixture, a) else {
            continue;
        };
        let events = events.into_iter().map(|event| event.event);
        let events: Vec<_> = events.filter(|event| event != "renewed").collect();
        assert_eq!(events, ["granted", "released"]);
        assert!(wait != NO_WAIT || B::audit(fixture, c).unwrap().is_empty());
    }
}

/// The minimum hold does not apply to a resource that the hold gives back, but to its next grant.
async fn a_waiting_hold_keeps_only_earlier_resources(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
) {
    let resources @ [_, b, c, d] = &in_order();
    fixture.occupy(c).await;
    let (id, long) = (unique("all"), LONG.as_millis());
    let fields =
        json!({"resources": resources, "ttl_ms": long, "wait_ms": long, "at_least_ms": long});
    driver.send_with("hold_all", &id, fields);
    fixture.wait_for_waiters(c, 1).await;
    let kept = fixture.wait_for_token(b).await;
    assert_eq!(fixture.token_of(d).await, None);
    fixture.vacate(c).await;
    expect_all(fixture, &id, resources).await;
    driver.release_held(&id).await;
    assert_eq!(fixture.token_of(b).await, Some(kept));
    assert!(fixture.token_of(d).await.is_some());
}

async fn a_hold_passes_no_waiter(fixture @ Fixture { driver, .. }: &Fixture<impl Backend>) {
    meets_deadline("a waiter ahead of several resources", async || {
        let resources @ [_, b, _] = &in_order();
        fixture.occupy(b).await;
        driver.request(b, LONG, LONG);
        fixture.wait_for_waiters(b, 1).await;
        let id = driver.request_all(resources, LONG, LONG);
        fixture.wait_for_waiters(b, 2).await;
        fixture.vacate(b).await;
        fixture.kept_position(b)?;
        driver.expect(b, "held").await;
        driver.release_held(b).await;
        expect_all(fixture, &id, resources).await;
        Ok(())
    })
    .await;
}

async fn all_resources_share_one_wait(fixture @ Fixture { driver, .. }: &Fixture<impl Backend>) {
    let wait = Duration::from_secs(2);
    meets_deadline("one wait for all resources", async || {
        let resources @ [a, b, _] = &in_order();
        fixture.occupy(a).await;
        fixture.occupy(b).await;
        let (id, started) = (driver.request_all(resources, LONG, wait), Instant::now());
        sleep(wait * 3 / 4).await;
        fixture.vacate(a).await;
        driver.expect(&id, "not_acquired").await;
        match started.elapsed() {
            elapsed if elapsed < wait * 7 / 4 => Ok(()),
            elapsed => Err(format!("a wait of {wait:?} took {elapsed:?}")),
        }
    })
    .await;
}

async fn a_loss_ends_the_wait_for_a_later_resource(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
) {
    let resources @ [a, b, c] = &in_order();
    fixture.occupy(c).await;
    let id = driver.request_all(resources, TTL, LONG);
    fixture.wait_for_waiters(c, 1).await;
    fixture.revoke(b).await;
    driver.expect(&id, "not_acquired").await;
    assert_eq!(fixture.inspect(a).await.grant, None);
    fixture.wait_for_waiters(c, 0).await;
}

async fn a_loss_keeps_the_others_until_the_release(fixture @ Fixture { driver, .. }: &Fixture) {
    let resources @ [a, b, c] = &in_order();
    let id = driver.request_all(resources, TTL * 2, LONG);
    driver.expect(&id, "held_all").await;
    fixture.revoke(b).await;
    fixture.revoke(c).await;
    driver.wait_for_loss(&id).await;
    let grant = fixture.inspect(a).await.grant;
    let grant = grant.expect("the work may still use the other resource");
    fixture.wait_for_renewal(a, grant.renewals).await;
    driver.release_lost(&id).await;
    assert_eq!(fixture.inspect(a).await.grant, None);
}
