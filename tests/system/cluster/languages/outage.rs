//! The whole cluster stops, and returns with or without its data.

use std::{
    fs,
    time::{Duration, Instant},
};

use fencepost_testing::waiting::{TIMEOUT, wait_until};
use serde_json::json;

use super::{
    commands::{LONG, NO_WAIT, token},
    driver::Driver,
    fixture::Fixture,
    language::Language,
};

const CLIENT_TIMEOUT: Duration = Duration::from_secs(4);

pub(super) async fn all_nodes_down(language: Language) {
    let language = language.with_argument("--events");
    let mut fixture = Fixture::with_nodes(language.with_timeout(CLIENT_TIMEOUT), 1).await;
    calls_fail_and_an_election_continues(&mut fixture).await;
    the_client_follows_a_cluster_formed_anew(&mut fixture).await;
    an_orderly_exit_releases(&mut fixture).await;
}

async fn calls_fail_and_an_election_continues(
    Fixture {
        driver, cluster, ..
    }: &mut Fixture,
) {
    let ticket = driver.new_ticket("detached").await;
    driver.hold("long", LONG).await;
    driver.hold("short", Duration::from_secs(2)).await;
    cluster.kill_all();
    let started = Instant::now();
    driver.elect_as("candidate", "leaderless");
    driver.request("unreachable", LONG, NO_WAIT);
    let renewal = driver.request_ticket_renewal(&ticket);
    let fields = json!({"resource": "detached", "owner": "job"});
    driver.send_with("ticket_of", "search", fields);
    driver.wait_for_loss("short").await;
    for id in ["unreachable", "search", &renewal] {
        driver.expect_failure(id, true).await;
    }
    a_candidate_reports_each_timeout(driver, started).await;
    cluster.start_all();
    driver.expect("candidate", "held").await;
    driver.release_lost("short").await;
    driver.release_held("long").await;
    driver.renew_ticket(&ticket).await.unwrap();
}

async fn a_candidate_reports_each_timeout(driver: &Driver, started: Instant) {
    let event = driver.hear("not_acquired", "leaderless").await;
    assert_eq!(event["reason"], "unavailable", "{event}");
    assert_eq!(event["error"], true, "{event}");
    let has_two = || driver.kinds("leaderless").len() >= 2;
    wait_until("the candidate reports its second timeout", has_two).await;
    // A client gives up early if there is no time for another attempt.
    assert!(
        started.elapsed() > CLIENT_TIMEOUT * 3 / 2,
        "too many events"
    );
    // A library names either the resource or the outage.
    let texts = [
        "leaderless",
        "the cluster is unavailable",
        "no node can process",
    ];
    let warnings: usize = texts.iter().map(|text| driver.warnings(text)).sum();
    assert_eq!(warnings, 1);
}

/// The next Acquire names the old cluster in `asked_at`, so the node answers TOO_OLD.
async fn the_client_follows_a_cluster_formed_anew(
    Fixture {
        driver, cluster, ..
    }: &mut Fixture,
) {
    let old = token(&driver.hold("old", LONG).await);
    cluster.kill_all();
    fs::remove_dir_all(cluster.layout.data_dir(1)).unwrap();
    cluster.start_all();
    cluster.wait_for_grant(1, "formed").await;
    assert!(token(&driver.hold("new", LONG).await) > old);
    driver.release_lost("old").await;
    driver.release_held("new").await;
}

async fn an_orderly_exit_releases(fixture: &mut Fixture) {
    fixture.driver.hold("open", LONG).await;
    let process = &mut fixture.driver.process;
    drop(process.child.stdin.take());
    assert_eq!(process.wait_for_exit(TIMEOUT).await, 0);
    assert_eq!(fixture.inspect("open").await.grant, None);
}
