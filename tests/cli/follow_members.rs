//! `--follow-members` and its variable.

use crate::fake_cluster::FakeCluster;
use crate::{binary, finish};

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
