//! A grant that is not committed yet is no lock, and does not end the request.

use std::time::Duration;

use fencepost_proto::v1::EndedHow;
use fencepost_testing::{
    fake::{Action, FakeNode},
    nodes::Cluster,
    waiting::{TIMEOUT, eventually},
};
use tokio::time::{Instant, sleep};

use super::{
    commands::{LONG, token, unique},
    driver::Driver,
    fixture::Fixture,
    language::Language,
    trials::meets_deadline,
};

/// The token of an early grant that comes true.
const ISSUED: u64 = 4_200_000_001;
/// The token of an early grant whose release is lost.
const NEVER_ISSUED: u64 = 4_200_000_002;

pub(super) async fn early_grants(language: Language) {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    node.configure(|node| node.lease_ms = LONG.as_millis().try_into().unwrap());
    let language = language.with_argument("--events");
    let driver = language.start(&node.address).await;
    the_claim_makes_the_holder(&node, &driver).await;
    for claim in [
        || Action::UnknownGrant,
        || Action::Ended(EndedHow::Expired),
        || Action::NoAnswer,
    ] {
        a_failed_claim_repeats_the_request(&node, &driver, claim).await;
    }
    a_cancelled_claim_withdraws_the_request(&node, &driver).await;

    let secret = NEVER_ISSUED.to_string();
    assert_eq!(driver.warnings(&secret), 0, "a log line has the token");
    let heard = driver.heard();
    assert!(!format!("{heard:?}").contains(&secret), "{heard:?}");
    assert!(node.releases().iter().all(|it| it.token != NEVER_ISSUED));
}

/// Answers the next Acquire with an early grant of `token`, later ones with `repeat`, and each Renew with `claim`.
fn script(node: &FakeNode, token: u64, claim: fn() -> Action, repeat: fn() -> Action) {
    let next = node.count("acquire");
    node.configure(|node| {
        node.script = Box::new(move |call, earlier| match call {
            "acquire" if earlier == next => Action::GrantEarly(token),
            "acquire" => repeat(),
            "renew" => claim(),
            "withdraw" => Action::GrantFromQueue,
            _ => Action::Answer,
        });
    });
}

async fn wait_for_claim(node: &FakeNode, resource: &str) {
    let claim = eventually("the client claims", TIMEOUT, async || {
        let mut items = node.renews().into_iter().flat_map(|it| it.items);
        items.find(|item| item.resource == resource)
    });
    assert_eq!(claim.await.ttl_ms, 0);
}

async fn the_claim_makes_the_holder(node: &FakeNode, driver: &Driver) {
    meets_deadline("the claim of an early grant", async || {
        let resource = unique("early");
        script(node, ISSUED, || Action::Answer, || Action::Answer);
        driver.request(&resource, LONG, LONG);
        let held = driver.expect(&resource, "held").await;
        assert!(node.acquires().last().unwrap().accepts_uncommitted);
        driver.release_held(&resource).await;
        match token(&held) {
            ISSUED => Ok(()),
            _ => Err("the client has repeated its request".into()),
        }
    })
    .await;
}

async fn a_failed_claim_repeats_the_request(
    node: &FakeNode,
    driver: &Driver,
    claim: fn() -> Action,
) {
    let (resource, earlier) = (unique("lost"), node.count("acquire"));
    script(node, NEVER_ISSUED, claim, || Action::Answer);
    driver.request(&resource, LONG, LONG);
    assert_ne!(token(&driver.expect(&resource, "held").await), NEVER_ISSUED);
    let [first, .., last] = &node.acquires()[earlier..] else {
        panic!("the request was not repeated");
    };
    assert!(last.attempt > first.attempt, "{first:?}, {last:?}");
    let mut repeated = first.clone();
    repeated.attempt = last.attempt;
    assert_eq!(*last, repeated);
    assert_eq!(node.count("withdraw"), 0);
    driver.release_held(&resource).await;
}

/// A release of the early token could come before its grant, or miss a grant with another token.
async fn a_cancelled_claim_withdraws_the_request(node: &FakeNode, driver: &Driver) {
    let resource = unique("cancelled");
    script(node, NEVER_ISSUED, || Action::NoAnswer, || Action::Wait);
    driver.request(&resource, LONG, LONG);
    wait_for_claim(node, &resource).await;
    driver.send("cancel", &resource);
    driver.expect_cancelled(&resource).await;
    eventually("the client releases its grant", TIMEOUT, async || {
        let mut releases = node.releases().into_iter();
        releases.find(|release| release.resource == resource)
    })
    .await;
    let request = node.acquires().pop().unwrap();
    let withdrawal = node.withdraws().pop().expect("a withdrawal");
    assert_eq!(withdrawal.request_id, request.request_id);
    assert!(withdrawal.attempt >= request.attempt);
}

pub(super) async fn hand_over_across_zones(language: Language) {
    const ROUND_TRIP: Duration = Duration::from_millis(300);
    let mut cluster = Cluster::patient().await;
    cluster.attach_relays();
    cluster.relays().set_delay(Duration::from_millis(2));
    let fixture = Fixture::new(language, &cluster.endpoints(), cluster).await;
    let (driver, relays) = (&fixture.driver, fixture.cluster.relays());
    // The leader measures its distance to the followers.
    sleep(Duration::from_millis(2_500)).await;
    meets_deadline("a hand-over in one round trip", async || {
        let (resource, first, second) = (unique("hot"), unique("first"), unique("second"));
        driver.request_as(&first, &resource, LONG, LONG);
        driver.expect(&first, "held").await;
        driver.request_as(&second, &resource, LONG, LONG);
        fixture.wait_for_waiters(&resource, 1).await;
        relays.set_delay(ROUND_TRIP / 2);
        let start = Instant::now();
        let (_, took) = tokio::join!(driver.release_held(&first), async {
            driver.expect(&second, "held").await;
            start.elapsed()
        });
        relays.set_delay(Duration::from_millis(2));
        driver.release_held(&second).await;
        assert!(took >= ROUND_TRIP, "the work began before the commit");
        match took < 2 * ROUND_TRIP {
            true => Ok(()),
            false => Err(format!("it took {took:?}")),
        }
    })
    .await;
}
