//! Nodes that restart at other addresses.

use std::time::Instant;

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
async fn nodes_on_each_others_addresses_meet_when_dns_follows() {
    swap_addresses(Cluster::with_names(3).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_on_each_others_addresses_meet_when_dns_follows_with_tls() {
    let mut cluster = Cluster::with_names(3).await;
    cluster.use_tls();
    swap_addresses(cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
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
        assert!(message.contains("add --old-process-gone"));
    }
    let guide = include_str!("../../../docs/repairing-a-cluster.md");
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
    assert_held(&cluster, before).await;
}

async fn update_node(cluster: &Cluster, node: u64, to: u64, flags: &[&str]) -> (i32, String) {
    let (id, address) = (
        node.to_string(),
        cluster.layout.peer_address(to).to_string(),
    );
    let command = [&["cluster", "update-node", &id, &address], flags].concat();
    let output = cluster.run_command(&command).await;
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

async fn assert_held(cluster: &Cluster, token: u64) {
    let inspected = cluster.run_command(&["inspect", "r"]).await;
    let text = String::from_utf8_lossy(&inspected.stdout);
    assert!(text.contains(&token.to_string()), "{inspected:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_named_command_completes_a_move_after_the_loss_of_a_voter() {
    let mut cluster = Cluster::new(3).await;
    cluster.attach_sync_delays();
    // The other voter must count as alive until the leader has written the entry.
    cluster.set_flag("election-min", "1s");
    cluster.set_flag("election-max", "1500ms");
    let [leader, moved, lost] = cluster.start_and_grant().await;
    let before = cluster.wait_for_grant(1, "r").await;
    cluster.wait_until_caught_up().await;
    cluster.kill(moved);
    start_moved(&mut cluster, moved, 4).await;
    let address = cluster.layout.peer_address(4).to_string();
    let has_entry = async || {
        let members = cluster.status(leader).await?.members;
        members.into_iter().find(|it| it.peer_address == address)
    };
    // A refusal would mean that the moved node has answered a moment ago.
    cluster
        .wait_for_warning(leader, "a node does not answer")
        .await;
    cluster.hang_syncs(lost);
    tokio::select! {
        ended = update_node(&cluster, moved, 4, &[]) => panic!("{ended:?}"),
        _ = eventually("the leader has the entry", TIMEOUT, has_entry) => {}
    }
    cluster.kill(lost);
    // The entry is all that the leader remembers.
    assert_eq!(cluster.terminate(leader).await, 0);
    cluster.start(leader);

    let message = wait_until_not_ready(&cluster, leader, "is not committed").await;
    run_named_command(&cluster, &message).await;
    assert_held(&cluster, before).await;
    assert!(cluster.wait_for_grant(moved, "other").await > before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_have_moved_together_need_not_return_to_their_old_addresses() {
    let mut cluster = Cluster::new(3).await;
    cluster.start_and_grant().await;
    let before = cluster.wait_for_grant(1, "r").await;
    cluster.kill_all();
    cluster.start(1);
    for node in [2, 3] {
        start_moved(&mut cluster, node, node + 3).await;
    }
    for node in [2, 3] {
        let (code, text) = update_node(&cluster, node, node + 3, &["--old-process-gone"]).await;
        assert_eq!(code, 0, "{text}");
    }
    cluster.wait_until_caught_up().await;
    assert_held(&cluster, before).await;

    // The confirmation has ended, so the next move takes effect.
    assert_eq!(cluster.terminate(3).await, 0);
    let message = start_moved(&mut cluster, 3, 4).await;
    run_named_command(&cluster, &message).await;
    cluster.wait_for_grant(3, "other").await;
    cluster.wait_until_caught_up().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_confirmation_is_refused_while_the_old_process_answers() {
    let mut cluster = Cluster::new(3).await;
    let [_, node, _] = cluster.start_and_grant().await;
    assert_eq!(cluster.terminate(node).await, 0);
    let copy = cluster.copy_data(node);
    cluster.start(node);
    cluster.wait_until_caught_up().await;
    let layout = &cluster.layout;
    let mut arguments = cluster.initial_member_args(node);
    for (flag, value) in [
        ("data-dir", copy.display().to_string()),
        ("audit-log", layout.audit_log(4).display().to_string()),
        ("listen", layout.client_address(4).to_string()),
        ("http-listen", layout.http_address(4).to_string()),
        ("peer-listen", layout.peer_address(4).to_string()),
        ("peer-advertise", layout.peer_address(4).to_string()),
    ] {
        arguments = with_flag(arguments, flag, value);
    }
    cluster.start_with(4, &arguments);
    wait_until_not_ready(&cluster, 4, "another process").await;
    let (code, text) = update_node(&cluster, node, 4, &["--old-process-gone"]).await;
    assert!(code == 3 && text.contains("still answers"), "{text}");
}
