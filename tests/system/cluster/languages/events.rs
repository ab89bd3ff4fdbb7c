//! What a listener hears, and that it cannot harm a lease.

use std::time::{Duration, Instant};

use fencepost_testing::waiting::{TIMEOUT, eventually};
use serde_json::Value;
use tokio::time::sleep;

use super::{
    commands::{LONG, NO_WAIT, queue_lock, unique},
    driver::Driver,
    fixture::Fixture,
    language::Language,
    trials::meets_deadline,
};

const PAUSE: Duration = Duration::from_millis(200);
const TTL: Duration = Duration::from_secs(6);

pub(super) async fn events(language: Language) {
    let mut fixture = Fixture::with_nodes(language.with_argument("--events"), 3).await;
    a_hold_reports_its_wait_and_its_time(&fixture).await;
    a_semaphore_reports_only_its_result(&fixture).await;
    each_of_several_resources_is_reported(&fixture).await;
    the_loss_of_an_earlier_resource_is_an_error(&fixture).await;
    a_stuck_listener_delays_nothing(&fixture, language).await;
    an_outage_is_heard_before_the_loss(&mut fixture).await;
}

impl Driver {
    /// Waits for an event about `resource`, and returns the first.
    pub(super) async fn hear(&self, kind: &str, resource: &str) -> Value {
        let matches = |event: &Value| event["kind"] == kind && event["resource"] == resource;
        let what = format!("the listener hears `{kind}` of {resource}");
        eventually(&what, TIMEOUT, async || {
            self.heard().into_iter().find(matches)
        })
        .await
    }

    /// The kinds of the events about `resource` so far.
    pub(super) fn kinds(&self, resource: &str) -> Vec<Value> {
        let events = self.heard().into_iter();
        let events = events.filter(|event| event["resource"] == resource);
        events.map(|event| event["kind"].clone()).collect()
    }
}

pub(super) fn duration(event: &Value) -> Duration {
    Duration::from_millis(event["duration_ms"].as_u64().unwrap())
}

async fn a_hold_reports_its_wait_and_its_time(fixture @ Fixture { driver, .. }: &Fixture) {
    let started = Instant::now();
    let resource = &fixture.enqueue("awaited").await;
    sleep(PAUSE).await;
    fixture.vacate(resource).await;
    let held = driver.expect(resource, "held").await;
    sleep(PAUSE).await;
    driver.release_held(resource).await;
    for kind in ["acquired", "released"] {
        let event = driver.hear(kind, resource).await;
        let possible = PAUSE * 9 / 10..started.elapsed() - PAUSE * 9 / 10;
        assert!(possible.contains(&duration(&event)), "{event}");
        assert_eq!(event["token"], held["token"]);
        assert_eq!(event["ttl_ms"], LONG.as_secs() * 1_000);
        assert_eq!(event["error"], false);
    }

    let resource = &fixture.enqueue("cancelled").await;
    driver.send("cancel", resource);
    assert_eq!(driver.hear("not_acquired", resource).await["error"], true);
}

async fn a_semaphore_reports_only_its_result(fixture @ Fixture { driver, .. }: &Fixture) {
    let slot = "pool/slots/0";
    fixture.occupy(slot).await;
    driver.request_slot("pool", 1, LONG, NO_WAIT);
    assert_eq!(driver.hear("not_acquired", "pool").await["error"], false);
    fixture.enqueue_for_slot(driver, "pool", 1, 0).await;
    fixture.vacate(slot).await;
    driver.hear("acquired", slot).await;
    assert_eq!(driver.kinds(slot)[0], "acquired");
    assert!(driver.kinds(&queue_lock("pool")).is_empty());
}

async fn each_of_several_resources_is_reported(fixture @ Fixture { driver, .. }: &Fixture) {
    fixture.occupy("second").await;
    driver.request_all(&["first", "second"], LONG, NO_WAIT);
    assert_eq!(driver.hear("not_acquired", "second").await["error"], false);
    driver.hear("acquired", "first").await;
    driver.hear("released", "first").await;
}

async fn the_loss_of_an_earlier_resource_is_an_error(fixture @ Fixture { driver, .. }: &Fixture) {
    fixture.occupy("later").await;
    driver.request_all(&["earlier", "later"], TTL, LONG);
    fixture.wait_for_waiters("later", 1).await;
    fixture.revoke("earlier").await;
    let event = driver.hear("not_acquired", "later").await;
    assert_eq!(event["error"], true);
    assert_eq!(event["ttl_ms"], 0, "there is no lease");
}

async fn a_stuck_listener_delays_nothing(fixture: &Fixture, language: Language) {
    let language = language.with_argument("--stuck-listener");
    let driver = language.start(&fixture.cluster.endpoints()).await;
    meets_deadline("a stuck listener", async || {
        let (resource, ttl) = (unique("short"), Duration::from_secs(2));
        driver.hold(&resource, ttl).await;
        sleep(ttl).await;
        match driver.release(&resource).await["lost"] == false {
            true => Ok(()),
            false => Err("the lease was lost".into()),
        }
    })
    .await;
    driver.wait_for_warning("listener").await;
    driver.send("close", "close");
    driver.expect("close", "closed").await;
}

async fn an_outage_is_heard_before_the_loss(
    Fixture {
        driver, cluster, ..
    }: &mut Fixture,
) {
    // An idle client has not heard of an election, and may be at a follower. The first call tells it, and the second moves it.
    driver.hold("finds-leader", LONG).await;
    driver.release_held("finds-leader").await;
    let leader = cluster.wait_for_leader().await;
    cluster.kill(leader);
    driver.hold("doomed", TTL).await;
    let left = duration(&driver.hear("renewed", "doomed").await);
    assert!(!left.is_zero() && left < TTL, "{left:?} were left");
    let others: Vec<_> = cluster
        .initial_members()
        .filter(|node| *node != leader)
        .collect();
    let mut heard = driver.heard().into_iter();
    let change = heard.rfind(|event| event["kind"] == "node_changed");
    let change = change.expect("another node answers");
    let is_named = |node: &u64| change["node"] == cluster.layout.client_address(*node).to_string();
    assert!(others.iter().any(is_named), "{change}");

    others.into_iter().for_each(|node| cluster.kill(node));
    for kind in ["renewal_failed", "lost"] {
        assert_eq!(driver.hear(kind, "doomed").await["error"], true);
    }
    // An event for this release would come before that of the later hold.
    driver.send("release", "doomed");
    driver.request("last", LONG, LONG);
    sleep(PAUSE).await;
    driver.send("cancel", "last");
    driver.hear("not_acquired", "last").await;
    assert_eq!(driver.kinds("doomed").last().unwrap(), "lost");
}
