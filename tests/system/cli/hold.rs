//! `fencepost hold` with short leases, daemons and containers: no command outlives its lease.

use fencepost_proto::{
    failure::{Failure, Reason},
    v1::EndedHow,
};
use fencepost_testing::{
    binary::{clean_command, fencepost},
    fake::{Action, FakeNode},
    running::{Running, processes_naming},
    waiting::wait_until,
};
use rustix::process::{Pid, Signal, kill_process};

use crate::holding::{UP, expect_code, hold, node, watchdog_of};

/// A node that grants every acquire, and handles each renewal with `act`.
async fn renewing(act: impl Fn() -> Action + Send + Sync + 'static) -> FakeNode {
    FakeNode::start_with("renew", act).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_that_misses_its_turn_waits_again() {
    let files = tempfile::tempdir().unwrap();
    // After the shorter wait, there is no time left for the queue, but the resource may be free.
    for (wait, last_wait) in [("1m", 50_000..60_000), ("500ms", 0..1)] {
        let node = FakeNode::start(|call, before| match (call, before) {
            ("acquire", _) => Action::GrantFromQueue,
            // The lease of the first grant expires before it is renewed.
            ("renew", 0) => Action::Ended(EndedHow::Expired),
            _ => Action::Answer,
        })
        .await;
        expect_code(hold(&node, &["--wait", wait], "exit 7", files.path()), 7);
        let waits: Vec<_> = node.acquires().iter().map(|call| call.wait_ms).collect();
        assert_eq!(waits.len(), 2);
        assert!(last_wait.contains(&waits[1]), "{waits:?}");
    }
}

/// The parent of such a process has become a daemon, and does not wait for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_that_has_exited_does_not_count_as_running() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let script = "sh -c 'true & exec setsid sleep 5' > /dev/null 2>&1 & sleep 0.5; exit 6";
    expect_code(hold(&node, &[], script, files.path()), 6);
    assert_eq!(node.count("release"), 1);
}

/// In a container, the leader of the process group may be outside, and the group then has no id.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_runs_in_a_process_group_from_outside_of_the_container() {
    let node = node().await;
    let hold = fencepost(&["hold", "jobs", "--endpoints", &node.address, "--", "true"]);
    let mut command = clean_command("unshare");
    command.args(["--user", "--map-root-user"]);
    command.args(["--pid", "--fork", "--mount-proc"]);
    command.arg(hold.get_program()).args(hold.get_args());
    expect_code(Running::start(&mut command), 0);
}

/// That `/proc` has other numbers for the processes. `timeout` starts another process group.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_the_proc_of_another_namespace_the_job_is_still_known() {
    let node = node().await;
    let script = "setsid -f sleep 600 >/dev/null 2>&1; timeout 600 sleep 600 & sleep 0.3; exit 7";
    let hold = fencepost(&[
        "hold",
        "jobs",
        "--endpoints",
        &node.address,
        "--",
        "sh",
        "-c",
        script,
    ]);
    let mut command = clean_command("unshare");
    command.args(["--user", "--map-root-user", "--pid", "--fork"]);
    command.arg(hold.get_program()).args(hold.get_args());
    let printed = expect_code(Running::start(&mut command), 7);
    assert!(printed.contains("processes (timeout "), "{printed}");
    assert_eq!(printed.matches("sleep ").count(), 1, "{printed}");
}

/// sudo drops the variables of the caller. The network is empty, because a cluster for development may run.
#[test]
fn the_error_without_endpoints_says_that_none_are_set() {
    let hold = fencepost(&["hold", "jobs", "--timeout", "300ms", "--", "true"]);
    let mut command = clean_command("unshare");
    command.args(["--user", "--map-root-user", "--net"]);
    command.arg(hold.get_program()).args(hold.get_args());
    let printed = expect_code(Running::start(&mut command), 122);
    assert!(printed.contains("No endpoints are set"), "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_of_another_user_is_ended_or_keeps_the_lock() {
    let work = format!("echo {UP} $$; exec sleep 600 >/dev/null 2>&1");
    let su = ["su", "-s", "/bin/sh", "-", "nobody", "-c", &work];
    // Without this capability, root cannot signal the processes of other users.
    for (capabilities, code, releases) in [("+kill", 124, 1), ("-kill", 121, 0)] {
        let node = node().await;
        node.configure(|node| node.lease_ms = 3_000);
        let hold = fencepost(&[
            "hold",
            "jobs",
            "--ttl",
            "3s",
            "--endpoints",
            &node.address,
            "--",
        ]);
        let mut command = clean_command("setpriv");
        command.arg(format!("--bounding-set={capabilities}"));
        command
            .arg(hold.get_program())
            .args(hold.get_args())
            .args(su);
        let mut running = Running::start(&mut command);
        let line = running.wait_for(UP);
        let pid = line.trim().rsplit(' ').next().unwrap();
        node.configure(|node| {
            node.script = Box::new(|call, _| match call {
                "renew" => Action::Ended(EndedHow::Revoked),
                _ => Action::Answer,
            });
        });
        let printed = expect_code(running, code);
        let survivor = Pid::from_raw(pid.parse().unwrap()).unwrap();
        assert_eq!(kill_process(survivor, Signal::KILL).is_ok(), code == 121);
        assert_eq!(
            printed.contains(&format!("sleep {pid}")),
            code == 121,
            "{printed}"
        );
        assert_eq!(node.count("release"), releases);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_daemon_outlives_the_command() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let file = files.path().join("done");
    let script = "setsid timeout 60 sh -c 'touch $0.up; until test -e $0.go; do sleep 0.05; done; touch $0' $1 \
                  > /dev/null 2>&1 & until test -e $1.up; do sleep 0.05; done";
    expect_code(hold(&node, &[], script, &file), 0);
    std::fs::write(file.with_extension("go"), "").unwrap();
    wait_until("the daemon continues", || file.exists()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_whose_lease_cannot_be_renewed_gets_sigterm_and_sigkill() {
    let files = tempfile::tempdir().unwrap();
    let node = renewing(|| Action::NoAnswer).await;
    // The command and its child ignore SIGTERM.
    let script = "trap 'echo asked' TERM; sh -c 'trap \"\" TERM; while :; do sleep 1; done' child $1 & \
                  while :; do sleep 0.05; done";
    let mut running = hold(
        &node,
        &["--ttl", "4s", "--grace", "1500ms", "--timeout", "1s"],
        script,
        files.path(),
    );
    running.wait_for("asked");
    let printed = expect_code(running, 124);
    assert!(printed.contains("jobs is not held any more"), "{printed}");
    assert_eq!(processes_naming(files.path()), Vec::<String>::new());

    // A command that ends on SIGTERM.
    let script = "trap 'exit 0' TERM; while :; do sleep 0.05; done";
    let running = hold(
        &node,
        &["--ttl", "2s", "--timeout", "1s"],
        script,
        files.path(),
    );
    expect_code(running, 124);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn a_command_that_survives_sigterm_continues_if_the_lease_is_renewed_but_fails() {
    let files = tempfile::tempdir().unwrap();
    let is_back = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
    let ordering = std::sync::atomic::Ordering::Relaxed;
    let renew = {
        let is_back = std::sync::Arc::clone(&is_back);
        move || match is_back.load(ordering) {
            true => Action::Answer,
            false => Action::Fail(Failure::new(Reason::NoLeader, "no leader is known")),
        }
    };
    let node = renewing(renew).await;
    node.configure(|node| node.lease_ms = 4_000);
    let script = "trap 'echo asked' TERM; while test ! -e $1/go; do sleep 0.05; done";
    let options = ["--ttl", "4s", "--grace", "1900ms"];
    let mut running = hold(&node, &options, script, files.path());
    for _ in 0..2 {
        is_back.store(false, ordering);
        running.wait_for("asked");
        is_back.store(true, ordering);
        let renewed = node.count("renew");
        wait_until("two renewals", || node.count("renew") >= renewed + 2).await;
    }
    std::fs::write(files.path().join("go"), "").unwrap();
    let printed = expect_code(running, 124);
    assert!(printed.contains("the command was terminated"), "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn a_paused_watchdog_reads_the_latest_deadline_first() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    node.configure(|node| node.lease_ms = 1_000);
    let script = format!("echo {UP}; while test ! -e $1/go; do sleep 0.05; done");
    let mut running = hold(&node, &["--ttl", "1s"], &script, files.path());
    running.wait_for(UP);
    // Unlike SIGSTOP, a debugger keeps it paused.
    let mut debugger = clean_command("timeout");
    let pause = "inject=all:delay_exit=1500ms:when=1";
    debugger.args([
        "2",
        "strace",
        "-e",
        pause,
        "-p",
        &watchdog_of(&running).as_raw_pid().to_string(),
    ]);
    expect_code(Running::start(&mut debugger), 124);
    std::thread::sleep(std::time::Duration::from_millis(200));
    std::fs::write(files.path().join("go"), "").unwrap();
    expect_code(running, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_whose_lease_was_revoked_is_killed() {
    let files = tempfile::tempdir().unwrap();
    let node = renewing(|| Action::Ended(EndedHow::Revoked)).await;
    let script = "trap 'echo asked' TERM; while :; do sleep 0.05; done";
    let printed = expect_code(hold(&node, &["--ttl", "3s"], script, files.path()), 124);
    assert!(printed.contains("the grant is revoked"), "{printed}");
    assert_eq!(node.count("release"), 1, "the next holder waits for it");
    assert!(
        !printed.contains("asked"),
        "there is no time for SIGTERM: {printed}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_watchdog_kills_the_command_of_a_stopped_fencepost() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    node.configure(|node| node.lease_ms = 3_000);
    let script = format!("sleep 1000 & echo {UP}; while :; do sleep 0.05; done");
    let mut running = hold(&node, &["--ttl", "3s"], &script, files.path());
    running.wait_for(UP);
    running.signal(Signal::STOP);
    // The watchdog kills the command, because it gets no later deadline.
    let stopped = [running.pid().to_string()];
    wait_until("the command ends", || {
        processes_naming(files.path()) == stopped
    })
    .await;
    running.signal(Signal::CONT);
    expect_code(running, 124);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cause_of_failed_renewals_is_printed() {
    let files = tempfile::tempdir().unwrap();
    let failure = || Action::Fail(Failure::new(Reason::NoLeader, "the election goes on"));
    let node = renewing(failure).await;
    let options = ["--ttl", "3s", "--grace", "1s"];
    let printed = expect_code(hold(&node, &options, "exec sleep 60", files.path()), 124);
    let last = printed.lines().last().unwrap();
    assert!(last.contains("the election goes on"), "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_survives_failed_renewals_if_a_later_one_succeeds() {
    let files = tempfile::tempdir().unwrap();
    let node = FakeNode::start(|call, before| match (call, before) {
        ("renew", 0..3) => Action::Fail(Failure::new(Reason::NoLeader, "no leader is known")),
        _ => Action::Answer,
    })
    .await;
    let script = format!("echo {UP}; while test ! -e $1/go; do sleep 0.05; done; exit 8");
    let mut running = hold(&node, &["--ttl", "6s"], &script, files.path());
    running.wait_for(UP);
    wait_until("a renewal succeeds", || node.count("renew") >= 4).await;
    std::fs::write(files.path().join("go"), "").unwrap();
    expect_code(running, 8);
}
