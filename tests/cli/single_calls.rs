//! `--single-calls` and its variable.

use fencepost_testing::fake::{Action, FakeNode};

use crate::{binary, fencepost, finish};

const VARIABLE: &str = "FENCEPOST_SINGLE_CALLS";

#[tokio::test]
async fn the_flag_or_its_variable_turns_streams_off() {
    for (flag, value, has_stream) in [
        (None, "", true),
        (None, " ", true),
        (None, "FALSE", true),
        (None, " True ", false),
        (None, "1", false),
        (Some("--single-calls"), "0", false),
    ] {
        let node = FakeNode::start(|_, _| Action::Answer).await;
        let mut command = binary();
        command.env(VARIABLE, value).args(flag);
        command.args(["hold", "jobs", "--endpoints", &node.address]);
        let run = finish(command.args(["--", "true"])).await;
        assert_eq!(run.code, Some(0), "{flag:?}, {value:?}: {}", run.stderr);
        assert_eq!(node.streams().0 > 0, has_stream, "{flag:?}, {value:?}");
    }
}

#[tokio::test]
async fn an_invalid_value_is_reported_with_the_variable() {
    let run = finish(binary().env(VARIABLE, "yes").arg("status")).await;
    assert_eq!(run.code, Some(2), "{}", run.stderr);
    run.assert_reports(VARIABLE);
}

#[tokio::test]
async fn a_command_without_a_cluster_refuses_the_flag() {
    let run = fencepost(&["completions", "--single-calls", "bash"]).await;
    assert_eq!(run.code, Some(2), "{}", run.stderr);
    run.assert_reports("does not connect");
}
