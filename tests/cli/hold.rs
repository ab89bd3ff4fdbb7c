//! `fencepost hold`: the environment of the command, exit codes, signals, and that no command outlives its
//! lease.

use std::{os::unix::process::ExitStatusExt as _, process::Command, sync::Arc, time::Duration};

use fencepost_proto::{
    failure::{Failure, Reason},
    v1::{EndedHow, LeftHow},
};
use fencepost_testing::{
    binary::{self, clean_command, fencepost},
    fake::{Action, FakeNode, grant, unused_address},
    running::{Running, processes_naming, wait_until_gone},
    waiting::{block_until, wait_until},
};
use rustix::{
    fs::{Mode, OFlags, open},
    process::{Signal, kill_process},
};
use tokio::sync::Notify;

use crate::holding::{UP, expect_code, hold, node, watchdog_of, with_signals};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_environment_contains_the_token() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let printed = expect_code(hold(&node, &[], "env | grep ^FENCEPOST_", files.path()), 0);
    let token = printed
        .lines()
        .find_map(|line| line.strip_prefix("FENCEPOST_TOKEN="))
        .unwrap();
    let sequencer = printed
        .lines()
        .find_map(|line| line.strip_prefix("FENCEPOST_SEQUENCER="));
    let sequencer: serde_json::Value = serde_json::from_str(sequencer.unwrap()).unwrap();
    let expected = serde_json::json!({"issuer": "test", "resource": "jobs", "token": token});
    assert_eq!(sequencer, expected);
    for line in ["FENCEPOST_RESOURCE=jobs", "FENCEPOST_ISSUER=test"] {
        assert!(printed.lines().any(|other| other == line), "{printed}");
    }
    assert_eq!(node.count("release"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_exit_code_of_the_command_is_returned() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    for (script, code) in [
        ("true", 0),
        ("exit 3", 3),
        ("exit 255", 255),
        ("kill -KILL $$", 137),
        ("kill -TERM $$", 143),
    ] {
        expect_code(hold(&node, &[], script, files.path()), code);
    }
    assert_eq!(node.count("release"), 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failures_of_hold_have_separate_codes() {
    let node = node().await;
    let run = |options: &[&str]| {
        let start = ["hold", "jobs", "--endpoints", &node.address];
        Running::start(&mut fencepost(&[&start[..], options].concat()))
    };
    let printed = expect_code(run(&["--", "no-such-command"]), 127);
    assert!(printed.contains("cannot run no-such-command"), "{printed}");
    expect_code(run(&["--", "/etc/passwd"]), 126);
    expect_code(run(&[]), 125);
    expect_code(run(&["--ttl", "1", "--", "true"]), 125);
    let printed = expect_code(run(&["--ttl", "4s", "--grace", "2s", "--", "true"]), 125);
    assert!(printed.contains("less than half of the TTL"), "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_the_resource_the_command_does_not_run() {
    let files = tempfile::tempdir().unwrap();
    let file = files.path().join("ran");
    let held = FakeNode::start_with("acquire", || Action::HeldByOther).await;
    let printed = expect_code(hold(&held, &[], "touch $1", &file), 123);
    assert!(printed.contains("jobs is held by other"), "{printed}");

    let unavailable =
        FakeNode::start(|_, _| Action::Fail(Failure::new(Reason::NoLeader, "no leader is known")))
            .await;
    expect_code(
        hold(&unavailable, &["--timeout", "300ms"], "touch $1", &file),
        122,
    );
    // A replayed grant has no known deadline. Without a renewal the command must not run.
    let replayed = FakeNode::start(|call, _| match call {
        "acquire" => Action::Replay,
        "renew" => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    expect_code(hold(&replayed, &["--ttl", "3s"], "touch $1", &file), 122);
    assert!(replayed.count("renew") > 0);
    assert!(!file.exists());
}

/// A supervisor that stops the job may not want to wait for a cluster that is down.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_signal_ends_the_release() {
    let files = tempfile::tempdir().unwrap();
    let node = FakeNode::start_with("release", || Action::NoAnswer).await;
    let script = format!("trap 'exit 42' TERM; echo {UP}; while :; do sleep 0.05; done");
    let mut running = hold(&node, &["--timeout", "50s"], &script, files.path());
    running.wait_for(UP);
    running.signal(Signal::TERM);
    let start = std::time::Instant::now();
    wait_until("the release begins", || node.count("release") > 0).await;
    running.signal(Signal::TERM);
    let printed = expect_code(running, 42);
    assert!(start.elapsed().as_secs() < 20, "{:?}", start.elapsed());
    assert!(printed.contains("may stay locked"), "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_request_that_may_remain_names_its_ttl() {
    let files = tempfile::tempdir().unwrap();
    let node = FakeNode::start(|call, _| match call {
        "acquire" | "withdraw" => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    let options = ["--at-least", "10m", "--timeout", "50s"];
    let running = hold(&node, &options, "true", files.path());
    wait_until("the request arrives", || node.count("acquire") > 0).await;
    running.signal(Signal::TERM);
    let printed = expect_code(running, 143);
    assert!(printed.contains("The TTL is 10m. "), "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_signals_of_a_closing_terminal_do_not_end_the_release() {
    let files = tempfile::tempdir().unwrap();
    let slow = || Action::Slow(std::time::Duration::from_secs(1), Box::new(Action::Answer));
    let node = FakeNode::start_with("release", slow).await;
    let script = format!("echo {UP}; exec sleep 60");
    let mut running = hold(&node, &[], &script, files.path());
    running.wait_for(UP);
    running.signal(Signal::HUP);
    wait_until("the release begins", || node.count("release") > 0).await;
    running.signal(Signal::HUP);
    running.signal(Signal::TERM);
    assert_eq!(expect_code(running, 129), format!("{UP}\n"));
}

/// `timeout` starts a new process group.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn processes_that_left_the_group_end_with_the_command() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let script = format!("timeout 60 sh -c 'echo {UP}; sleep 60; true' $1; true");
    for signal in [Signal::TERM, Signal::KILL] {
        let mut running = hold(&node, &[], &script, files.path());
        running.wait_for(UP);
        let signalled = std::time::Instant::now();
        running.signal(signal);
        running.end();
        // The processes would also end by themselves.
        assert!(signalled.elapsed().as_secs() < 50);
        if signal == Signal::TERM {
            let remaining = processes_naming(files.path());
            assert_eq!(remaining, Vec::<String>::new());
        }
        wait_until_gone(files.path());
    }
    assert_eq!(node.count("release"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signals_are_forwarded() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let signals = [
        (Signal::INT, "INT"),
        (Signal::TERM, "TERM"),
        (Signal::HUP, "HUP"),
        (Signal::QUIT, "QUIT"),
        (Signal::USR1, "USR1"),
        (Signal::USR2, "USR2"),
    ];
    for (signal, name) in signals {
        let script = format!("trap 'exit 42' {name}; echo {UP}; while :; do sleep 0.05; done");
        let mut running = hold(&node, &[], &script, files.path());
        running.wait_for(UP);
        running.signal(signal);
        expect_code(running, 42);
    }
    assert_eq!(node.count("release"), signals.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn remaining_processes_are_ended_before_the_release() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    // One process ends on SIGTERM, the other ignores it.
    let script = "sh -c 'while :; do sleep 1; done' leftover $1 & \
                  sh -c 'trap \"\" TERM; while :; do sleep 1; done' stubborn $1 & exit 5";
    let running = hold(&node, &["--grace", "200ms"], script, files.path());
    expect_code(running, 5);
    assert_eq!(node.count("release"), 1);
    assert_eq!(processes_naming(files.path()), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_of_a_killed_fencepost_is_killed() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let script = format!("sleep 1000 & sh -c 'sleep 1000' child $1 & echo {UP}; wait");
    let mut running = hold(&node, &[], &script, files.path());
    running.wait_for(UP);
    running.signal(Signal::KILL);
    assert_eq!(running.end().signal(), Some(Signal::KILL.as_raw()));
    wait_until_gone(files.path());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_in_vain_names_the_holder_if_the_cluster_says_so_in_time() {
    let files = tempfile::tempdir().unwrap();
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", _) => Action::LeaveQueue(LeftHow::WaitedOut),
        ("inspect", 2..) => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    node.configure(|node| node.grants = vec![grant("jobs", "ann", 7)]);
    let give_up = |output| {
        let options = ["--wait", "1s", "--timeout", "10m", "--output", output];
        expect_code(hold(&node, &options, "true", files.path()), 123)
    };
    let printed = give_up("human");
    assert!(
        printed.contains("in time: it is held by ann\n"),
        "{printed}"
    );
    let json: serde_json::Value = serde_json::from_str(&give_up("json")).unwrap();
    assert_eq!(
        (&json["held_by"], &json["token"]),
        (&"ann".into(), &"7".into())
    );
    let printed = give_up("human");
    assert!(
        printed.contains("did not become free in time\n"),
        "{printed}"
    );
}

/// The bits of the signals 1 to 31 in a line of `/proc/PID/status`. The C library uses the next ones for itself.
fn signal_set(status: &str, field: &str) -> u64 {
    let set = status.lines().find_map(|line| line.strip_prefix(field));
    u64::from_str_radix(set.unwrap().trim(), 16).unwrap() & 0x7fff_ffff
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_inherits_ignored_and_blocked_signals() {
    let node = node().await;
    let show = ["cat", "/proc/self/status"];
    let hold = [
        binary::path(),
        "hold",
        "jobs",
        "--endpoints",
        &node.address,
        "--",
    ];
    for option in [
        "--default-signal",
        "--ignore-signal",
        "--block-signal=HUP,USR1,CONT",
    ] {
        let sets = |wrapper: &[&str]| {
            let mut command = clean_command("env");
            command.args([option, "--default-signal=PIPE,CHLD"]);
            let status = expect_code(Running::start(command.args(wrapper).args(show)), 0);
            ["SigIgn:", "SigBlk:"].map(|field| signal_set(&status, field))
        };
        assert_eq!(sets(&hold), sets(&[]), "{option}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ignored_signals_are_not_forwarded_and_end_neither_hold_nor_its_watchdog() {
    let node = node().await;
    let script = format!("trap 'exit 42' USR2; echo {UP}; while :; do sleep 0.05; done");
    // The command would die of each signal.
    let command = ["env", "--default-signal", "sh", "-c", &script];
    let start = ["hold", "jobs", "--endpoints", &node.address, "--"];
    let ignore = "--ignore-signal=HUP,INT,QUIT,TERM,USR1";
    let mut running = Running::start(with_signals(ignore, &start).args(command));
    running.wait_for(UP);
    let watchdog = watchdog_of(&running);
    for signal in [
        Signal::HUP,
        Signal::INT,
        Signal::QUIT,
        Signal::TERM,
        Signal::USR1,
    ] {
        running.signal(signal);
        kill_process(watchdog, signal).unwrap();
    }
    assert_eq!(watchdog_of(&running), watchdog);
    running.signal(Signal::USR2);
    expect_code(running, 42);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_below_nohup_outlasts_the_terminal() {
    for (command, rest) in [("hold", &["--", "true"][..]), ("acquire", &[])] {
        let node = FakeNode::start_with("acquire", || Action::Wait).await;
        let start = [
            command,
            "jobs",
            "--wait",
            "1m",
            "--endpoints",
            &node.address,
        ];
        let running = Running::start(with_signals("--ignore-signal=HUP", &start).args(rest));
        wait_until("the request waits", || node.count("acquire") == 1).await;
        let status = std::fs::read_to_string(format!("/proc/{}/status", running.pid()));
        assert_eq!(signal_set(&status.unwrap(), "SigIgn:") & 1, 1, "{command}");
        running.signal(Signal::HUP);
        running.signal(Signal::TERM);
        expect_code(running, 143);
    }
}

#[test]
fn a_signal_ends_the_read_of_a_file_that_hangs() {
    let files = tempfile::tempdir().unwrap();
    let pipe = files.path().join("ca.pem");
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    let arguments = [
        "hold",
        "jobs",
        "--ca",
        pipe.to_str().unwrap(),
        "--endpoints",
        &unused_address(),
        "--",
        "true",
    ];
    let mut running = Running::start(&mut with_signals("--default-signal", &arguments));
    let mut writer = None;
    block_until("hold opens the file", || {
        writer = open(
            &pipe,
            OFlags::WRONLY | OFlags::NONBLOCK | OFlags::CLOEXEC,
            Mode::empty(),
        )
        .ok();
        writer.is_some()
    });
    running.signal(Signal::TERM);
    assert_eq!(running.end().signal(), Some(Signal::TERM.as_raw()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_short_command_waits_for_the_release_of_a_semaphores_queue() {
    const DELAY: std::time::Duration = std::time::Duration::from_millis(300);
    let (arrival, arrivals) = std::sync::mpsc::channel();
    let node = FakeNode::start(move |call, before| match (call, before) {
        // The hold releases the queue lock in the background as soon as it has its slot.
        ("release", 0) => {
            arrival.send(std::time::Instant::now()).unwrap();
            Action::Slow(DELAY, Box::new(Action::Answer))
        }
        _ => Action::Answer,
    })
    .await;
    // Behind another waiter, the hold must join the queue.
    node.configure(|node| node.grants = vec![grant("jobs/slots/queue", "other", 7)]);
    let files = tempfile::tempdir().unwrap();
    let options = ["--slots", "1", "--wait", "1m"];
    expect_code(hold(&node, &options, "true", files.path()), 0);

    assert!(arrivals.try_recv().unwrap().elapsed() >= DELAY);
    let releases = node.releases();
    for resource in ["jobs/slots/queue", "jobs/slots/0"] {
        let is_released = releases.iter().any(|it| it.resource == resource);
        assert!(is_released, "{resource}: {releases:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_that_only_the_release_shows_is_no_success() {
    for (how, script, code) in [
        (EndedHow::Revoked, "true", 124),
        (EndedHow::Superseded, "true", 124),
        (EndedHow::Revoked, "exit 7", 7),
        (EndedHow::Expired, "true", 0),
    ] {
        for options in [&[][..], &["--at-least", "1m"]] {
            let node = FakeNode::start(move |call, _| match call {
                "release" | "renew" => Action::Ended(how),
                _ => Action::Answer,
            })
            .await;
            let files = tempfile::tempdir().unwrap();
            let printed = expect_code(hold(&node, options, script, files.path()), code);
            assert_eq!(printed.contains("taken over"), code == 124, "{printed}");
            assert!(!printed.contains("cannot release"), "{printed}");
        }
    }
}

/// `timeout` signals both its child and its group.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_signal_does_not_prevent_a_prompt_release() {
    let answer = Arc::new(Notify::new());
    let answered = Arc::clone(&answer);
    let node = FakeNode::start(move |call, _| match call {
        "release" => Action::After(Arc::clone(&answered), Box::new(Action::Answer)),
        _ => Action::Answer,
    })
    .await;
    let files = tempfile::tempdir().unwrap();
    let script = format!("echo {UP}; exec sleep 600");
    let mut running = hold(&node, &[], &script, files.path());
    running.wait_for(UP);
    running.signal(Signal::TERM);
    wait_until("the release arrives", || node.count("release") > 0).await;
    running.signal(Signal::TERM);
    tokio::time::sleep(Duration::from_millis(50)).await;
    answer.notify_one();
    let printed = expect_code(running, 143);
    assert!(!printed.contains("interrupted before"), "{printed}");
}
