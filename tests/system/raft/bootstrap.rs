//! The initial members form a cluster in any start order, and never a second one.

use std::{collections::BTreeMap, time::Duration};

use fencepost_server::raft::{Bootstrap, InitialMembers, InitialMembersError, Role};
use fencepost_testing::waiting::wait_until;

use crate::harness::{Cluster, Node, NodeSetup, acquire, addresses, holds_for, setups, token};

#[tokio::test]
async fn three_nodes_form_a_cluster_and_grant_increasing_tokens() {
    let cluster = Cluster::of(3).await;
    let first = token(&cluster.propose(&acquire("a", "one")).await);
    let second = token(&cluster.propose(&acquire("b", "two")).await);
    assert!(second > first);
    cluster.converge().await;
    let ids: Vec<_> = cluster
        .nodes
        .values()
        .map(|node| node.status().cluster)
        .collect();
    assert!(ids[0].is_some());
    assert!(
        ids.iter().all(|id| *id == ids[0]),
        "one cluster id: {ids:?}"
    );
    let members = cluster.nodes[&1].status().members;
    assert_eq!(members.len(), 3);
    for member in members {
        assert!(member.is_voter);
        assert_eq!(
            member.record.client_address,
            format!("client-of-{}", member.node_id)
        );
    }
}

#[tokio::test]
async fn a_single_node_forms_a_cluster() {
    let cluster = Cluster::of(1).await;
    token(&cluster.propose(&acquire("a", "one")).await);
}

#[tokio::test]
async fn five_nodes_form_a_cluster_in_any_start_order() {
    let mut cluster = Cluster {
        nodes: BTreeMap::new(),
    };
    for setup in setups(5).into_iter().rev() {
        cluster.restart(&setup).await;
    }
    cluster.leader().await;
    cluster.propose(&acquire("a", "one")).await;
    cluster.converge().await;
}

#[tokio::test]
async fn no_cluster_forms_until_all_initial_members_run() {
    let mut cluster = Cluster {
        nodes: BTreeMap::new(),
    };
    let setups = setups(3);
    cluster.restart(&setups[0]).await;
    cluster.restart(&setups[1]).await;
    // Two of three nodes are a quorum, but the third may belong to a cluster.
    let forming = |node: &Node| {
        node.status().cluster.is_none() && node.status().leadership.role == Role::Forming
    };
    let all_forming = || cluster.nodes.values().all(forming);
    holds_for(
        "no node creates a cluster",
        Duration::from_secs(1),
        all_forming,
    )
    .await;
    cluster.restart(&setups[2]).await;
    cluster.leader().await;
}

#[tokio::test]
async fn a_node_that_crashes_while_forming_starts_over() {
    let mut cluster = Cluster {
        nodes: BTreeMap::new(),
    };
    let setups = setups(3);
    cluster.restart(&setups[0]).await;
    cluster.restart(&setups[1]).await;
    let founder = cluster.kill(1);
    cluster.restart(&setups[2]).await;
    let second = cluster.kill(2);
    cluster.restart(&founder).await;
    cluster.restart(&second).await;
    cluster.leader().await;
    cluster.propose(&acquire("a", "one")).await;
}

#[tokio::test]
async fn a_founder_that_crashed_after_creating_the_cluster_creates_no_second_one() {
    let mut cluster = Cluster {
        nodes: BTreeMap::new(),
    };
    let setups = setups(3);
    for setup in &setups {
        cluster.restart(setup).await;
    }
    // From here on the cluster id is durable. The founder's other steps may not be.
    wait_until("the founder creates the cluster", || {
        cluster.nodes[&1].status().cluster.is_some()
    })
    .await;
    let founded = cluster.nodes[&1].status().cluster;
    let founder = cluster.kill(1);
    cluster.restart(&founder).await;
    cluster.leader().await;
    for node in cluster.nodes.values() {
        assert_eq!(node.status().cluster, founded, "there is no second cluster");
    }
    cluster.propose(&acquire("a", "one")).await;
}

/// Waits until a node reports why it does not form a cluster, with all these words.
async fn wait_for_reported_mistake(node: &Node, words: &[&str]) {
    wait_until("the node reports the wrong setting", || {
        let why = node.raft.why_no_part().unwrap_or_default();
        words.iter().all(|word| why.contains(word))
    })
    .await;
}

/// A node cannot know which of the lists is right, and the nodes with the right one must not need a restart.
#[tokio::test]
async fn nodes_with_different_lists_report_both_and_form_once_one_is_corrected() {
    let list = addresses(3);
    let mut wrong = list.clone();
    wrong.insert(1, "127.0.0.1:9".into());
    let mut cluster = Cluster {
        nodes: BTreeMap::new(),
    };
    for id in [1, 2] {
        cluster.restart(&NodeSetup::founding(id, &list)).await;
    }
    cluster.restart(&NodeSetup::founding(3, &wrong)).await;
    let [list_text, wrong_text] =
        [&list, &wrong].map(|list| InitialMembers::new(list.clone()).unwrap().to_string());
    for node in cluster.nodes.values() {
        wait_for_reported_mistake(node, &[&list_text, &wrong_text]).await;
    }
    cluster.kill(3);
    cluster.restart(&NodeSetup::founding(3, &list)).await;
    cluster.leader().await;
    token(&cluster.propose(&acquire("a", "one")).await);
}

#[tokio::test]
async fn nodes_with_different_issuers_report_both() {
    let mut setups = setups(3);
    setups[1].issuer = "another".into();
    let first = setups[0].start().await;
    let second = setups[1].start().await;
    for node in [&first, &second] {
        wait_for_reported_mistake(node, &["`another`", "`test`"]).await;
    }
}

#[tokio::test]
async fn a_founder_reports_a_node_that_was_started_with_join() {
    let list = addresses(3);
    let first = NodeSetup::founding(1, &list).start().await;
    let mut second = NodeSetup::founding(2, &list);
    second.bootstrap = Bootstrap::Join(BTreeMap::new());
    let _second = second.start().await;
    wait_for_reported_mistake(&first, &["node 2", "`join`"]).await;
}

#[test]
fn two_and_four_nodes_are_refused_with_the_reason() {
    let list = |count| InitialMembers::new((1..=count).map(|id| (id, "h:1".into())).collect());
    for count in [1, 3, 5] {
        assert!(list(count).is_ok());
    }
    assert_eq!(list(0), Err(InitialMembersError::Empty));
    assert_eq!(list(2), Err(InitialMembersError::Two));
    assert_eq!(list(4), Err(InitialMembersError::Four));
    assert_eq!(list(7), Err(InitialMembersError::TooMany { count: 7 }));
    assert_eq!(
        InitialMembers::new(BTreeMap::from([(0, "h:1".into())])),
        Err(InitialMembersError::NodeZero)
    );
}
