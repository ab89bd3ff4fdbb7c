//! `--follow-members` and its variable, and the warning about outdated endpoints.

use fencepost_testing::fake::{Action, FakeNode};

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
