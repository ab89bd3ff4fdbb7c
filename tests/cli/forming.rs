//! `fencepost cluster form`, without which nodes with the default settings form no cluster.

use std::{fs, time::Duration};

use fencepost_proto::v1::Role;
use fencepost_testing::nodes::{Cluster, pages};
use fencepost_testing::waiting::{TIMEOUT, eventually, wait_until};

const STEP: &str = "run `fencepost cluster form`";
const ALL_EMPTY: &str = "all nodes in `peers` are empty";

async fn prepare(has_node_ids: bool) -> Cluster {
    let mut cluster = Cluster::patient().await;
    cluster.use_default_join();
    cluster.set_flag("issuer", "prod");
    if !has_node_ids {
        cluster.omit_node_ids();
    }
    cluster
}

/// Runs the command, and requires this exit code and text.
async fn form(cluster: &Cluster, options: &[&str], code: i32, text: &str) {
    let command = [&["cluster", "form"], options].concat();
    let output = cluster.run_command(&command).await;
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(printed.contains(text), "{printed}");
}

async fn formed(has_node_ids: bool) -> Cluster {
    let mut cluster = prepare(has_node_ids).await;
    cluster.start_all();
    form(&cluster, &[], 0, "Formed cluster").await;
    cluster.wait_for_grant(1, "held").await;
    cluster.wait_until_caught_up().await;
    cluster
}

/// Waits until the node gives this reason why it is not ready.
async fn wait_for_reason(cluster: &Cluster, node: u64, text: &str) {
    eventually(text, TIMEOUT, async || {
        let page = pages::get(cluster.layout.http_address(node), "/readyz").await;
        page.ok().filter(|(_, reason)| reason.contains(text))
    })
    .await;
}

async fn wait_until_seen(cluster: &Cluster, node: u64) {
    let record = cluster.layout.data_dir(node).join("SAW-CLUSTER");
    wait_until("the node records the cluster", || record.exists()).await;
}

/// Starts a node with other `peers`.
fn start_with_peers(cluster: &mut Cluster, node: u64, peers: &[u64]) {
    let mut arguments = cluster.initial_member_args(node);
    *arguments.last_mut().unwrap() = cluster.layout.peer_list(peers.iter().copied());
    cluster.start_with(node, &arguments);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_nodes_name_the_step_and_no_restart_repeats_it() {
    let mut cluster = formed(false).await;
    form(&cluster, &[], 0, "has formed already").await;

    let volumes = [1, 2, 3].map(|node| (node, cluster.lose_volume(node)));
    cluster.start(1);
    wait_for_reason(&cluster, 1, STEP).await;
    cluster.start_all();
    for node in 1..=3 {
        wait_for_reason(&cluster, node, ALL_EMPTY).await;
    }
    cluster.wait_for_warning(1, STEP).await;
    let status = cluster.run_command(&["status"]).await;
    assert!(
        String::from_utf8_lossy(&status.stderr).contains(STEP),
        "{status:?}"
    );
    let hold = ["acquire", "held", "--timeout", "1s"];
    assert_eq!(cluster.run_command(&hold).await.status.code(), Some(4));

    cluster.kill_all();
    for (node, volume) in &volumes {
        cluster.restore_data(*node, volume);
    }
    cluster.start_all();
    form(&cluster, &[], 0, "has formed already").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_playbook_that_empties_one_node_after_the_other_forms_no_second_cluster() {
    for has_node_ids in [true, false] {
        let mut cluster = formed(has_node_ids).await;
        // In the end, no node has met a member.
        for node in [1, 2, 3, 1, 2] {
            cluster.lose_volume(node);
            cluster.start(node);
            wait_until_seen(&cluster, node).await;
        }
        cluster.kill_all();
        cluster.start_all();
        form(&cluster, &[], 3, "has seen a cluster").await;

        // "Lost disks"
        for node in 1..=3 {
            cluster.lose_volume(node);
        }
        cluster.start_all();
        form(&cluster, &[], 0, "Formed cluster").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_with_data_prevents_a_new_cluster() {
    let mut cluster = formed(true).await;
    cluster.lose_volume(1);
    cluster.lose_volume(2);
    cluster.start_all();
    let first = cluster.layout.client_address(1).to_string();
    form(&cluster, &["--endpoints", &first], 3, "second cluster").await;
    assert_eq!(cluster.status(1).await.unwrap().role(), Role::Forming);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_emptied_first_node_of_a_grown_cluster_listens_before_it_forms_one() {
    let mut cluster = Cluster::new(1).await;
    cluster.use_default_join();
    cluster.set_flag("issuer", "prod");
    // On a busy machine, two voters would lose their quorum while the third is added.
    cluster.set_flag("election-min", "1s");
    cluster.set_flag("election-max", "1500ms");
    cluster.start(1);
    form(&cluster, &[], 0, "Formed cluster").await;
    for node in [2, 3] {
        start_with_peers(&mut cluster, node, &[1, 2, 3]);
        let (id, address) = (
            node.to_string(),
            cluster.layout.peer_address(node).to_string(),
        );
        let add = ["cluster", "add-node", &id, &address, "--promote"];
        let output = cluster.run_command(&add).await;
        assert!(output.status.success(), "{output:?}");
    }
    cluster.lose_volume(1);
    cluster.start(1);
    let first = cluster.layout.client_address(1).to_string();
    form(&cluster, &["--endpoints", &first], 3, "has seen a cluster").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_says_what_keeps_the_nodes_from_forming() {
    let mut cluster = prepare(true).await;
    cluster.start(1);
    cluster.start(2);
    for node in [1, 2] {
        wait_for_reason(&cluster, node, STEP).await;
    }
    form(&cluster, &["--wait", "0s"], 4, "node 3 (no node answers").await;

    start_with_peers(&mut cluster, 3, &[1, 2, 3, 4, 5]);
    form(&cluster, &[], 3, "give all nodes the same list").await;
    let third = cluster.layout.client_address(3).to_string();
    for (peers, text) in [
        (&[1, 3][..], "two nodes cannot form"),
        (&[1], "not among its initial members"),
    ] {
        cluster.kill(3);
        start_with_peers(&mut cluster, 3, peers);
        form(&cluster, &["--endpoints", &third], 3, text).await;
    }

    cluster.kill(3);
    cluster.start(3);
    wait_for_reason(&cluster, 3, ALL_EMPTY).await;
    let first = cluster.layout.client_address(1).to_string();
    form(
        &cluster,
        &["--endpoints", &third, "--wait", "1s"],
        4,
        &first,
    )
    .await;
    let pin = ["--cluster-id", "0123456789abcdef0123456789abcdef"];
    form(&cluster, &pin, 3, "names an earlier cluster").await;
    let expired = ["--not-after", "2020-01-01T00:00:00Z"];
    form(&cluster, &expired, 3, "has passed").await;

    let in_time = ["--not-after", "2999-01-01T00:00:00Z"];
    form(&cluster, &in_time, 0, "Formed cluster").await;
}

/// The installers of earlier releases have left this file in the directories of blank nodes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_permit_of_an_earlier_release_forms_no_cluster() {
    for text in ["first installation\n", ""] {
        let mut cluster = prepare(false).await;
        for node in 1..=3 {
            let directory = cluster.layout.data_dir(node);
            fs::create_dir_all(&directory).unwrap();
            fs::write(directory.join("MAY-FORM"), text).unwrap();
        }
        cluster.start_all();
        for node in 1..=3 {
            wait_for_reason(&cluster, node, "forms no cluster by itself").await;
        }
        form(&cluster, &[], 0, "Formed cluster").await;
    }
}

/// Outdated bundles list only this node, or nodes that are gone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_only_gets_calls_of_the_cluster_forms_no_other() {
    let mut cluster = formed(false).await;
    let first = cluster.layout.client_address(1).to_string();
    for peers in [&[1][..], &[1, 4, 5]] {
        cluster.lose_volume(1);
        start_with_peers(&mut cluster, 1, peers);
        wait_until_seen(&cluster, 1).await;
        form(&cluster, &["--endpoints", &first], 3, "has seen a cluster").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_default_issuer_serves_an_existing_cluster_but_no_new_one() {
    let mut cluster = Cluster::patient().await;
    cluster.omit_node_ids();
    cluster.replace_after(Duration::from_millis(500));
    // With `join` turned off, as all releases can.
    cluster.start_and_wait().await;
    cluster.kill_all();
    cluster.use_default_join();
    cluster.start_and_wait().await;
    form(&cluster, &[], 0, "has formed already").await;

    // The node with the lowest id is the one that would create a cluster.
    cluster.lose_volume(1);
    cluster.start(1);
    let replaced = cluster.run_command(&["cluster", "replace-node", "1"]).await;
    assert!(replaced.status.success(), "{replaced:?}");
    start_with_peers(&mut cluster, 7, &[1, 2, 3, 7]);
    let address = cluster.layout.peer_address(7).to_string();
    wait_for_reason(&cluster, 7, &format!("add-node 8 {address}")).await;
    let add = ["cluster", "add-node", "8", &address, "--promote"];
    let added = cluster.run_command(&add).await;
    assert!(added.status.success(), "{added:?}");

    // "Lost disks"
    cluster.kill(7);
    for node in 1..=3 {
        cluster.lose_volume(node);
    }
    cluster.start_all();
    form(&cluster, &[], 3, "use --issuer fencepost").await;
    cluster.kill_all();
    cluster.set_flag("issuer", "fencepost");
    cluster.start_all();
    form(&cluster, &[], 0, "Formed cluster").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_new_nodes_advise_different_ids() {
    let mut cluster = Cluster::new(1).await;
    cluster.omit_node_ids();
    cluster.start_and_wait().await;
    cluster.use_default_join();
    let commands = [(2, 4), (3, 5)].map(|(node, id)| {
        start_with_peers(&mut cluster, node, &[1, 2, 3]);
        let address = cluster.layout.peer_address(node);
        (node, format!("cluster add-node {id} {address}"))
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
