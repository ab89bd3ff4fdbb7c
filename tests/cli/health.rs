//! `cluster safe-to-stop`, and what `status` and `cluster status` say about failed nodes.

use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{fake::Action, nodes::Cluster, waiting::wait_until};
use serde_json::json;

use crate::{
    fake_cluster::{FakeCluster, assert_says},
    stable_cluster,
};

#[tokio::test]
async fn a_node_that_has_just_died_is_missed_at_once() {
    let mut cluster = stable_cluster().await;
    let leader = cluster.wait_until_ready().await;
    let (dead, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let endpoints = cluster.endpoints();
    let check = async |node: u64, flags: &[&str]| {
        let node = node.to_string();
        let command = ["cluster", "safe-to-stop", &node, "--endpoints", &endpoints];
        crate::fencepost(&[&command, flags].concat()).await
    };
    assert_says(&check(other, &["--wait", "30s"]).await, 0, "It is safe");

    cluster.kill(dead);
    let (follower, leading, itself) = tokio::join!(
        check(other, &["--trust-leader"]),
        check(leader, &[]),
        check(dead, &["--wait", "30s"])
    );
    assert_says(&follower, 3, &format!("Node {dead} cannot be reached"));
    assert_says(&leading, 3, &format!("(not counted: {dead})"));
    assert_says(&itself, 0, "It is safe");

    cluster.start(dead);
    assert_says(&check(leader, &["--wait", "30s"]).await, 0, "It is safe");
}

#[tokio::test]
async fn five_nodes_survive_two_failures() {
    let cluster = FakeCluster::start(5).await;
    assert_says(
        &cluster.run("cluster status --strict").await,
        0,
        "can lose 2 more",
    );
    assert_says(
        &cluster.run("cluster safe-to-stop 1").await,
        0,
        "can lose 1 more",
    );
    cluster.lose(4);
    let safe = cluster.run("cluster safe-to-stop 1 -o json").await.json();
    assert_eq!(safe["outcome"], "safe");
    assert_eq!(safe["failures_survived_without"], 0);

    cluster.lose(5);
    let refused = cluster.run("cluster safe-to-stop 1 -o json").await;
    assert_says(&refused, 3, "a quorum is 3 of 5 voting nodes, and only 2");
    assert_eq!(refused.json()["outcome"], "not_safe");
    let line = "5 voting nodes (no contact with 4, 5): the cluster cannot lose another node.";
    assert_says(&cluster.run("status").await, 0, line);
    assert_says(&cluster.run("cluster status").await, 0, line);
    assert_says(&cluster.run("cluster status --strict").await, 3, line);
    let status = cluster.run("cluster status -o json").await.json();
    assert_eq!(status["failures_survived"], 0);
    let (ready, lost) = (&status["nodes"][2], &status["nodes"][3]);
    assert_eq!(
        (&ready["condition"], &ready["lag"]),
        (&json!("ready"), &json!(0))
    );
    assert_eq!(
        (&lost["condition"], &lost["lag"]),
        (&json!("unreachable"), &json!(null))
    );

    cluster.lose(3);
    assert_says(&cluster.run("cluster safe-to-stop 5").await, 3, "no quorum");
    assert_says(&cluster.run("status").await, 4, "too few take part");
    assert_eq!(cluster.run("status -o json").await.code, Some(4));
    cluster.node(1).configure(|leader| leader.in_touch = false);
    assert_says(
        &cluster.run("cluster status").await,
        4,
        "(no contact with 3, 4, 5)",
    );
}

/// Node 2 may not stop after `fault` has hit node 3, even for a caller who trusts the leader.
async fn assert_does_not_count(condition: &str, problem: &str, fault: impl FnOnce(&FakeCluster)) {
    let cluster = FakeCluster::start(3).await;
    fault(&cluster);
    let (verdict, status) = tokio::join!(
        cluster.run("cluster safe-to-stop 2 --trust-leader"),
        cluster.run("cluster status -o json")
    );
    assert_says(&verdict, 3, &format!("Node 3 {problem}"));
    assert_eq!(status.json()["nodes"][2]["condition"], condition);
    assert_eq!(status.json()["failures_survived"], 0, "{condition}");
}

#[tokio::test]
async fn a_voter_that_answers_counts_only_if_it_works() {
    tokio::join!(
        assert_does_not_count("behind", "is behind", |cluster| {
            cluster.node(3).configure(|node| node.last_log_index = 999);
        }),
        assert_does_not_count("behind", "is behind, and cannot be reached", |cluster| {
            cluster.hide(3);
            cluster.report(3, |member| member.matched_index = Some(999));
        }),
        assert_does_not_count("cut_off", "has no contact with a leader", |cluster| {
            cluster.node(3).configure(|node| node.in_touch = false);
        }),
        assert_does_not_count("not_ready", "is not ready: stuck", |cluster| {
            cluster.node(3).configure(|node| node.why_no_part = "stuck");
        }),
        assert_does_not_count("unconfirmed", "reports contact", |cluster| {
            cluster.report(3, |member| member.last_contact_ms = Some(60_000));
        }),
        assert_does_not_count("unreachable", "cannot be reached", |cluster| {
            cluster.lose(3);
            let other = cluster.node(2).address.clone();
            cluster.report(3, |member| member.client_address = other);
        }),
    );
}

#[tokio::test]
async fn the_status_names_voters_that_answer_but_do_not_work() {
    let cluster = FakeCluster::start(5).await;
    cluster.node(2).configure(|node| node.why_no_part = "stuck");
    cluster.node(3).configure(|node| node.in_touch = false);
    let line = "(no contact with 3) (not ready: 2): the cluster cannot lose another node.";
    assert_says(&cluster.run("cluster status").await, 0, line);
}

#[tokio::test]
async fn a_cluster_can_lose_one_node_less_than_it_has_nodes_that_can_grant() {
    let cluster = FakeCluster::start(5).await;
    // The failures that it survives, with and without node 2, once this disk is full too. -1 is a refusal.
    for (full, survived, without) in [(5, 2, 1), (4, 2, 1), (3, 1, 0), (1, 0, -1), (2, 0, 0)] {
        cluster.node(full).configure(|it| it.why_no_grants = "full");
        let status = cluster.run("cluster status --strict -o json").await;
        assert_says(
            &status,
            3,
            &format!("Node {full} cannot grant locks: full."),
        );
        assert_eq!(
            status.json()["nodes"][full - 1]["condition"],
            "cannot_grant"
        );
        assert_eq!(status.json()["failures_survived"], survived, "{full}");
        let verdict = cluster.run("cluster safe-to-stop 2 -o json").await;
        let spare = verdict.json()["failures_survived_without"].as_i64();
        assert_eq!(spare.unwrap_or(-1), without, "{full}");
        assert_eq!(verdict.code, Some(if without < 0 { 3 } else { 0 }));
    }
}

#[tokio::test]
async fn a_node_that_can_grant_counts_only_while_it_works() {
    let cluster = FakeCluster::start(5).await;
    for full in [2, 3, 4] {
        cluster.node(full).configure(|it| it.why_no_grants = "full");
    }
    cluster.lose(5);
    let verdict = cluster.run("cluster safe-to-stop 1").await;
    assert_says(&verdict, 3, "no other ready voter can grant");
    assert_says(&verdict, 3, "start it or replace it");
    let status = cluster.run("cluster status").await;
    assert_says(&status, 0, "cannot lose another node");
}

#[tokio::test]
async fn a_fault_fails_the_strict_status_and_a_warning_does_not() {
    let cluster = FakeCluster::start(3).await;
    let node = cluster.node(2);
    node.configure(|node| node.warnings.push("slow".to_owned()));
    let run = cluster.run("cluster status --strict").await;
    assert_says(&run, 0, "warning: node 2: slow");
    let run = cluster.run("cluster safe-to-stop 2").await;
    assert_says(&run, 0, "warning: node 2: slow");
    node.configure(|node| node.faults.push("split".to_owned()));
    let run = cluster.run("cluster status --strict").await;
    assert_says(&run, 3, "Node 2 reports: split.");
}

#[tokio::test]
async fn the_status_says_what_limits_the_failures_to_survive() {
    let cluster = FakeCluster::start(4).await;
    let run = cluster.run("cluster status --strict").await;
    assert_says(&run, 0, "With one more voter");
    for id in [2, 3] {
        cluster.node(id).configure(|it| it.why_no_part = "stuck");
    }
    let run = cluster.run("cluster status").await;
    assert_says(&run, 0, "Fewer than a majority are ready");
}

#[tokio::test]
async fn the_short_status_of_a_healthy_cluster_asks_only_the_leader() {
    let cluster = FakeCluster::start(3).await;
    let run = cluster.run("status").await;
    assert_says(&run, 0, "3 voting nodes");
    assert!(!run.stdout.contains("can lose"), "{}", run.stdout);
    assert_eq!(cluster.node(2).count("status"), 0);
}

#[tokio::test]
async fn the_cluster_status_asks_a_follower_only_for_the_health_check() {
    let cluster = FakeCluster::start(3).await;
    let run = cluster.run("cluster status --strict").await;
    assert_says(&run, 0, "can lose 1 more");
    // The check needs a second round if the clock has not advanced before the first.
    let calls = cluster.node(2).count("status");
    assert!((1..=2).contains(&calls), "{calls}");
}

#[tokio::test]
async fn the_check_waits_for_a_slow_heartbeat() {
    let cluster = FakeCluster::start(3).await;
    cluster.report(3, |member| member.last_contact_ms = Some(11_000));
    let (run, ()) = tokio::join!(cluster.run("cluster safe-to-stop 2"), async {
        // The check asks at most every 60 ms, so this takes 3 s.
        wait_until("many checks", || cluster.node(3).count("status") > 50).await;
        cluster.report(3, |member| member.last_contact_ms = Some(0));
    });
    assert_says(&run, 0, "It is safe");
}

#[tokio::test]
async fn a_voter_that_only_the_leader_reaches_counts_on_request() {
    let cluster = FakeCluster::start(3).await;
    cluster.hide(3);
    assert_says(&cluster.run("cluster status").await, 0, "can lose 1 more");
    assert_says(
        &cluster.run("cluster safe-to-stop 2").await,
        3,
        "--trust-leader",
    );
    assert_says(
        &cluster.run("cluster safe-to-stop 2 --trust-leader").await,
        0,
        "It is safe",
    );
    let both = format!("{},{}", cluster.node(1).address, cluster.node(3).address);
    let run = crate::fencepost(&["cluster", "safe-to-stop", "2", "--endpoints", &both]).await;
    assert_says(&run, 0, "It is safe");
}

#[tokio::test]
async fn nothing_is_safe_without_the_view_of_the_leader() {
    let cluster = FakeCluster::start(3).await;
    cluster.hide(1);
    let run = cluster
        .run_at(2, "cluster safe-to-stop 1 --trust-leader")
        .await;
    assert_says(&run, 3, "the leader does not answer this command");
    assert_says(
        &cluster.run_at(2, "cluster status").await,
        0,
        "can lose 1 more",
    );
}

#[tokio::test]
async fn nodes_that_only_the_command_misses_are_not_reported_as_down() {
    let cluster = FakeCluster::start(3).await;
    cluster.hide(1);
    cluster.hide(3);
    for command in ["status", "cluster status"] {
        let run = cluster.run_at(2, command).await;
        assert_says(&run, 0, "unknown from here: 3.");
        for claim in ["cannot lose", "no contact", "Node 2 reports"] {
            assert!(!run.stdout.contains(claim), "{}", run.stdout);
        }
    }
}

#[tokio::test]
async fn a_lone_node_does_not_list_itself_as_missing() {
    let cluster = FakeCluster::start(5).await;
    for node in [1, 3, 4, 5] {
        cluster.hide(node);
    }
    cluster.node(2).configure(|node| node.in_touch = false);
    let run = cluster.run_at(2, "cluster status").await;
    assert_says(&run, 4, "(no contact with 1, 3, 4, 5)");
}

#[tokio::test]
async fn the_status_shows_which_node_avoids_leading() {
    let mut cluster = Cluster::patient().await;
    let mut arguments = cluster.initial_member_args(3);
    arguments.push("--avoid-leading".to_owned());
    cluster.start_with(3, &arguments);
    cluster.start_all();
    cluster.wait_until_ready().await;
    let command = ["cluster", "status", "--endpoints", &cluster.endpoints()];
    let run = crate::fencepost(&command).await;
    assert_says(&run, 0, "Node 3 has avoid_leading");
    assert_eq!(run.stdout.matches("avoid_leading").count(), 1);
    let status = crate::fencepost(&[&command[..], &["-o", "json"]].concat())
        .await
        .json();
    assert_eq!(status["nodes"][0]["avoid_leading"], false);
    assert_eq!(status["nodes"][2]["avoid_leading"], true);
}

/// Node 4 is behind, which keeps the check going.
#[tokio::test]
async fn a_leader_that_fails_during_the_check_does_not_count() {
    let cluster = FakeCluster::start(5).await;
    cluster.node(4).configure(|node| node.last_log_index = 999);
    cluster.node(1).configure(|node| {
        node.script = Box::new(|_, nth| match nth {
            0..4 => Action::Answer,
            _ => Action::NoAnswer,
        });
    });
    let run = cluster.run("cluster safe-to-stop 2 --trust-leader").await;
    assert_says(&run, 3, "Node 1 did not answer");
}

#[tokio::test]
async fn a_learner_is_no_part_of_the_quorum() {
    let cluster = FakeCluster::start(3).await;
    cluster.report(3, |member| member.voter = false);
    assert_says(
        &cluster.run("cluster safe-to-stop 3").await,
        0,
        "It is safe",
    );
    let run = cluster.run("cluster safe-to-stop 2 --wait 1h").await;
    assert_says(&run, 3, "a cluster of 2 voting nodes cannot lose one");
}

#[tokio::test]
async fn the_check_waits_until_it_is_safe() {
    let cluster = FakeCluster::start(3).await;
    let late = cluster.node(3);
    late.configure(|node| node.in_touch = false);
    let run = cluster.run("cluster safe-to-stop 2 --wait 300ms").await;
    assert_says(&run, 3, "not safe");
    let before = cluster.node(1).count("status");
    let (run, ()) = tokio::join!(cluster.run("cluster safe-to-stop 2 --wait 1h"), async {
        wait_until("several checks", || {
            cluster.node(1).count("status") > before + 8
        })
        .await;
        late.configure(|node| node.in_touch = true);
    });
    assert_says(&run, 0, "waiting up to 1");
}

#[tokio::test]
async fn the_check_does_not_wait_for_an_unknown_node_or_caller() {
    let cluster = FakeCluster::start(3).await;
    assert_says(
        &cluster.run("cluster safe-to-stop 4 --wait 1h").await,
        3,
        "no node 4",
    );
    cluster.node(1).configure(|node| {
        node.script = Box::new(|_, _| Action::Fail(Failure::new(Reason::Unauthenticated, "who?")));
    });
    let run = cluster
        .run("cluster safe-to-stop 2 --wait 1h -o json")
        .await;
    assert_eq!((run.code, &run.json()["kind"]), (Some(3), &json!("denied")));
}
