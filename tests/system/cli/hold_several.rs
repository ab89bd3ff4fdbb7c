//! `fencepost hold` with several resources, and with a slot of a semaphore.

use std::path::Path;

use fencepost_testing::{
    binary::{self, fencepost},
    fake::{Action, FakeNode},
    running::{Running, processes_naming},
    waiting::{TIMEOUT, eventually, wait_until},
};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::{holding::expect_code, stable_cluster};

/// Prints the tokens, and runs until the file `go` exists.
const UNTIL_GO: &str =
    "echo up $FENCEPOST_RESOURCE$FENCEPOST_SEQUENCERS; until test -e $1/go; do sleep 0.05; done";

/// Runs `fencepost hold ARGUMENTS -- sh -c SCRIPT`. The script gets `files` as `$1`.
fn hold(endpoints: &str, arguments: &str, script: &str, files: &Path) -> Running {
    let mut command = fencepost(&["hold", "--endpoints", endpoints]);
    command.args(arguments.split(' '));
    Running::start(command.args(["--", "sh", "-c", script, "sh"]).arg(files))
}

/// The grants that `list` shows.
async fn list(endpoints: &str) -> Vec<Value> {
    let run = crate::fencepost(&["list", "-o", "json", "--endpoints", endpoints]).await;
    run.json()["grants"].as_array().unwrap().clone()
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| panic!("not JSON: {text}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_arguments_are_refused_before_anything_is_acquired() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let names: Vec<_> = (0..65).map(|number| format!("r{number}")).collect();
    let too_many = format!("{} -- true", names.join(" "));
    let too_long = format!("{} --slots 2 -- true", "x".repeat(149));
    for (arguments, part) in [
        ("a report today", "<RESOURCE>... -- <COMMAND>..."),
        ("a b --slots 2 -- true", "--slots needs one resource, not 2"),
        ("a --slots 0 -- true", "1..=64"),
        ("a --slots 65 -- true", "1..=64"),
        (
            "a --slots 2 -H me --take-over -- true",
            "cannot be used with",
        ),
        (&too_many, "1 to 64"),
        (&too_long, "at most 148 characters"),
    ] {
        let mut command = fencepost(&["hold", "--endpoints", &node.address]);
        let printed = expect_code(Running::start(command.args(arguments.split(' '))), 125);
        assert!(printed.contains(part), "{arguments}: {printed}");
    }
    assert_eq!(node.count("acquire"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_usual_variables_are_those_of_the_innermost_hold() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let single = ["ISSUER", "RESOURCE", "SEQUENCER", "TOKEN"];
    for (outer, inner, expected) in [
        ("a", "b c", &["SEQUENCERS"][..]),
        ("a", "b b", &["SEQUENCERS"]),
        ("a b", "c", &single),
        ("a b", "c --slots 2", &single),
    ] {
        let (program, address) = (binary::path(), &node.address);
        let script = format!("{program} hold --endpoints {address} {inner} -- env");
        let printed = expect_code(hold(address, outer, &script, Path::new("")), 0);
        let variables = printed
            .lines()
            .filter_map(|line| line.strip_prefix("FENCEPOST_"));
        let mut names: Vec<_> = variables
            .filter_map(|line| line.split('=').next())
            .collect();
        names.retain(|name| *name != "HOLD");
        names.sort_unstable();
        let expected = [&["ALL_LEASES"], expected].concat();
        assert_eq!(names, expected, "{inner} below {outer}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_resources_are_held_together_or_not_at_all() {
    let (cluster, files) = (stable_cluster().await, tempfile::tempdir().unwrap());
    let (endpoints, files) = (&cluster.endpoints(), files.path());
    let mut first = hold(endpoints, "c b c --holder ann --ttl 1h", UNTIL_GO, files);
    let sequencers = parse(&first.wait_for("up ")[3..]);
    let grants = list(endpoints).await;
    let issuer = &sequencers[0]["issuer"];
    let expected = json!([
        {"issuer": issuer.as_str().unwrap(), "resource": "b", "token": grants[0]["token"]},
        {"issuer": issuer, "resource": "c", "token": grants[1]["token"]},
    ]);
    assert_eq!(sequencers, expected);

    let refused =
        |arguments, code| expect_code(hold(endpoints, arguments, "echo ran", files), code);
    assert!(refused("a c", 123).contains("c is held by ann:"));
    assert_eq!(refused("a c --conflict-exit-code 9", 9), "");
    let left = parse(&refused("a c --wait 3s -o json", 123));
    assert_eq!(
        (&left["resource"], &left["held_by"]),
        (&json!("c"), &grants[1]["holder"])
    );
    assert_eq!(list(endpoints).await.len(), 2);

    // The loss of either resource ends the command, and the other is released.
    let second = hold(
        endpoints,
        "b c --wait 1m --ttl 1h --at-least 10m",
        "true",
        files,
    );
    let token = grants[1]["token"].as_str().unwrap();
    crate::fencepost(&[
        "revoke",
        "c",
        token,
        "--reason",
        "test",
        "--endpoints",
        endpoints,
    ])
    .await;
    assert!(expect_code(first, 124).contains("c is not held any more"));
    expect_code(second, 0);
    let grants = list(endpoints).await;
    assert_eq!(grants.len(), 2);
    for grant in grants {
        assert!(
            grant["remaining_ms"].as_u64().unwrap() <= 600_000,
            "{grant}"
        );
    }
}

/// The second lease is short, and is never renewed.
async fn node_with_a_short_lease(files: &Path) -> FakeNode {
    let files = files.to_owned();
    FakeNode::start(move |call, before| match (call, before) {
        ("acquire", 1) => Action::GrantFromQueue,
        ("renew", 1..) => Action::NoAnswer,
        ("release", _) => {
            // Only `hold` itself may be left.
            if processes_naming(&files).len() > 1 {
                std::fs::write(files.join("released early"), "").unwrap();
            }
            Action::Answer
        }
        _ => Action::Answer,
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_earliest_deadline_ends_the_command_before_any_release() {
    for is_stopped in [false, true] {
        let files = tempfile::tempdir().unwrap();
        let node = node_with_a_short_lease(files.path()).await;
        node.configure(|node| node.lease_ms = 3_000);
        let script = "trap '' TERM; echo up; while :; do sleep 0.05; done";
        let options = "a b --ttl 1h --grace 1s";
        let mut running = hold(&node.address, options, script, files.path());
        running.wait_for("up");
        if is_stopped {
            running.signal(Signal::STOP);
            let is_alone = || processes_naming(files.path()).len() == 1;
            wait_until("the watchdog kills the command", is_alone).await;
            running.signal(Signal::CONT);
        }
        let printed = expect_code(running, 124);
        assert!(printed.contains("b is not held any more"), "{printed}");
        assert!(node.releases().iter().any(|call| call.resource == "a"));
        assert!(!files.path().join("released early").exists());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn as_many_commands_run_as_there_are_slots() {
    let cluster = stable_cluster().await;
    let endpoints = &cluster.endpoints();
    let files = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [first, second] = [(0, "ann"), (1, "bob")].map(|(slot, name)| {
        let arguments = format!("s --slots 2 --holder {name}");
        let mut running = hold(endpoints, &arguments, UNTIL_GO, files[slot].path());
        assert_eq!(running.wait_for("up"), format!("up s/slots/{slot}"));
        running
    });
    let start = |arguments| hold(endpoints, arguments, "echo ran", files[0].path());
    let printed = expect_code(start("s --slots 2"), 123);
    assert!(printed.contains("no slot of s is available"), "{printed}");
    assert_eq!(
        expect_code(start("s --slots 2 --conflict-exit-code 0"), 0),
        ""
    );
    let printed = expect_code(start("s --slots 2 --wait 200ms"), 123);
    assert!(printed.contains("s/slots/1 is held by bob:"), "{printed}");
    let left = parse(&expect_code(start("s --slots 2 --wait 200ms -o json"), 123));
    assert_eq!(
        (&left["how"], &left["resource"]),
        (&json!("waited_out"), &json!("s"))
    );
    assert_eq!(left["slots"][1]["resource"], "s/slots/1");

    let mut waiter = start("s --slots 1 --wait 1m --at-least 10m");
    waiter.wait_for("s/slots/1 is held, so another client uses more than --slots 1");
    // With a waiter, the library's refusal names the queue lock.
    let has_queue = async || (list(endpoints).await.len() == 3).then_some(());
    eventually("the waiter has the queue lock", TIMEOUT, has_queue).await;
    let inspected = crate::fencepost(&["inspect", "s", "--endpoints", endpoints]).await;
    for row in [
        "working  slots/0 ",
        "working  slots/1 ",
        "waiting  slots/queue ",
    ] {
        assert!(inspected.stdout.contains(row), "{}", inspected.stdout);
    }
    let printed = expect_code(start("s --slots 2"), 123);
    assert!(printed.contains("s/slots/0 is held by ann:"), "{printed}");
    assert!(printed.contains("s/slots/1 is held by bob:"), "{printed}");
    for (running, files) in [first, second].into_iter().zip(&files) {
        std::fs::write(files.path().join("go"), "").unwrap();
        expect_code(running, 0);
    }
    assert!(expect_code(waiter, 0).contains("ran"));
    let grants = list(endpoints).await;
    let held: Vec<_> = grants.iter().map(|grant| &grant["resource"]).collect();
    assert_eq!(held, ["s/slots/0"]);
}
