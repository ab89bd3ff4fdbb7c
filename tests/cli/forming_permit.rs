//! The file `MAY-FORM`, with which `cluster install` permits a node with `join` to form a cluster.

use std::{fs, path::PathBuf};

use fencepost_server::store::AUTOMATIC_PERMIT;
use fencepost_testing::nodes::{Cluster, pages};
use fencepost_testing::waiting::{TIMEOUT, eventually, wait_until};

fn permit(cluster: &Cluster, node: u64) -> PathBuf {
    cluster.layout.data_dir(node).join("MAY-FORM")
}

/// Starts a node with the settings of a bundle for `peers`.
fn start(cluster: &mut Cluster, node: u64, peers: &[u64]) {
    let mut arguments = cluster.initial_member_args(node);
    *arguments.last_mut().unwrap() = cluster.layout.peer_list(peers.iter().copied());
    arguments.push("--join".to_owned());
    cluster.start_with(node, &arguments);
}

fn start_with_permit(cluster: &mut Cluster, node: u64, peers: &[u64], text: &str) {
    fs::create_dir_all(cluster.layout.data_dir(node)).unwrap();
    fs::write(permit(cluster, node), text).unwrap();
    start(cluster, node, peers);
}

fn install(cluster: &mut Cluster, node: u64, peers: &[u64]) {
    start_with_permit(cluster, node, peers, AUTOMATIC_PERMIT);
}

async fn wait_until_permit_ends(cluster: &Cluster, node: u64) {
    wait_until("the permit ends", || !permit(cluster, node).exists()).await;
}

/// Waits until the node gives this reason why it is not ready.
pub(crate) async fn wait_for_reason(cluster: &Cluster, node: u64, text: &str) {
    eventually(text, TIMEOUT, async || {
        let page = pages::get(cluster.layout.http_address(node), "/readyz").await;
        page.ok().filter(|(_, reason)| reason.contains(text))
    })
    .await;
}

async fn formed_cluster() -> Cluster {
    let mut cluster = Cluster::patient().await;
    cluster.omit_node_ids();
    (1..=3).for_each(|node| install(&mut cluster, node, &[1, 2, 3]));
    cluster.wait_for_grant(1, "r").await;
    for node in 1..=3 {
        wait_until_permit_ends(&cluster, node).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_join_form_a_cluster_only_once() {
    let mut cluster = formed_cluster().await;
    for node in 1..=3 {
        cluster.lose_volume(node);
    }
    (1..=3).for_each(|node| start(&mut cluster, node, &[1, 2, 3]));
    wait_for_reason(&cluster, 1, "forms no cluster by itself").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn machines_that_are_reinstalled_in_turn_form_no_second_cluster() {
    let mut cluster = formed_cluster().await;
    // The playbook runs twice. From the third machine on, no node has the cluster.
    for node in [1, 2, 3, 1, 2, 3] {
        cluster.lose_volume(node);
        install(&mut cluster, node, &[1, 2, 3]);
        wait_until_permit_ends(&cluster, node).await;
        // The next machine takes longer than this restart.
        eventually("the node runs again", TIMEOUT, async || {
            cluster.status(node).await
        })
        .await;
    }
    // These processes were started with a permit.
    for node in 1..=3 {
        wait_for_reason(&cluster, node, "because it has seen one").await;
    }
    let output = cluster.run_command(&["cluster", "form"]).await;
    assert_eq!(output.status.code(), Some(3), "{output:?}");

    // As `--new-cluster` does.
    for node in 1..=3 {
        cluster.kill(node);
        start_with_permit(&mut cluster, node, &[1, 2, 3], "");
        if node == 1 {
            wait_for_reason(&cluster, node, "or has seen a cluster").await;
        }
    }
    cluster.wait_for_grant(1, "r").await;
}

/// Outdated bundles list only this node, or nodes that are gone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_only_gets_calls_of_the_cluster_loses_its_permit() {
    let mut cluster = formed_cluster().await;
    for (peers, reason) in [
        (&[1][..], "as its current bundle does"),
        (&[1, 4, 5], "no node answers"),
    ] {
        cluster.lose_volume(1);
        install(&mut cluster, 1, peers);
        wait_until_permit_ends(&cluster, 1).await;
        wait_for_reason(&cluster, 1, reason).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_new_nodes_advise_different_ids() {
    let mut cluster = Cluster::new(1).await;
    cluster.omit_node_ids();
    install(&mut cluster, 1, &[1]);
    cluster.wait_for_grant(1, "r").await;
    let commands = [(2, 4), (3, 5)].map(|(node, id)| {
        start(&mut cluster, node, &[1, 2, 3]);
        (
            node,
            format!(
                "cluster add-node {id} {}",
                cluster.layout.peer_address(node)
            ),
        )
    });
    for (node, command) in &commands {
        wait_for_reason(&cluster, *node, command).await;
    }
    for (_, command) in &commands {
        let output = cluster
            .run_command(&Vec::from_iter(command.split(' ')))
            .await;
        assert!(output.status.success(), "{output:?}");
        let advice = String::from_utf8_lossy(&output.stdout);
        assert!(advice.contains("a voter automatically"), "{advice}");
    }
}
