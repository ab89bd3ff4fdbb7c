//! A node with the wrong identity gets no votes and no log entries, and reports what to do.

use std::time::Duration;

use fencepost_server::raft::{Bootstrap, FatalKind};
use fencepost_testing::waiting::wait_until;

use crate::harness::{
    Cluster, NodeSetup, acquire, addresses, blank_disk, deadline_in_10s, free_address, token,
};

#[tokio::test]
async fn a_wiped_node_cannot_come_back_under_its_old_id() {
    let mut cluster = Cluster::of(3).await;
    token(&cluster.propose(&acquire("a", "a")).await);
    let mut setup = cluster.kill(3);
    setup.disk = blank_disk(3);
    let wiped = setup.start().await;
    let fatal = wiped.fatal().await;
    assert_eq!(fatal.kind, FatalKind::Identity);
    assert_says_how_to_replace(&fatal.message);
    assert_eq!(wiped.status().last_log_index, None, "it got no log");
    assert_eq!(wiped.status().cluster, None);
    // The others keep working.
    token(&cluster.propose(&acquire("b", "a")).await);
}

fn assert_says_how_to_replace(message: &str) {
    for word in [
        "is mounted",
        "start the node with it",
        "Only if it is lost",
        "remove-node 3",
        "add-node",
        "promote",
    ] {
        assert!(message.contains(word), "`{word}` is in: {message}");
    }
}

/// The node may be a wiped member, or a new node at the address of another cluster's dead one. In the latter
/// case its own cluster can still add it.
#[tokio::test]
async fn a_joining_node_mistaken_for_a_member_keeps_waiting_and_reports_it() {
    let (mut other, cluster) = (Cluster::of(3).await, Cluster::of(1).await);
    let address = other.kill(3).address;
    let joining = NodeSetup {
        address,
        ..NodeSetup::joining(3, &cluster.nodes)
    };
    let joining = joining.start().await;
    wait_until("it reports which cluster takes it for a member", || {
        let why = joining.raft.why_no_part().unwrap_or_default();
        why.contains("takes it for a member")
    })
    .await;
    assert_says_how_to_replace(&joining.raft.why_no_part().unwrap());
    other.kill(1);
    other.kill(2);
    let added = cluster
        .change_members(async |raft| {
            raft.add_node(3, &joining.setup.address, deadline_in_10s())
                .await
        })
        .await;
    added.unwrap();
    wait_until("it is in the cluster that added it", || {
        joining.status().cluster == cluster.nodes[&1].status().cluster
    })
    .await;
}

/// The addresses of removed nodes may be reused.
#[tokio::test]
async fn the_last_member_works_after_another_cluster_took_the_addresses_of_the_others() {
    let mut cluster = Cluster::steady(3).await;
    let mut freed = Vec::new();
    for id in [3, 2] {
        let removed =
            cluster.change_members(async |raft| raft.remove_node(id, deadline_in_10s()).await);
        removed.await.unwrap();
        freed.push((id, cluster.kill(id).address));
    }
    let last = cluster.kill(1);
    let list = freed.into_iter().chain([(1, free_address())]).collect();
    let mut other = Cluster {
        nodes: std::collections::BTreeMap::new(),
    };
    for id in [1, 2, 3] {
        other.restart(&NodeSetup::founding(id, &list)).await;
    }
    other.leader().await;
    cluster.restart(&last).await;
    token(&cluster.propose(&acquire("a", "a")).await);
    token(&other.propose(&acquire("a", "a")).await);
}

#[tokio::test]
async fn a_new_node_waits_when_its_list_names_a_node_of_another_cluster() {
    let cluster = Cluster::of(3).await;
    let mut list = addresses(3);
    list.insert(2, cluster.nodes[&2].setup.address.clone());
    let new = NodeSetup::founding(1, &list).start().await;
    wait_until("it reports the node of the other cluster", || {
        let why = new.raft.why_no_part().unwrap_or_default();
        why.contains("node 2") && why.contains("correct the list of initial members")
    })
    .await;
}

#[tokio::test]
async fn wiping_a_quorum_does_not_create_a_second_cluster() {
    let mut cluster = Cluster::of(3).await;
    token(&cluster.propose(&acquire("a", "a")).await);
    // The survivor recognizes a wiped member only once it has applied the members. Until then, the others just wait.
    cluster.converge().await;
    let cluster_id = cluster.nodes[&3].status().cluster;
    let mut wiped = Vec::new();
    for id in [1, 2] {
        let mut setup = cluster.kill(id);
        setup.disk = blank_disk(id);
        wiped.push(setup.start().await);
    }
    for node in &wiped {
        assert_eq!(node.fatal().await.kind, FatalKind::Identity);
        assert_eq!(node.status().cluster, None);
    }
    assert_eq!(cluster.nodes[&3].status().cluster, cluster_id);
}

#[tokio::test]
async fn a_directory_of_another_cluster_is_refused_with_both_ids() {
    let mut other = Cluster::of(1).await;
    let other_id = other.nodes[&1].status().cluster.unwrap();
    let stray = other.kill(1);
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await.setup.id;
    let id = cluster.nodes[&leader].status().cluster.unwrap();
    // Start a directory of the other cluster with the configuration of this cluster's node 1.
    let own = cluster.kill(1);
    let mixed = NodeSetup {
        disk: stray.disk,
        ..own
    };
    let mut starts = 0;
    let fatal = loop {
        // On a busy machine the others may not answer in time. The next start finds them.
        let started = mixed.start().await;
        match tokio::time::timeout(Duration::from_secs(3), started.raft.fatal()).await {
            Ok(fatal) => break fatal,
            Err(_) => starts += 1,
        }
        assert!(starts < 10, "it is refused");
    };
    assert_eq!(fatal.kind, FatalKind::Identity);
    for id in [other_id, id] {
        assert!(
            fatal.message.contains(&id.to_string()),
            "{id} is in: {}",
            fatal.message
        );
    }
    token(&cluster.propose(&acquire("a", "a")).await);
}

/// The node's own members may not run yet, and the address may belong to a node that was replaced.
#[tokio::test]
async fn a_member_keeps_running_when_a_listed_address_belongs_to_another_cluster() {
    let mut cluster = Cluster::of(3).await;
    token(&cluster.propose(&acquire("a", "a")).await);
    let [replaced, first, second] = [1, 2, 3].map(|id| cluster.kill(id));
    let alone = std::collections::BTreeMap::from([(1, replaced.address)]);
    let foreign = NodeSetup::founding(1, &alone).start().await;
    wait_until("the other cluster has formed", || foreign.is_leader()).await;
    cluster.restart(&first).await;
    let ended = tokio::time::timeout(Duration::from_secs(2), cluster.nodes[&2].raft.fatal());
    assert!(ended.await.is_err(), "it waits for its members");
    cluster.restart(&second).await;
    token(&cluster.propose(&acquire("b", "a")).await);
}

#[tokio::test]
async fn a_node_of_another_cluster_cannot_be_added() {
    let cluster = Cluster::steady(3).await;
    let foreign = Cluster::of(1).await;
    let leader = cluster.leader().await;
    let stranger = &foreign.nodes[&1].setup;
    let refused = leader
        .raft
        .add_node(4, &stranger.address, deadline_in_10s())
        .await
        .unwrap_err();
    assert!(
        refused.to_string().contains("has the id 1, not 4"),
        "{refused}"
    );
    let refused = leader
        .raft
        .add_node(9, &stranger.address, deadline_in_10s())
        .await
        .unwrap_err();
    assert!(refused.to_string().contains("not 9"), "{refused}");
}

#[tokio::test]
async fn a_removed_node_finds_out_and_shuts_down() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await.setup.id;
    let removed = cluster.followers(leader)[0];
    cluster
        .change_members(async |raft| raft.remove_node(removed, deadline_in_10s()).await)
        .await
        .unwrap();
    // The node may not receive the entry that removes it, but the others refuse its vote requests with the
    // reason.
    let fatal = cluster.nodes[&removed].fatal().await;
    assert_eq!(fatal.kind, FatalKind::Identity);
    assert!(fatal.message.contains("removed"), "{fatal}");
    // It is refused again after a restart.
    let setup = cluster.kill(removed);
    let again = setup.start().await;
    assert!(again.fatal().await.message.contains("removed"));
    token(&cluster.propose(&acquire("a", "a")).await);
}

#[tokio::test]
async fn the_persisted_membership_overrides_the_configuration() {
    let mut cluster = Cluster::steady(3).await;
    token(&cluster.propose(&acquire("a", "a")).await);
    let mut setup = cluster.kill(2);
    // With this list the node would form a cluster of one.
    let alone = std::collections::BTreeMap::from([(2, setup.address.clone())]);
    let list = fencepost_server::raft::InitialMembers::new(alone).unwrap();
    setup.bootstrap = Bootstrap::Form(list);
    cluster.restart(&setup).await;
    wait_until("it follows the persisted members", || {
        cluster.nodes[&2]
            .status()
            .leadership
            .leader
            .is_some_and(|leader| leader.node_id != 2)
    })
    .await;
    assert_eq!(cluster.nodes[&2].status().members.len(), 3);
    cluster.converge().await;
}
