//! `fencepost cluster form`, without which nodes with the default settings form no cluster.

use fencepost_proto::v1::Role;
use fencepost_testing::{nodes::Cluster, waiting::wait_until};

use crate::forming_permit::wait_for_reason;

const STEP: &str = "run `fencepost cluster form`";
const ALL_EMPTY: &str = "all nodes in `peers` are empty";

async fn prepare(has_node_ids: bool) -> Cluster {
    let mut cluster = Cluster::patient().await;
    cluster.use_default_join();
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
