//! Nodes that start without their data form no second cluster: after a cluster has grown from one node, and with `join`.

use std::time::Duration;

use fencepost_proto::v1::Role;
use fencepost_testing::{
    nodes::{Cluster, pages},
    waiting::{TIMEOUT, eventually, wait_until},
};

use crate::{fixture::IDENTITY, lost_volumes::wait_until_not_ready, startup_errors::with_flag};

/// Longer than a single node listens for members, with the default timing.
const PAST_LISTENING: Duration = Duration::from_millis(1_500);

const NEW_CLUSTER: &str = "creating a new cluster";
const FORMS_NONE: &str = "this node forms no cluster, because it has seen one";
const SEEN_CLUSTER: &str = "SAW-CLUSTER";

/// Starts node 1 alone, and adds nodes 2 and 3.
async fn grow(configure: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut cluster = Cluster::new(1).await;
    configure(&mut cluster);
    cluster.start(1);
    cluster.wait_for_grant(1, "held").await;
    for node in [2, 3] {
        cluster.start_with(node, &cluster.joining_node_args(node));
        let (id, address) = (
            node.to_string(),
            cluster.layout.peer_address(node).to_string(),
        );
        let command = ["cluster", "add-node", &id, &address, "--promote"];
        let output = cluster.run_command(&command).await;
        assert!(output.status.success(), "{output:?}");
    }
    cluster.wait_until_caught_up().await;
    cluster
}

async fn lead(cluster: &Cluster, node: u64) {
    eventually("the node leads", TIMEOUT, async || {
        let command = ["cluster", "transfer-leader", &node.to_string()];
        cluster.run_command(&command).await;
        (cluster.agreed_leader().await? == node).then_some(())
    })
    .await;
}

async fn wait_for_log(cluster: &Cluster, node: u64, text: &str) {
    wait_until(text, || cluster.read_log(node).contains(text)).await;
}

async fn assert_stays_blank(cluster: &Cluster, node: u64) {
    tokio::time::sleep(PAST_LISTENING).await;
    assert_eq!(cluster.status(node).await.unwrap().role(), Role::Forming);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_emptied_leader_of_a_grown_cluster_forms_none() {
    let mut cluster = grow(|_| {}).await;
    lead(&cluster, 1).await;
    let volume = cluster.lose_volume(1);
    cluster.start(1);
    wait_until_not_ready(&cluster, 1, FORMS_NONE).await;
    // The cluster still exists when its calls pause, and when this node restarts.
    for node in [2, 3] {
        cluster.process(node).pause();
    }
    cluster.kill(1);
    cluster.start(1);
    wait_until_not_ready(&cluster, 1, FORMS_NONE).await;
    assert_stays_blank(&cluster, 1).await;
    for node in [2, 3] {
        cluster.process(node).resume();
    }

    cluster.kill(1);
    cluster.restore_data(1, &volume);
    cluster.start_with(1, &cluster.joining_node_args(1));
    cluster.wait_for_grant(1, "r").await;
    cluster.wait_until_caught_up().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_emptied_follower_waits_for_slow_tls_handshakes_of_its_grown_cluster() {
    let mut cluster = grow(|cluster| {
        cluster.attach_relays();
        cluster.use_tls();
    })
    .await;
    lead(&cluster, 2).await;
    cluster.lose_volume(1);
    cluster
        .wait_for_warning(2, "does not answer the leader")
        .await;
    // New connections arrive, but their handshakes do not end.
    for node in [2, 3] {
        cluster.relays().hold(1, node);
    }
    cluster.start(1);
    eventually("the node runs", TIMEOUT, async || cluster.status(1).await).await;
    assert_stays_blank(&cluster, 1).await;
    cluster.relays().release_all();
    wait_for_log(&cluster, 1, FORMS_NONE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_emptied_first_node_is_replaced_once_it_has_all_members_in_its_settings() {
    let mut cluster = grow(|cluster| cluster.replace_after(Duration::from_secs(1))).await;
    cluster.lose_volume(1);
    cluster.omit_node_ids();
    cluster.start(1);
    wait_until_not_ready(&cluster, 1, "list all members in `peers`").await;
    cluster.kill(1);
    let peers = cluster.layout.peer_list(1..=3);
    cluster.start_with(
        1,
        &with_flag(cluster.initial_member_args(1), "peers", peers),
    );
    let endpoint = cluster.layout.client_address(2).to_string();
    let command = ["cluster", "replace-node", "1", "--endpoints", &endpoint];
    let output = cluster.run_command(&command).await;
    assert!(output.status.success(), "{output:?}");
    assert_eq!(cluster.node_id(1).await, Some(4));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_cluster_that_formed_while_the_first_was_down_is_reported() {
    let mut cluster = grow(|_| {}).await;
    cluster.lose_volume(1);
    cluster.kill_all();
    cluster.start(1);
    cluster.wait_for_grant(1, "r").await;
    assert_eq!(cluster.read_log(1).matches(NEW_CLUSTER).count(), 2);
    for node in [2, 3] {
        cluster.start_with(node, &cluster.joining_node_args(node));
    }
    wait_for_log(&cluster, 1, "both clusters may grant the same lock").await;

    // Node 3 can cause that message before node 2 listens.
    let metrics = async |node| {
        let page = pages::get(cluster.layout.http_address(node), "/metrics").await;
        page.map(|(_, text)| text).unwrap_or_default()
    };
    eventually("the first cluster notices", 2 * TIMEOUT, async || {
        metrics(2)
            .await
            .find("fencepost_foreign_member_addresses 1")
    })
    .await;
    wait_for_log(&cluster, 2, "leads to another cluster").await;
    eventually("its status has the fault", TIMEOUT, async || {
        let mut faults = cluster.status(2).await?.faults.into_iter();
        faults.find(|it| it.contains("another cluster runs"))
    })
    .await;
    assert!(
        metrics(1)
            .await
            .contains("fencepost_foreign_member_addresses 0")
    );
    for node in [1, 2] {
        let id = cluster
            .status(node)
            .await
            .unwrap()
            .header
            .unwrap()
            .cluster_id;
        let series = format!("fencepost_cluster_info{{id=\"{id}\"}} 1");
        assert!(metrics(node).await.contains(&series));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_fixed_id_remembers_the_cluster_that_has_refused_it() {
    let mut cluster = Cluster::new(3).await;
    cluster.start_and_grant().await;
    cluster.wait_until_caught_up().await;
    cluster.lose_volume(3);
    cluster.start(3);
    assert_eq!(cluster.wait_for_exit(3).await, IDENTITY);
    cluster.lose_volume(1);
    cluster.lose_volume(2);
    cluster.start_all();
    for node in 1..=3 {
        wait_until_not_ready(&cluster, node, FORMS_NONE).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_nodes_tell_each_other_of_their_cluster_until_all_are_emptied_together() {
    let mut cluster = Cluster::new(3).await;
    cluster.use_auto_replace();
    cluster.start_and_grant().await;
    cluster.wait_until_caught_up().await;
    // From the third start on, no node has the cluster. In the end, none has met a member.
    for node in [1, 2, 3, 1, 2] {
        cluster.lose_volume(node);
        cluster.start(node);
        let record = cluster.layout.data_dir(node).join(SEEN_CLUSTER);
        wait_until("the node records the cluster", || record.exists()).await;
    }
    cluster.kill_all();
    cluster.start_all();
    for node in 1..=3 {
        wait_until_not_ready(&cluster, node, "not enough to empty one node at a time").await;
    }

    // "Lost disks"
    for node in 1..=3 {
        cluster.lose_volume(node);
    }
    cluster.start_all();
    assert_eq!(cluster.wait_until_all_vote().await, [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mistyped_address_of_an_empty_node_that_has_seen_its_cluster_leaves_no_record() {
    let mut cluster = Cluster::new(3).await;
    let stranger = cluster.layout.data_dir(4);
    std::fs::create_dir_all(&stranger).unwrap();
    std::fs::write(stranger.join(SEEN_CLUSTER), "").unwrap();
    let peers = cluster.layout.peer_list(4..=4);
    let arguments = with_flag(cluster.initial_member_args(4), "peers", peers);
    cluster.start_with(4, &arguments);
    wait_until_not_ready(&cluster, 4, FORMS_NONE).await;

    let peers = cluster.layout.peer_list([1, 2, 4]);
    let arguments = with_flag(cluster.initial_member_args(1), "peers", peers);
    cluster.start_with(1, &arguments);
    wait_until_not_ready(&cluster, 1, "node 4: it has `join`").await;
    cluster.kill(1);
    (1..=3).for_each(|node| cluster.start(node));
    cluster.wait_for_grant(1, "r").await;
}

fn start_with_join(cluster: &mut Cluster, node: u64) {
    let mut arguments = cluster.initial_member_args(node);
    arguments.push("--join".into());
    cluster.start_with(node, &arguments);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_join_late_volumes_form_no_cluster_and_a_lost_one_is_still_replaced() {
    let mut cluster = Cluster::new(3).await;
    cluster.use_auto_replace();
    cluster.start_and_grant().await;
    cluster.wait_for_warning(1, NEW_CLUSTER).await;
    let token = cluster.wait_for_grant(1, "held").await;
    let cluster_id = async |cluster: &Cluster| {
        let status = cluster.status(1).await.unwrap();
        status.header.unwrap().cluster_id
    };
    let first_id = cluster_id(&cluster).await;

    let volumes = [1, 2, 3].map(|node| (node, cluster.lose_volume(node)));
    (1..=3).for_each(|node| start_with_join(&mut cluster, node));
    for node in 1..=3 {
        wait_until_not_ready(&cluster, node, "forms no cluster by itself").await;
    }
    // One node with the setting is enough.
    for node in [1, 2] {
        cluster.kill(node);
        cluster.start(node);
    }
    wait_until_not_ready(&cluster, 1, "node 3: it has `join`").await;
    assert!(!cluster.layout.data_dir(1).join(SEEN_CLUSTER).exists());

    // The volume of node 1 does not return.
    cluster.kill_all();
    for (node, volume) in &volumes[1..] {
        cluster.restore_data(*node, volume);
    }
    cluster.replace_after(Duration::from_secs(1));
    (1..=3).for_each(|node| start_with_join(&mut cluster, node));
    assert_eq!(cluster.wait_until_all_vote().await, [4, 2, 3]);
    assert_eq!(cluster_id(&cluster).await, first_id);

    // "Lost disks"
    for node in 1..=3 {
        cluster.lose_volume(node);
    }
    cluster.start_all();
    assert!(cluster.wait_for_grant(1, "held").await > token);
    assert_ne!(cluster_id(&cluster).await, first_id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_join_a_single_node_keeps_its_cluster_and_forms_no_other() {
    let mut cluster = Cluster::new(1).await;
    cluster.start(1);
    let token = cluster.wait_for_grant(1, "held").await;
    let volume = cluster.lose_volume(1);
    start_with_join(&mut cluster, 1);
    wait_until_not_ready(&cluster, 1, "mount the volumes with its data").await;
    assert_stays_blank(&cluster, 1).await;
    cluster.kill(1);
    cluster.restore_data(1, &volume);
    start_with_join(&mut cluster, 1);
    assert!(cluster.wait_for_grant(1, "held").await > token);
}
