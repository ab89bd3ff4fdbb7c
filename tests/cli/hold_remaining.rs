//! `fencepost hold` with a command that exits while some of its processes still run.

use std::{fs, path::Path};

use fencepost_proto::v1::EndedHow;
use fencepost_testing::{
    fake::Action,
    running::{processes_naming, wait_until_gone},
    waiting::wait_until,
};
use rustix::process::Signal;

use crate::holding::{UP, expect_code, hold, node};
use crate::secured_node::expect;

const WAITS: &str = "while its remaining processes run: ";

/// Creates the file `done` when the file `go` exists.
const UPLOAD: &str = "sh -c 'until test -e $0/go; do sleep 0.05; done; touch $0/done' $1";

fn finish_upload(files: &Path) {
    fs::write(files.join("go"), "").unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lock_is_kept_until_background_work_has_finished() {
    // `timeout` starts another process group.
    for (wrapper, program) in [("", "sh "), ("timeout 60", "timeout ")] {
        let (node, files) = (node().await, tempfile::tempdir().unwrap());
        let mut running = hold(&node, &[], &format!("{wrapper} {UPLOAD} &"), files.path());
        let notice = running.wait_for(WAITS);
        let (before, processes) = notice.split_once(WAITS).unwrap();
        assert!(before.contains("for up to 10m"), "{notice}");
        assert!(processes.contains(program), "{notice}");
        assert_eq!(node.count("release"), 0);
        finish_upload(files.path());
        assert_eq!(expect_code(running, 0).matches("fencepost:").count(), 1);
        assert!(files.path().join("done").exists());
        assert_eq!(node.count("release"), 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_wait_outlasts_the_first_lease() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    node.configure(|node| node.lease_ms = 6_000);
    let running = hold(
        &node,
        &["--ttl", "6s"],
        &format!("{UPLOAD} &"),
        files.path(),
    );
    wait_until("the first lease is over", || node.count("renew") >= 4).await;
    finish_upload(files.path());
    expect_code(running, 0);
    assert!(files.path().join("done").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ordinary_scripts_end_with_their_work() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let start = format!("export FENCEPOST_ENDPOINTS={}", node.address);
    let scripts = [
        "seq 1000 > >(sleep 0.3; tail -n 1 >out)",
        "exec > >(tee out) 2>&1; echo 1000",
        "( (sleep 0.3; echo 1000 >out) & ) &",
        "fencepost hold inner -- sh -c \"(sleep 0.3; echo 1000 >out) &\" &",
        "sleep 600 & kill $!; echo 1000 >out",
        // This daemon leaves the session only after the command has exited. It ends with the test's script.
        "(sleep 0.3; exec setsid tail --pid=$SCRIPT -f /dev/null) &>/dev/null & echo 1000 >out",
    ];
    let scripts = scripts.map(|script| {
        format!("rm -f out; SCRIPT=$$ fencepost hold jobs -- bash -c '{script}'; echo got $(<out)")
    });
    let cases = scripts.each_ref().map(|it| (it.as_str(), 0, "got 1000"));
    expect(files.path(), &start, &cases).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_maximum_ends_the_wait_as_a_failure() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let options = ["--at-least", "5s", "--at-most", "5s", "--grace", "2s"];
    let running = hold(&node, &options, "sleep 600 &", files.path());
    let printed = expect_code(running, 124);
    let ended = "exited with code 0, and fencepost ended its remaining processes (sleep ";
    assert!(printed.contains(ended), "{printed}");
    assert!(printed.contains("its maximum of 5s"), "{printed}");
    assert_eq!(node.count("release"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_failure_the_wait_lasts_only_for_the_grace_period() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let script = "(sleep 0.2; touch $1/log) & sleep 600 & exit 7";
    let printed = expect_code(hold(&node, &["--grace", "3s"], script, files.path()), 7);
    assert!(printed.contains("they still ran after 3s"), "{printed}");
    assert!(files.path().join("log").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_signal_ends_the_wait_as_a_failure() {
    // Background processes of a script ignore SIGINT.
    for (signal, code) in [(Signal::TERM, 143), (Signal::INT, 130)] {
        let (node, files) = (node().await, tempfile::tempdir().unwrap());
        let options = ["--at-least", "10m"];
        let mut running = hold(&node, &options, &format!("{UPLOAD} &"), files.path());
        running.wait_for(WAITS);
        running.signal(signal);
        expect_code(running, code);
        assert_eq!(processes_naming(files.path()), Vec::<String>::new());
        assert_eq!(node.count("release"), 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_that_exits_on_sigterm_is_followed_only_by_the_grace_period() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    // The signal reaches only the process group of the script.
    let script =
        format!("trap 'exit 0' TERM; timeout 600 sh -c 'echo {UP}; sleep 600; true' $1 & wait");
    let mut running = hold(&node, &[], &script, files.path());
    running.wait_for(UP);
    running.signal(Signal::TERM);
    let printed = expect_code(running, 0);
    assert!(!printed.contains(WAITS), "{printed}");
    assert!(
        printed.contains("ended its remaining processes (timeout "),
        "{printed}"
    );
    wait_until_gone(files.path());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cleanup_of_a_step_outlasts_the_sigterm_of_its_script() {
    let step =
        format!("trap 'sleep 0.5 && echo cleaned; exit 1' TERM; echo {UP}; sleep 600 & wait");
    // The script exits only after the cleanup has begun.
    let script = "trap 'sleep 0.2; exit 9' TERM; sh $1/step.sh & wait";
    for (options, code) in [(&[][..], 9), (&["--at-most", "9s", "--grace", "4s"], 124)] {
        let (node, files) = (node().await, tempfile::tempdir().unwrap());
        fs::write(files.path().join("step.sh"), &step).unwrap();
        let mut running = hold(&node, options, script, files.path());
        running.wait_for(UP);
        if options.is_empty() {
            running.signal(Signal::TERM);
        }
        let printed = expect_code(running, code);
        assert!(printed.contains("cleaned"), "{printed}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_signal_that_the_command_has_outlived_does_not_prevent_the_wait() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let script = format!(
        "trap 'reloaded=1' HUP; echo {UP}; until test $reloaded; do sleep 0.05; done; sleep 6; {UPLOAD} &"
    );
    let mut running = hold(&node, &[], &script, files.path());
    running.wait_for(UP);
    running.signal(Signal::HUP);
    running.wait_for(WAITS);
    finish_upload(files.path());
    expect_code(running, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_lease_ends_the_remaining_processes() {
    let losses: [fn() -> Action; 2] = [|| Action::Ended(EndedHow::Revoked), || Action::NoAnswer];
    for loss in losses {
        let (node, files) = (node().await, tempfile::tempdir().unwrap());
        node.configure(|node| node.lease_ms = 6_000);
        let mut running = hold(
            &node,
            &["--ttl", "6s"],
            &format!("{UPLOAD} &"),
            files.path(),
        );
        running.wait_for(WAITS);
        node.configure(|node| {
            node.script = Box::new(move |call, _| match call {
                "renew" => loss(),
                _ => Action::Answer,
            });
        });
        let printed = expect_code(running, 124);
        assert!(printed.contains("exited with code 0"), "{printed}");
        assert_eq!(processes_naming(files.path()), Vec::<String>::new());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_process_gets_one_sigterm() {
    // It counts the signals, and cleans up for a while after the first.
    let worker = format!(
        "sh -c 'trap \"echo got TERM; touch $0/term\" TERM; touch $0/up; echo {UP}; \
         until test -e $0/term; do sleep 0.05; done; for i in 1 2 3 4 5; do sleep 0.1; done' $1"
    );
    let below_a_shell = format!("{worker}; echo next");
    let left = format!("{worker} & until test -e $1/up; do sleep 0.05; done; exit 9");
    for (script, options, code) in [
        (&below_a_shell, &[][..], 143),
        (&below_a_shell, &["--at-most", "7s", "--grace", "3s"], 124),
        (&left, &["--grace", "3s"], 9),
    ] {
        let (node, files) = (node().await, tempfile::tempdir().unwrap());
        let mut running = hold(&node, options, script, files.path());
        running.wait_for(UP);
        if code == 143 {
            running.signal(Signal::TERM);
        }
        let printed = expect_code(running, code);
        assert_eq!(printed.matches("got TERM").count(), 1, "{printed}");
    }
}
