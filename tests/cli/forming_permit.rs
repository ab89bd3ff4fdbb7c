//! The file `MAY-FORM`, with which `cluster install` permits a node with `join` to form a cluster.

use std::{fs, path::PathBuf};

use fencepost_proto::v1::Role;
use fencepost_testing::{nodes::Cluster, waiting::wait_until};

const FORBIDDEN: &str = "`join` forbids a new cluster";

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

fn install(cluster: &mut Cluster, node: u64, peers: &[u64]) {
    fs::create_dir_all(cluster.layout.data_dir(node)).unwrap();
    fs::write(permit(cluster, node), "").unwrap();
    start(cluster, node, peers);
}

async fn wait_until_permit_ends(cluster: &Cluster, node: u64) {
    wait_until("the permit ends", || !permit(cluster, node).exists()).await;
}

async fn wait_for_log(cluster: &Cluster, node: u64, text: &str) {
    wait_until(text, || cluster.read_log(node).contains(text)).await;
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
    wait_for_log(&cluster, 1, FORBIDDEN).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn machines_that_are_reinstalled_in_turn_form_no_second_cluster() {
    let mut cluster = formed_cluster().await;
    for node in [1, 2] {
        cluster.lose_volume(node);
        install(&mut cluster, node, &[1, 2, 3]);
        wait_until_permit_ends(&cluster, node).await;
    }
    cluster.lose_volume(3);
    install(&mut cluster, 3, &[1, 2, 3]);
    // These processes were started with a permit.
    wait_for_log(&cluster, 1, FORBIDDEN).await;
    wait_for_log(&cluster, 2, FORBIDDEN).await;
    wait_for_log(&cluster, 3, "--new-cluster").await;
    assert_eq!(cluster.status(3).await.unwrap().role(), Role::Forming);

    // As that option does.
    for node in [1, 2] {
        cluster.kill(node);
        install(&mut cluster, node, &[1, 2, 3]);
    }
    cluster.wait_for_grant(1, "r").await;
}

/// Outdated bundles list only this node, or nodes that are gone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_only_gets_calls_of_the_cluster_loses_its_permit() {
    let mut cluster = formed_cluster().await;
    for peers in [&[1][..], &[1, 4, 5]] {
        cluster.lose_volume(1);
        install(&mut cluster, 1, peers);
        wait_until_permit_ends(&cluster, 1).await;
        assert!(fencepost_server::config::is_blank(
            &cluster.layout.data_dir(1)
        ));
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
        wait_for_log(&cluster, *node, command).await;
    }
    for (_, command) in &commands {
        let output = cluster
            .run_command(&Vec::from_iter(command.split(' ')))
            .await;
        assert!(output.status.success(), "{output:?}");
    }
}
