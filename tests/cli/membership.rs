//! `fencepost cluster`: changes and shows the members.

use fencepost_proto::v1::Member;
use fencepost_testing::{
    fake::{Action, FakeNode},
    waiting::wait_until,
};

use crate::{fake_cluster::FakeCluster, fencepost};

fn member(node_id: u64, matched_index: u64) -> Member {
    Member {
        node_id,
        peer_address: format!("127.0.0.1:{}", 7199 + node_id),
        matched_index: Some(matched_index),
        ..Member::default()
    }
}

/// A cluster of one node, with 1,000 log entries, to which node 4 catches up.
async fn catching_up() -> FakeNode {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    node.configure(|node| {
        node.members = vec![member(1, 1_000), member(4, 250)];
        node.last_log_index = 1_000;
    });
    node
}

#[tokio::test]
async fn a_new_node_gets_a_vote_when_it_has_caught_up() {
    let node = catching_up().await;
    let args = [
        "cluster",
        "add-node",
        "4",
        "127.0.0.1:7203",
        "--promote",
        "--endpoints",
        &node.address,
    ];
    let (run, ()) = tokio::join!(fencepost(&args), async {
        // The first status call comes from the client library, two more show that the node is behind.
        wait_until("four status calls", || node.count("status") >= 4).await;
        assert_eq!(node.count("promote"), 0, "the node was still behind");
        node.configure(|node| node.members[1].matched_index = Some(1_000));
    });
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    run.assert_reports("node 4 has 250 of 1000 log entries (25 %)");
    run.assert_reports("caught up");
    assert!(
        run.stdout.starts_with("Node 4 has a vote now.\n"),
        "{}",
        run.stdout
    );
    assert_eq!((node.count("add_node"), node.count("promote")), (1, 1));
}

#[tokio::test]
async fn a_timeout_ends_with_advice() {
    let node = catching_up().await;
    let args = [
        "cluster",
        "add-node",
        "4",
        "127.0.0.1:7203",
        "--wait",
        "300ms",
        "--endpoints",
        &node.address,
    ];
    let run = fencepost(&args).await;
    assert_eq!(run.code, Some(4), "{}", run.stderr);
    run.assert_reports("fencepost cluster promote 4");
    assert_eq!(node.count("promote"), 0);
}

#[tokio::test]
async fn a_failed_wait_for_a_node_prints_json() {
    let node = catching_up().await;
    for (id, code, kind) in [("9", 3, "no_such_node"), ("4", 4, "unavailable")] {
        let line = format!(
            "cluster promote {id} --wait 100ms -o json --endpoints {}",
            node.address
        );
        let run = fencepost(&line.split(' ').collect::<Vec<_>>()).await;
        assert_eq!(run.code, Some(code), "{}", run.stderr);
        assert_eq!(run.json()["kind"], kind);
    }
}

#[tokio::test]
async fn the_status_shows_every_member_and_unreachable_nodes() {
    let node = catching_up().await;
    let address = node.address.clone();
    node.configure(|node| node.members[0].client_address = address);
    let run = fencepost(&["cluster", "status", "--endpoints", &node.address]).await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    let line = |id: &str| {
        run.stdout
            .lines()
            .find(|line| line.trim_start().starts_with(id))
            .unwrap()
    };
    assert!(line("1 ").contains("leader"), "{}", run.stdout);
    assert!(
        line("4 ").contains("unreachable") && !line("4 ").contains("750"),
        "the progress of an unreachable node is unknown: {}",
        run.stdout
    );
}

#[tokio::test]
async fn a_transfer_reports_the_new_leader() {
    let node = catching_up().await;
    let run = fencepost(&["cluster", "transfer-leader", "--endpoints", &node.address]).await;
    let expected = format!("Node 1 ({}) is now the leader, in term 1.\n", node.address);
    assert_eq!(
        (run.code, run.stdout),
        (Some(0), expected),
        "{}",
        run.stderr
    );
}

fn unknown_outcome() -> Action {
    use fencepost_proto::failure::{Failure, Reason};
    Action::Fail(Failure::new(Reason::UnknownOutcome, "the leader went away"))
}

#[tokio::test]
async fn a_change_of_unknown_outcome_gives_advice() {
    let node = FakeNode::start(|call, _| match call {
        "transfer_leader" => unknown_outcome(),
        _ => Action::Answer,
    })
    .await;
    let run = fencepost(&["cluster", "transfer-leader", "--endpoints", &node.address]).await;
    assert_eq!(run.code, Some(5), "{}", run.stderr);
    run.assert_reports("fencepost cluster status");
    assert_eq!(node.count("transfer_leader"), 1);
}

/// A node that was removed may stop before its response arrives.
#[tokio::test]
async fn a_change_that_can_be_repeated_is_retried() {
    let node = FakeNode::start(|call, nth| match (call, nth) {
        ("remove_node" | "transfer_leader", 0) => unknown_outcome(),
        _ => Action::Answer,
    })
    .await;
    for (command, call) in [
        ("remove-node", "remove_node"),
        ("transfer-leader", "transfer_leader"),
    ] {
        let run = fencepost(&["cluster", command, "2", "--endpoints", &node.address]).await;
        assert_eq!(run.code, Some(0), "{}", run.stderr);
        assert_eq!(node.count(call), 2);
    }
}

#[tokio::test]
async fn a_change_reports_how_many_nodes_the_cluster_can_lose() {
    let cluster = FakeCluster::start(3).await;
    let assert_reports = async |expected: &str| {
        for change in ["cluster remove-node 2", "cluster promote 2"] {
            let run = cluster.run(change).await;
            assert!(run.stdout.contains(expected), "{}", run.stdout);
        }
    };
    assert_reports("3 voting nodes: the cluster can lose 1 more.").await;
    cluster.lose(3);
    assert_reports("3 voting nodes (no contact with 3): the cluster cannot lose another node.")
        .await;
}

/// The client address that the leader advertises may be valid only in another network.
#[tokio::test]
async fn the_wait_for_a_node_finds_the_leader_among_the_endpoints() {
    let cluster = FakeCluster::start(3).await;
    cluster.hide(1);
    cluster.hide(3);
    let endpoints = format!("{},{}", cluster.node(2).address, cluster.node(1).address);
    // A client starts at a random endpoint.
    for _ in 0..5 {
        let run = fencepost(&["cluster", "promote", "3", "--endpoints", &endpoints]).await;
        assert_eq!(run.code, Some(0), "{}", run.stderr);
        run.assert_reports("has caught up");
    }
}

#[tokio::test]
async fn a_node_reports_its_own_progress_if_the_leader_is_out_of_reach() {
    let cluster = FakeCluster::start(3).await;
    cluster.hide(1);
    cluster.node(3).configure(|node| node.last_log_index = 250);
    let run = cluster.run_at(2, "cluster promote 3 --wait 300ms").await;
    assert!(
        run.stderr.starts_with("node 3 has 250 of 1000"),
        "{}",
        run.stderr
    );
    cluster
        .node(3)
        .configure(|node| node.last_log_index = 1_000);
    let run = cluster.run_at(2, "cluster promote 3").await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
}

/// The follower does not know node 4 yet, and forwards the calls.
#[tokio::test]
async fn a_node_is_added_and_promoted_through_a_single_follower() {
    use fencepost_proto::failure::{Failure, Reason};
    let cluster = FakeCluster::start(3).await;
    cluster.hide(1);
    cluster.node(2).configure(|node| {
        node.script = Box::new(|call, nth| match (call, nth) {
            ("promote", 0) => Action::Fail(Failure::new(Reason::Refused, "node 4 lacks entries")),
            _ => Action::Answer,
        });
    });
    let (added, promoted) = tokio::join!(
        cluster.run_at(2, "cluster add-node 4 127.0.0.1:7203 -o json"),
        cluster.run_at(2, "cluster add-node 4 127.0.0.1:7203 -o json --promote"),
    );
    for (run, outcome) in [(added, "added"), (promoted, "promoted")] {
        assert_eq!(run.json()["outcome"], outcome, "{}", run.stderr);
        assert!(!run.stderr.contains("no leader"), "{}", run.stderr);
    }
    assert_eq!(cluster.node(2).count("promote"), 2);
}

#[tokio::test]
async fn a_second_removal_says_that_nothing_changed() {
    let cluster = FakeCluster::start(3).await;
    for (id, expected) in [
        ("3", "Removed node 3."),
        ("4", "Node 4 was removed earlier"),
    ] {
        let run = cluster.run(&format!("cluster remove-node {id}")).await;
        assert_eq!(run.code, Some(0), "{}", run.stderr);
        assert!(run.stdout.starts_with(expected), "{}", run.stdout);
    }
}

/// The fake node lacks the service, as earlier versions do.
#[tokio::test]
async fn a_node_that_cannot_change_addresses_is_named_as_too_old() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let command = [
        "cluster",
        "update-node",
        "2",
        "b.example:7200",
        "--output",
        "json",
    ];
    let run = fencepost(&[&command[..], &["--endpoints", &node.address]].concat()).await;
    assert!(
        run.stdout.contains("its version is older"),
        "{}",
        run.stdout
    );
    assert!(
        run.stdout.contains(r#""can_have_had_effect":false"#),
        "{}",
        run.stdout
    );
}

#[tokio::test]
async fn a_node_that_has_received_nothing_is_not_taken_for_a_missing_leader() {
    let node = catching_up().await;
    node.configure(|node| node.members[1].matched_index = None);
    let command = ["cluster", "promote", "4", "--wait", "300ms"];
    let run = fencepost(&[&command[..], &["--endpoints", &node.address]].concat()).await;
    assert!(
        run.stderr.starts_with("node 4 has 0 of 1000"),
        "{}",
        run.stderr
    );
}
