//! With the default settings, a cluster elects a leader and keeps it although its syncs are slow.

use std::time::{Duration, Instant};

use fencepost_testing::{
    nodes::Cluster,
    waiting::{TIMEOUT, eventually},
};
use futures_util::future::join_all;

/// Returns the cluster, its leader and its followers.
pub(crate) async fn start(mut cluster: Cluster) -> (Cluster, [u64; 3]) {
    cluster.attach_sync_delays();
    let roles = cluster.start_and_grant().await;
    (cluster, roles)
}

/// Returns a node's warning about its slow disk. A node only samples its syncs, and makes none while it is idle.
async fn grant_until_warning(cluster: &Cluster, node: u64) -> String {
    eventually("a warning about the slow disk", TIMEOUT, async || {
        let warning = cluster.wait_for_warning(node, "sync_ms=");
        let warning = tokio::time::timeout(Duration::from_secs(2), warning).await;
        if warning.is_err() {
            cluster.wait_for_grant(node, "a").await;
        }
        warning.ok()
    })
    .await
}

async fn restart_the_leader(sync: Duration) {
    let (mut cluster, roles @ [leader, follower, _]) = start(Cluster::new(3).await).await;
    for node in roles {
        cluster.delay_syncs(node, sync);
    }
    let before = cluster.wait_for_grant(leader, "a").await;
    cluster.kill(leader);
    let killed = Instant::now();
    cluster.start(leader);
    assert!(cluster.wait_for_grant(follower, "a").await > before);
    println!("syncs of {sync:?}: a grant after {:?}", killed.elapsed());
    let warning = grant_until_warning(&cluster, follower).await;
    assert!(
        warning.contains(cluster.layout.data_dir(follower).to_str().unwrap()),
        "{warning}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_elected_with_syncs_of_100_ms() {
    restart_the_leader(Duration::from_millis(100)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_elected_with_syncs_of_500_ms() {
    restart_the_leader(Duration::from_millis(500)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fast_and_a_slow_node_elect_a_leader() {
    let (mut cluster, [leader, fast, slow]) = start(Cluster::new(3).await).await;
    cluster.delay_syncs(slow, Duration::from_millis(300));
    let before = cluster.wait_for_grant(leader, "a").await;
    cluster.kill(leader);
    assert!(cluster.wait_for_grant(fast, "a").await > before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_followers_cause_no_election_and_can_take_over() {
    let (cluster, [leader, one, other]) = start(Cluster::new(3).await).await;
    cluster.delay_syncs(one, Duration::from_millis(250));
    cluster.delay_syncs(other, Duration::from_millis(250));
    let (client, term) = (
        cluster.client(leader).with_deadline(TIMEOUT),
        cluster.term(leader).await,
    );
    // Entries arrive while a sync runs, so that they wait for two or more.
    let grants = (0..40).map(async |n| {
        tokio::time::sleep(Duration::from_millis(100) * n).await;
        client.try_grant("a", 600_000).await
    });
    let granted = join_all(grants).await.into_iter().flatten().count();
    assert_eq!((cluster.term(leader).await, granted), (term, 40));
    let output = cluster
        .run_command(&["cluster", "transfer-leader", &other.to_string()])
        .await;
    assert!(output.status.success(), "{output:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fast_nodes_wait_for_a_slow_one_that_is_to_take_over() {
    let (cluster, [leader, slow, _]) = start(Cluster::new(3).await).await;
    cluster.delay_syncs(slow, Duration::from_millis(400));
    cluster.wait_for_grant(leader, "a").await;
    grant_until_warning(&cluster, slow).await;
    let client = cluster.client(leader).with_deadline(TIMEOUT);
    client.transfer_leader(slow).await.unwrap();
    cluster.wait_for_grant(leader, "a").await;
    assert_eq!(cluster.wait_until_ready().await, slow);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_succeeds_if_a_commit_takes_longer_than_its_first_attempt() {
    let (cluster, roles) = start(Cluster::new(3).await).await;
    for node in roles {
        cluster.delay_syncs(node, Duration::from_millis(1_050));
    }
    let output = cluster
        .run_command(&["acquire", "a", "--timeout", "25s"])
        .await;
    assert!(output.status.success(), "{output:?}");
}
