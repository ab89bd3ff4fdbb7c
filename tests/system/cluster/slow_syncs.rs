//! Real nodes notice that their syncs are slow. `tests/simulation/cases` has more elections on slow disks.

use std::time::{Duration, Instant};

use fencepost_testing::{
    nodes::Cluster,
    waiting::{TIMEOUT, eventually},
};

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_elected_with_syncs_of_100_ms() {
    let sync = Duration::from_millis(100);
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
    eventually("the status warns", TIMEOUT, async || {
        let warnings = cluster.status(follower).await?.warnings;
        warnings
            .into_iter()
            .find(|it| it.contains("syncs are slow"))
    })
    .await;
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
