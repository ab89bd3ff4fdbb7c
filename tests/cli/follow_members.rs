//! `--follow-members` and its variable, and the warning about outdated endpoints.

use std::sync::Arc;

use fencepost_testing::fake::{Action, FakeNode};
use fencepost_testing::waiting::{TIMEOUT, eventually, wait_until};
use tokio::sync::Notify;

use crate::fake_cluster::FakeCluster;
use crate::{binary, fencepost, finish};

#[tokio::test]
async fn the_variable_keeps_a_command_at_its_endpoints() {
    for (value, calls_leader) in [("", true), ("1", true), (" False ", false)] {
        let cluster = FakeCluster::start(2).await;
        let mut command = binary();
        command.env("FENCEPOST_FOLLOW_MEMBERS", value);
        let run = finish(command.args(["list", "--endpoints", &cluster.node(2).address])).await;
        assert_eq!(run.code, Some(0), "{value:?}: {}", run.stderr);
        let calls = cluster.node(1).timeouts().len();
        assert_eq!(calls > 0, calls_leader, "{value:?}");
    }
}

#[tokio::test]
async fn hold_warns_once_about_a_silent_endpoint_and_not_about_an_alias() {
    let check = async |action: fn() -> Action, warnings: usize| {
        let cluster = FakeCluster::start(2).await;
        let other = FakeNode::start_with("status", action).await;
        other.configure(|node| node.leader.clone_from(&cluster.node(1).address));
        let endpoints = format!("{},{}", cluster.node(1).address, other.address);
        // The command outlasts the grace of an endpoint.
        let run = fencepost(&[
            "hold",
            "jobs",
            "--endpoints",
            &endpoints,
            "--",
            "sleep",
            "3",
        ])
        .await;
        assert_eq!(run.code, Some(0), "{}", run.stderr);
        let count = run.stderr.matches("the endpoints are outdated").count();
        assert_eq!(count, warnings, "{}", run.stderr);
    };
    tokio::join!(check(|| Action::NoAnswer, 1), check(|| Action::Answer, 0));
}

/// On a busy machine, the call to the second cluster may time out before its answer.
#[tokio::test]
async fn hold_warns_of_a_second_cluster_that_answers_after_its_grant() {
    let run = eventually("a hold that starts", TIMEOUT, async || {
        let (cluster, signal) = (FakeCluster::start(3).await, Arc::new(Notify::new()));
        let answer = Arc::clone(&signal);
        cluster.node(3).configure(|node| {
            node.cluster = 2;
            node.script =
                Box::new(move |_, _| Action::After(Arc::clone(&answer), Box::new(Action::Answer)));
        });
        let endpoints = [1, 2, 3]
            .map(|id| cluster.node(id).address.clone())
            .join(",");
        let hold = [
            "hold",
            "jobs",
            "--endpoints",
            &endpoints,
            "--",
            "sleep",
            "2",
        ];
        let (run, ()) = tokio::join!(fencepost(&hold), async {
            wait_until("the acquire", || cluster.node(1).count("acquire") > 0).await;
            signal.notify_one();
        });
        (run.code == Some(0) && run.stderr.contains("a second cluster has answered")).then_some(run)
    })
    .await;
    assert_eq!(run.stderr.lines().count(), 1, "{}", run.stderr);
}
