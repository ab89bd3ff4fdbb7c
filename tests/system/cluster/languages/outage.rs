//! The whole cluster stops, and returns with or without its data.

use std::{fs, time::Duration};

use fencepost_testing::waiting::TIMEOUT;

use super::{
    commands::{LONG, NO_WAIT, token},
    fixture::Fixture,
    language::Language,
};

pub(super) async fn all_nodes_down(language: Language) {
    let mut fixture = Fixture::with_nodes(language, 1).await;
    calls_fail_and_an_election_continues(&mut fixture).await;
    the_client_follows_a_cluster_formed_anew(&mut fixture).await;
    an_orderly_exit_releases(&mut fixture).await;
}

async fn calls_fail_and_an_election_continues(
    Fixture {
        driver, cluster, ..
    }: &mut Fixture,
) {
    driver.hold("long", LONG).await;
    driver.hold("short", Duration::from_secs(2)).await;
    cluster.kill_all();
    driver.elect_as("candidate", "election");
    driver.request("unreachable", LONG, NO_WAIT);
    driver.wait_for_loss("short").await;
    driver.expect_error("unreachable", "failed").await;
    cluster.start_all();
    driver.expect("candidate", "held").await;
    driver.release_lost("short").await;
    driver.release_held("long").await;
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
