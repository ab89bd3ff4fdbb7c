//! A hold names its owner, and another process finds the ticket of its lock.

use fencepost_proto::v1::AcquireRequest;
use serde_json::json;

use super::{
    commands::{KEEP, LONG, token, unique},
    driver::Driver,
    fixture::{Backend, Fixture},
};

pub(super) async fn without_a_network(fixture: &Fixture<impl Backend>) {
    each_kind_of_hold_has_an_owner(fixture).await;
    bad_owners_are_refused(fixture).await;
    holds_of_one_owner_exclude_each_other(fixture).await;
    only_the_whole_owner_matches(&fixture.driver).await;
    an_owner_recovers_its_lock(&fixture.driver, &fixture.driver, "recovered").await;
}

/// The longest owner. The limit counts neither bytes nor UTF-16 units.
fn longest() -> String {
    format!("job:7 {}", "🔒".repeat(38))
}

/// Starts a hold of any kind without a wait, and returns its id.
fn request(driver: &Driver, op: &str, resource: &str, owner: &str) -> String {
    let id = unique("owned");
    let fields = json!({
        "resource": resource, "resources": [resource, format!("{resource}/second")], "slots": 1,
        "ttl_ms": LONG.as_millis(), "wait_ms": 0, "owner": owner,
    });
    driver.send_with(op, &id, fields);
    id
}

async fn each_kind_of_hold_has_an_owner(fixture @ Fixture { driver, .. }: &Fixture<impl Backend>) {
    for (op, event, end) in [
        ("hold", "held", ""),
        ("hold_slot", "held", "/slots/0"),
        ("hold_all", "held_all", "/second"),
    ] {
        let (name, owner) = (unique("owned"), longest());
        let (id, resource) = (request(driver, op, &name, &owner), format!("{name}{end}"));
        driver.expect(&id, event).await;
        let grant = fixture.wait_for_grant(&resource).await;
        let (start, random) = grant.holder.rsplit_once(':').unwrap();
        assert_eq!(start, owner);
        let number = u64::from_str_radix(random, 16).unwrap();
        assert_eq!(random, format!("{:010x}", number % (1 << 40)));

        // Neither call disturbs the running work.
        let ticket = driver.ticket_of(&resource, &owner).await.unwrap();
        driver.renew_ticket(&ticket).await.unwrap();
        assert_eq!(token(&ticket.parse().unwrap()), grant.token.unwrap().value);
        driver.release_held(&id).await;
        assert_eq!(driver.ticket_of(&resource, &owner).await, None);
    }
}

async fn bad_owners_are_refused<B: Backend>(fixture @ Fixture { driver, .. }: &Fixture<B>) {
    let too_long = longest() + "x";
    for owner in ["", &too_long, "jobs/7", " job", "job ", "two\nlines"] {
        for op in ["hold", "hold_slot", "hold_all", "ticket_of"] {
            let id = request(driver, op, "unowned", owner);
            driver.expect_invalid(&id, "owner").await;
        }
    }
    assert!(B::audit(fixture, "unowned").unwrap_or_default().is_empty());
    let id = request(driver, "ticket_of", " padded", "job");
    driver.expect_invalid(&id, "resource").await;
}

async fn holds_of_one_owner_exclude_each_other(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
) {
    let hold = || request(driver, "hold", "one owner", "job");
    let first = token(&driver.expect(&hold(), "held").await);
    let refusal = driver.expect(&hold(), "not_acquired").await;
    assert_eq!(refusal["temporary"], true, "{refusal}");
    assert_eq!(fixture.token_of("one owner").await, Some(first));
}

async fn only_the_whole_owner_matches(driver: &Driver) {
    let id = request(driver, "hold", "compared", "job:17");
    let held = driver.expect(&id, "held").await;
    let holder = held["holder"].as_str().unwrap();
    for other in ["job", "job:1", "17", "job:17:", "JOB:17", "job.17", holder] {
        assert_eq!(driver.ticket_of("compared", other).await, None, "{other}");
    }
    let ticket = driver.detach(&id, KEEP).await;
    assert_eq!(driver.ticket_of("compared", "job:17").await, Some(ticket));
    driver.end_detached(&id).await;
}

/// No ticket passes between the two clients.
pub(super) async fn an_owner_recovers_its_lock(sender: &Driver, finder: &Driver, resource: &str) {
    let owner = &longest();
    let id = request(sender, "hold", resource, owner);
    sender.expect(&id, "held").await;
    let sent = sender.detach(&id, KEEP).await;
    sender.end_detached(&id).await;

    let found = finder.ticket_of(resource, owner).await.unwrap();
    finder.renew_ticket(&found).await.unwrap();
    let (id, held) = finder.resume(&found).await;
    assert_eq!(sender.refusal(&sent).await, "used");
    finder.detach(&id, KEEP).await;
    finder.end_detached(&id).await;

    let found = sender.ticket_of(resource, owner).await;
    let found = found.expect("a resume keeps the owner");
    assert_eq!(token(&found.parse().unwrap()), token(&held));
    assert!(sender.release_ticket(&found).await);
    assert_eq!(finder.ticket_of(resource, owner).await, None);
}

/// Commands and callers without a library can choose any holder name.
pub(super) async fn an_exact_name_has_no_owner(fixture @ Fixture { driver, .. }: &Fixture) {
    for (holder, is_owned) in [
        ("job:0123456789", true),
        ("caller/job:abcdef0123", true),
        ("job", false),
        ("job:8080", false),
        ("job:0123456789a", false),
        ("job:production", false),
        ("job:ABCDEF0123", false),
        ("caller/other/job:0123456789", false),
    ] {
        let request = AcquireRequest {
            resource: unique("exact"),
            holder: holder.into(),
            ttl_ms: 600_000,
            ..AcquireRequest::default()
        };
        fixture
            .call("a grant", async |node| {
                node.acquire(request.clone()).await.ok()
            })
            .await;
        let ticket = driver.ticket_of(&request.resource, "job").await;
        assert_eq!(ticket.is_some(), is_owned, "{holder}");
    }
}
