//! Nodes that restart at other addresses.

use std::{fs, time::Instant};

use fencepost_testing::{
    nodes::{Cluster, machines::node_name},
    waiting::{TIMEOUT, eventually},
};

use crate::{
    lost_volumes::wait_until_not_ready, node_replacement::run_named_command,
    startup_errors::with_flag,
};

/// rqlite#695: the connections to the wrong nodes are healthy, so nothing else would end them.
async fn swap_addresses(mut cluster: Cluster) {
    cluster.layout.name_peers();
    cluster.start_and_grant().await;
    cluster.kill_all();
    let next = |node| node % 3 + 1;
    for node in 1..=3 {
        cluster.layout.move_node(node, next(node));
    }
    cluster.start_all();
    let warning = eventually("a call reaches the wrong node", TIMEOUT, async || {
        let mut logs = (1..=3).map(|node| cluster.read_log(node));
        logs.find(|log| log.contains("whose address leads here"))
    })
    .await;
    assert!(
        warning.contains("DNS") && !warning.contains("Lost disks"),
        "{warning}"
    );

    for node in 1..=3 {
        cluster.names().set(&node_name(node), [next(node)]);
    }
    let changed_at = Instant::now();
    cluster.wait_for_grant(1, "r").await;
    println!("a grant {:?} after the change of DNS", changed_at.elapsed());
    // Each kind of traffic has its own connection.
    for node in [2, 3] {
        cluster.wait_for_grant(node, "r").await;
    }
    cluster.wait_until_caught_up().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn nodes_on_each_others_addresses_meet_when_dns_follows() {
    swap_addresses(Cluster::with_names(3).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn nodes_on_each_others_addresses_meet_when_dns_follows_with_tls() {
    let mut cluster = Cluster::with_names(3).await;
    cluster.use_tls();
    swap_addresses(cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn a_peer_is_found_if_the_first_address_of_its_name_leads_to_another_node() {
    let mut cluster = Cluster::with_names(3).await;
    cluster.layout.name_peers();
    for node in 1..=3 {
        cluster.names().set(&node_name(node), [node % 3 + 1, node]);
    }
    cluster.start_and_grant().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_learns_a_new_client_address() {
    let mut cluster = Cluster::new(3).await;
    let [leader, moved, _] = cluster.start_and_grant().await;
    cluster.kill(moved);
    let address = cluster.layout.client_address(4).to_string();
    cluster.start_with(
        moved,
        &with_flag(cluster.initial_member_args(moved), "listen", &address),
    );
    eventually("the leader has the new address", TIMEOUT, async || {
        let members = cluster.status(leader).await?.members;
        let member = members.into_iter().find(|member| member.node_id == moved)?;
        (member.client_address == address).then_some(())
    })
    .await;
    eventually("status reaches all nodes", TIMEOUT, async || {
        cluster
            .run_command(&["cluster", "transfer-leader", &moved.to_string()])
            .await;
        let status = cluster.run_command(&["status"]).await;
        let text = String::from_utf8(status.stdout).unwrap();
        (text.contains(&address) && !text.contains("no contact")).then_some(())
    })
    .await;
}

/// Starts a node with its data directory at the peer address of node `to`, and returns what it says about this.
async fn start_moved(cluster: &mut Cluster, node: u64, to: u64) -> String {
    let address = cluster.layout.peer_address(to);
    let arguments = with_flag(cluster.initial_member_args(node), "peer-listen", address);
    cluster.start_with(node, &with_flag(arguments, "peer-advertise", address));
    wait_until_not_ready(cluster, node, "new peer address").await
}

/// Follows "Changing addresses" in docs/repairing-a-cluster.md.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn if_all_addresses_change_the_nodes_move_one_at_a_time() {
    let mut cluster = Cluster::new(3).await;
    cluster.start_and_grant().await;
    let before = cluster.wait_for_grant(1, "r").await;
    cluster.kill_all();
    for node in 1..=3 {
        let message = start_moved(&mut cluster, node, node + 3).await;
        assert!(message.contains("start them at their old addresses and move one at a time"));
    }
    let guide = fs::read_to_string("docs/repairing-a-cluster.md").unwrap();
    assert!(guide.contains("## Changing addresses"));

    cluster.kill_all();
    cluster.start_all();
    for node in 1..=3 {
        cluster.wait_until_caught_up().await;
        assert_eq!(cluster.terminate(node).await, 0);
        let message = start_moved(&mut cluster, node, node + 3).await;
        let status = cluster.run_command(&["cluster", "status"]).await;
        let status = String::from_utf8(status.stdout).unwrap();
        assert!(status.contains("update-node"), "{status}");
        run_named_command(&cluster, &message).await;
        cluster.wait_for_grant(node, "other").await;
    }
    cluster.wait_until_caught_up().await;
    let inspected = cluster.run_command(&["inspect", "r"]).await;
    assert!(String::from_utf8_lossy(&inspected.stdout).contains(&before.to_string()));
}
