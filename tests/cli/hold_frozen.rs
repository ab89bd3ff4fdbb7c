//! `fencepost hold` with a command that is stopped or hangs: the warning, and the arguments of the maximum hold.
//! Also the advice after the cluster has frozen.

use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{
    fake::{Action, FakeNode},
    running::processes_naming,
    waiting::{TIMEOUT, eventually},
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

fn failed_renewal() -> Action {
    Action::Fail(Failure::new(Reason::NoLeader, "no leader is known"))
}

fn assert_failure_precedes_advice(printed: &str) {
    let last = printed.lines().last().unwrap();
    let (before_advice, _) = last.split_once("TTL").unwrap();
    assert!(before_advice.contains("no leader is known"), "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_message_names_a_renewal_that_failed_after_sigterm() {
    let node = FakeNode::start_with("renew", || Action::NoAnswer).await;
    let files = tempfile::tempdir().unwrap();
    let finished = files.path().join("finished");
    let script = "trap '' TERM; until [ -e $1 ]; do sleep 0.05; done";
    let options = ["--ttl", "9s", "--grace", "4400ms"];
    let mut running = hold(&node, &options, script, &finished);
    running.wait_for("terminating the command");
    node.configure(|node| {
        node.script = Box::new(|call, _| match call {
            "renew" => failed_renewal(),
            _ => Action::Answer,
        });
    });
    let unanswered = node.count("renew");
    eventually("a renewal has failed", TIMEOUT, async || {
        (node.count("renew") > unanswered + 1).then_some(())
    })
    .await;
    std::fs::write(&finished, "").unwrap();
    assert_failure_precedes_advice(&expect_code(running, 124));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_message_after_a_stall_names_the_failed_renewal_first() {
    let node = FakeNode::start_with("renew", failed_renewal).await;
    let files = tempfile::tempdir().unwrap();
    let script = "trap '' TERM; echo pid $$; exec sleep 600";
    let mut running = hold(&node, &["--ttl", "9s"], script, files.path());
    let line = running.wait_for("pid ");
    let stat = format!("/proc/{}/stat", line.trim().rsplit(' ').next().unwrap());
    eventually("a renewal has failed", TIMEOUT, async || {
        (node.count("renew") > 2).then_some(())
    })
    .await;
    running.signal(Signal::STOP);
    eventually("the watchdog kills the command", TIMEOUT, async || {
        let is_running = std::fs::read_to_string(&stat).is_ok_and(|it| !it.contains(") Z "));
        (!is_running).then_some(())
    })
    .await;
    running.signal(Signal::CONT);
    let printed = expect_code(running, 124);
    assert_failure_precedes_advice(&printed);
    assert!(printed.contains("was stalled for"), "{printed}");
    assert_eq!(printed.matches("A longer").count(), 1, "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_message_after_a_stall_says_that_the_command_has_exited() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    node.configure(|node| node.lease_ms = 3_000);
    let script = "sleep 600 & echo pid $!; kill -STOP $FENCEPOST_HOLD; exit 3";
    let mut running = hold(&node, &["--ttl", "3s"], script, files.path());
    let line = running.wait_for("pid ");
    let stat = format!("/proc/{}/stat", line.trim().rsplit(' ').next().unwrap());
    eventually("the watchdog kills `sleep`", TIMEOUT, async || {
        let is_running = std::fs::read_to_string(&stat).is_ok_and(|it| !it.contains(") Z "));
        (!is_running).then_some(())
    })
    .await;
    // The lease ends at most 50 ms after the deadline of the watchdog.
    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    running.signal(Signal::CONT);
    let printed = expect_code(running, 3);
    let ended = "exited with code 3, and fencepost ended its remaining processes (sleep ";
    assert!(printed.contains(ended), "{printed}");
    assert!(!printed.contains("was killed"), "{printed}");
}
