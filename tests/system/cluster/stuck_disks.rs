//! A leader whose disk is stuck or nearly full hands over, but only to a node that can do better.

use std::time::Duration;

use fencepost_testing::{
    nodes::Cluster,
    waiting::{TIMEOUT, eventually},
};

use crate::slow_syncs::start;

/// Starts a node with another value for one of the usual flags.
fn start_with_flag(cluster: &mut Cluster, node: u64, flag: &str, value: &str) {
    let mut arguments = cluster.initial_member_args(node);
    let at = arguments.iter().position(|argument| argument == flag);
    arguments[at.unwrap() + 1] = value.into();
    cluster.start_with(node, &arguments);
}

/// Checks the warning, the health checks and the metric of a node that cannot write to `path`.
async fn assert_reports_stuck(cluster: &Cluster, node: u64, path: &std::path::Path) {
    let warning = cluster.wait_for_warning(node, "age_ms=").await;
    assert!(warning.contains(path.to_str().unwrap()), "{warning}");
    let (code, why) = cluster.page(node, "/readyz").await;
    assert!(code == 503 && why.contains("disk"), "{code} {why}");
    assert_eq!(cluster.page(node, "/healthz").await.0, 200);
    let (_, metrics) = cluster.page(node, "/metrics").await;
    let age = metrics
        .lines()
        .find_map(|line| line.strip_prefix("fencepost_storage_sync_age_seconds "));
    assert!(age.unwrap().parse::<f64>().unwrap() >= 3.0, "{age:?}");
}

async fn wait_until_recovered(cluster: &Cluster, node: u64) {
    eventually("the node is ready again", TIMEOUT, async || {
        (cluster.page(node, "/readyz").await.0 == 200).then_some(())
    })
    .await;
    cluster.wait_for_grant(node, "after").await;
    cluster.wait_until_caught_up().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_sync_hangs_reports_it_and_hands_over() {
    let (cluster, [old, slow, healthy]) = start(Cluster::patient().await).await;
    cluster.hang_syncs(old);
    cluster.delay_syncs(slow, Duration::from_millis(1_100));
    cluster.wait_for_grant(old, "a").await;
    let warning = cluster.wait_for_warning(old, " to=").await;
    assert!(warning.contains(&format!(" to={healthy}")), "{warning}");
    cluster.delay_syncs(slow, Duration::ZERO);
    cluster.wait_for_successor(old, old).await;
    assert_reports_stuck(&cluster, old, &cluster.layout.data_dir(old)).await;
    let refused = cluster.client(old).inspect("a").await.unwrap_err();
    assert!(refused.message().contains("disk"), "{refused}");
    let output = cluster.run_command(&["acquire", "b"]).await;
    assert!(output.status.success(), "{output:?}");
    let address = cluster.layout.client_address(old).to_string();
    eventually("`status` names the disk", TIMEOUT, async || {
        let output = cluster
            .run_command(&["status", "--endpoints", &address])
            .await;
        String::from_utf8_lossy(&output.stdout)
            .contains("stuck")
            .then_some(())
    })
    .await;
    assert!(!cluster.read_log(old).contains("ERROR"));
    cluster.delay_syncs(old, Duration::ZERO);
    wait_until_recovered(&cluster, old).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_succeeds_although_the_old_leader_cannot_save_its_vote() {
    let (cluster, [old, ..]) = start(Cluster::patient().await).await;
    cluster.hang_syncs(old);
    let output = cluster.run_command(&["cluster", "transfer-leader"]).await;
    assert!(output.status.success(), "{output:?}");
    assert_ne!(cluster.wait_until_ready().await, old);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stuck_leader_stays_if_the_others_cannot_elect_one() {
    let (mut cluster, [leader, alive, dead]) = start(Cluster::patient().await).await;
    let term = cluster.term(leader).await;
    cluster.kill(dead);
    cluster.hang_syncs(leader);
    assert_eq!(cluster.client(leader).try_grant("a", 600_000).await, None);
    assert_reports_stuck(&cluster, leader, &cluster.layout.data_dir(leader)).await;
    let client = cluster.client(leader).with_deadline(TIMEOUT);
    let refused = client.transfer_leader(alive).await.unwrap_err();
    assert!(refused.message().contains("disk"), "{refused}");
    client.inspect("a").await.unwrap();
    assert_eq!(cluster.term(alive).await, term);
    assert_eq!(cluster.terminate(leader).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_free_space_hands_over_only_to_a_node_with_some() {
    let mut cluster = Cluster::patient().await;
    for node in 1..=3 {
        start_with_flag(&mut cluster, node, "--free-space-floor", "1024GiB");
    }
    let leader = cluster.wait_until_ready().await;
    let term = cluster.term(leader).await;
    assert_eq!(cluster.client(leader).try_grant("a", 600_000).await, None);
    let changed = tokio::time::timeout(
        Duration::from_secs(4),
        cluster.wait_for_successor(leader, leader),
    );
    assert!(changed.await.is_err() && cluster.term(leader).await == term);

    let with_space = leader % 3 + 1;
    cluster.kill(with_space);
    cluster.start(with_space);
    cluster.wait_for_grant(leader, "a").await;
    assert_eq!(cluster.wait_until_ready().await, with_space);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_audit_log_counts_as_a_stuck_disk() {
    let mut cluster = Cluster::patient().await;
    let pipe = cluster.layout.audit_log(1);
    rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, rustix::fs::Mode::RWXU).unwrap();
    let [leader, ..] = cluster.start_and_grant().await;
    let at_leader = cluster.client(leader).with_deadline(TIMEOUT);
    at_leader.transfer_leader(1).await.unwrap();
    // The pipe has no reader, and is full after a few dozen lines.
    let client = cluster.client(1);
    eventually("the node is stuck", TIMEOUT, async || {
        client.try_grant(&"a".repeat(50), 600_000).await;
        cluster
            .page(1, "/readyz")
            .await
            .1
            .contains("disk")
            .then_some(())
    })
    .await;
    let new = cluster.wait_for_successor(2, 1).await;
    cluster.wait_for_grant(new, "a").await;
    assert_reports_stuck(&cluster, 1, &pipe).await;
    // It still answers heartbeats.
    let at_new = cluster.client(new).with_deadline(TIMEOUT);
    let refusal = at_new.transfer_leader(1).await.unwrap_err();
    assert!(refusal.message().contains("its disk works"), "{refusal}");
    assert_eq!(cluster.terminate(1).await, 0);
}
