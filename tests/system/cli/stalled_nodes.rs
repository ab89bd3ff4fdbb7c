//! `add-node` and `promote` say why a new node makes no progress.

use fencepost_testing::{binary, nodes::Cluster, running::Running};

use crate::fake_cluster::{FakeCluster, assert_says};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_with_wrong_peers_is_told_what_to_correct() {
    let mut cluster = Cluster::new(1).await;
    cluster.start_and_wait().await;
    let address = |node| cluster.layout.peer_address(node).to_string();
    let (leader, new, unused) = (address(1), address(2), address(3));
    let start = |cluster: &mut Cluster, peers: String| {
        let mut arguments = cluster.joining_node_args(2);
        *arguments.last_mut().unwrap() = peers;
        cluster.start_with(2, &arguments);
    };
    start(&mut cluster, format!("1={unused}"));
    let endpoints = cluster.endpoints();
    let add = ["cluster", "add-node", "2", &new, "--endpoints", &endpoints];
    let mut add = Running::start(&mut binary::fencepost(&add));
    let line = add.wait_for("cannot call that node back");
    assert!(
        line.contains(&format!("no node answers at {unused}")),
        "{line}"
    );

    cluster.kill(2);
    add.wait_for("Check that it runs");
    start(&mut cluster, format!("3={leader}"));
    add.wait_for(&format!("restart this node with `1={leader}` in the list"));

    cluster.kill(2);
    start(&mut cluster, format!("1={leader}"));
    add.wait_for("It has caught up");
}

/// Lets node 3 stall, and checks the reason with which the wait for it ends.
async fn assert_reason(expected: &str, asked: usize, change: impl FnOnce(&FakeCluster)) {
    let cluster = FakeCluster::start(3).await;
    cluster.report(3, |member| member.matched_index = None);
    cluster.node(3).configure(|node| node.last_log_index = 0);
    change(&cluster);
    let run = cluster
        .run_at(asked, "cluster promote 3 --wait 2100ms -o json")
        .await;
    assert_says(&run, 4, "node 3 makes no progress: ");
    let message = run.json()["message"].to_string();
    assert!(message.contains(expected), "{message}");
}

#[tokio::test]
async fn each_kind_of_stall_has_its_reason() {
    let blank = |cluster: &FakeCluster, why| {
        cluster.report(3, |member| member.last_contact_ms = None);
        cluster
            .node(3)
            .configure(|node| (node.cluster, node.why_no_part) = (0, why));
    };
    tokio::join!(
        assert_reason("confirms no entries", 1, |_| {}),
        assert_reason("it needs a snapshot", 1, |cluster| {
            cluster.node(1).configure(|node| node.purged_index = 900);
        }),
        assert_reason("it reports: its disk is stuck", 1, |cluster| {
            cluster
                .node(3)
                .configure(|node| node.why_no_part = "its disk is stuck");
        }),
        // Earlier versions do not say that they refuse the leader.
        assert_reason("it runs, but does not answer the leader", 1, |cluster| {
            let why =
                "this node belongs to no cluster yet; it waits for a running cluster to add it";
            blank(cluster, why);
        }),
        assert_reason("it reports: wrong peers", 2, |cluster| {
            cluster.hide(1);
            blank(cluster, "wrong peers");
        }),
    );
}
