//! `fencepost hold` with a command that is stopped or hangs: the warning, and the arguments of the maximum hold.
//! Also the advice after the cluster has frozen.

use fencepost_testing::{
    fake::{Action, FakeNode},
    running::processes_naming,
};
use rustix::process::Signal;

use crate::holding::{expect_code, hold, node};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_process_is_named_once_and_a_signal_to_hold_ends_it() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let file = files.path().join("pid");
    let stop = "echo $$ >$1; kill -STOP $$; sleep 600";
    for script in [stop, &format!("sh -c '{stop}' child $1; true")] {
        let mut running = hold(&node, &[], script, &file);
        let warning = running.wait_for("is stopped, but fencepost keeps renewing jobs");
        let pid = std::fs::read_to_string(&file).unwrap();
        assert!(warning.contains(&format!("process {} ", pid.trim())));
        running.signal(Signal::TERM);
        assert_eq!(expect_code(running, 143).matches("is stopped").count(), 1);
    }
    assert_eq!(node.count("release"), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_maximum_ends_a_command_that_ignores_sigterm() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let options = ["--at-most", "500ms", "--ttl", "5m"];
    let script = "trap '' TERM; while :; do kill -STOP $$; done";
    let printed = expect_code(hold(&node, &options, script, files.path()), 124);
    assert!(
        printed.contains("jobs has reached its maximum of 500ms"),
        "{printed}"
    );
    assert_eq!(processes_naming(files.path()), Vec::<String>::new());
    assert_eq!(node.count("release"), 1);
    expect_code(
        hold(&node, &["--at-most", "365days"], "exit 3", files.path()),
        3,
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_default_ttl_follows_the_maximum() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    for (options, ttl_ms) in [
        ("", 30_000),
        ("--at-most 3s", 3_000),
        ("--at-most 100ms", 2_000),
        ("--at-most 2h", 30_000),
        ("--at-most 2days", 30_000),
        ("--at-most 2h --at-least 5m", 300_000),
        ("--at-most 3s --ttl 30s", 30_000),
    ] {
        let options: Vec<_> = options.split_whitespace().collect();
        hold(&node, &options, "true", files.path()).end();
        assert_eq!(
            node.acquires().last().unwrap().ttl_ms,
            ttl_ms,
            "{options:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_maximum_is_refused_before_any_call() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    for (options, message) in [
        ("--at-most 99ms", "between 100ms and 365days"),
        ("--at-most 366days", "between 100ms and 365days"),
        ("--at-most -1s", "between 100ms and 365days"),
        ("--at-most 5", "with a unit"),
        ("--at-most 1m --at-least 2m", "--at-least, which is 2m"),
        (
            "--at-most 4s --grace 2s",
            "half of --at-most, so less than 2s",
        ),
    ] {
        let options: Vec<_> = options.split(' ').collect();
        let printed = expect_code(hold(&node, &options, "true", files.path()), 125);
        assert!(printed.contains(message), "{printed}");
    }
    assert_eq!(node.count("acquire"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_error_after_an_outage_advises_a_longer_ttl() {
    let node = FakeNode::start_with("renew", || Action::NoAnswer).await;
    let files = tempfile::tempdir().unwrap();
    // The first command ends at SIGTERM, and the second is killed.
    for script in ["sleep 600", "trap '' TERM; sleep 600"] {
        let printed = expect_code(hold(&node, &["--ttl", "3s"], script, files.path()), 124);
        let advice =
            "With a TTL of 3s, an outage or a pause of 1.5s can end the command. A longer --ttl";
        assert!(printed.contains(advice), "{printed}");
    }
}
