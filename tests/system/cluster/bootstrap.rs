//! Forming a cluster. The nodes can start in any order, and one peer list never leads to two clusters.

use std::collections::BTreeSet;

use fencepost_proto::v1::Role;
use fencepost_testing::{
    nodes::{Cluster, pages},
    size::short_or_full,
    waiting::{TIMEOUT, eventually},
};

/// Waits until a node reports that it waits for its peers, and checks its health pages.
async fn check_waits_for_peers(cluster: &Cluster, node: u64) {
    eventually("the node waits for its peers", TIMEOUT, async || {
        let status = cluster.status(node).await?;
        (status.role() == Role::Forming).then_some(())
    })
    .await;
    let (code, reason) = pages::get(cluster.layout.http_address(node), "/readyz")
        .await
        .unwrap();
    assert_eq!(code, 503, "a waiting node is not ready: {reason}");
    assert!(
        reason.contains("waits for"),
        "the reason names the missing peers: {reason}"
    );
    let (code, _) = pages::get(cluster.layout.http_address(node), "/healthz")
        .await
        .unwrap();
    assert_eq!(code, 200, "a waiting node is healthy");
}

/// Checks that all nodes belong to one cluster of three voters.
async fn check_single_cluster(cluster: &Cluster) {
    cluster.wait_until_ready().await;
    cluster.wait_until_caught_up().await;
    let mut ids = BTreeSet::new();
    for node in cluster.initial_members() {
        let status = cluster.status(node).await.unwrap();
        ids.insert(status.header.unwrap().cluster_id);
        assert_eq!(
            status.members.iter().filter(|member| member.voter).count(),
            3
        );
    }
    assert_eq!(ids.len(), 1, "{ids:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_start_at_different_times_form_one_cluster() {
    for order in [[3, 1, 2], [1, 2, 3], [2, 3, 1]] {
        let mut cluster = Cluster::new(3).await;
        for node in order {
            cluster.start(node);
            if node != order[2] {
                check_waits_for_peers(&cluster, node).await;
            }
        }
        check_single_cluster(&cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_forms_after_nodes_crash() {
    let mut cluster = Cluster::new(3).await;
    // Two nodes, the first of them included, are killed while they wait for the third.
    cluster.start(1);
    cluster.start(2);
    check_waits_for_peers(&cluster, 1).await;
    check_waits_for_peers(&cluster, 2).await;
    cluster.kill(1);
    cluster.kill(2);
    cluster.start_all();
    check_single_cluster(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killing_the_first_node_never_creates_two_clusters() {
    // Each round kills the node later, until the cluster has just formed.
    for round in (0..8_u32).step_by(short_or_full(2, 1)) {
        let mut cluster = Cluster::new(3).await;
        cluster.start_all();
        let delay = std::time::Duration::from_millis(12) * round * round;
        tokio::time::sleep(delay).await;
        cluster.kill(1);
        cluster.start(1);
        check_single_cluster(&cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_different_peer_lists_wait_for_a_correction() {
    let mut cluster = Cluster::new(3).await;
    // Node 3 has a wrong address for node 2.
    let [right, wrong] = [
        cluster.layout.peer_address(2),
        cluster.layout.peer_address(9),
    ]
    .map(|at| at.to_string());
    let differing: Vec<String> = cluster
        .initial_member_args(3)
        .iter()
        .map(|argument| argument.replace(&right, &wrong))
        .collect();
    cluster.start(1);
    cluster.start(2);
    cluster.start_with(3, &differing);
    for node in cluster.initial_members() {
        eventually("the page shows both lists", TIMEOUT, async || {
            let (code, reason) = pages::get(cluster.layout.http_address(node), "/readyz")
                .await
                .ok()?;
            (code == 503 && reason.contains(&right) && reason.contains(&wrong)).then_some(())
        })
        .await;
    }
    assert_eq!(cluster.terminate(3).await, 0);
    cluster.start(3);
    check_single_cluster(&cluster).await;
}
