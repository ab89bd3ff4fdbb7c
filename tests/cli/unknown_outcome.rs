//! An acquire of unknown outcome: the printed command resolves it, and `hold` resolves it by itself. Also renewals of
//! unknown outcome.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{
    binary,
    fake::{Action, FakeNode, grant},
};

use crate::{SHORT_TIMEOUT, binary, fencepost, finish};

fn unknown_outcome() -> Action {
    Action::Fail(Failure::new(Reason::UnknownOutcome, "the leader went away"))
}

/// A node whose acquires have an unknown outcome.
async fn node_with_unknown_outcomes() -> FakeNode {
    FakeNode::start_with("acquire", unknown_outcome).await
}

#[tokio::test]
async fn the_printed_command_retries_with_the_same_id() {
    let node = node_with_unknown_outcomes().await;
    let place = ["--endpoints", &node.address, "--timeout", SHORT_TIMEOUT];
    let run = fencepost(&[&["acquire", "the job", "--ttl", "5s"], &place[..]].concat()).await;
    assert_eq!(run.code, Some(5), "{}", run.stderr);
    let line = run
        .stderr
        .lines()
        .find(|line| line.trim_start().starts_with("fencepost acquire"));
    let command = line.unwrap().trim();
    let sends = node.acquires();

    node.configure(|node| node.script = Box::new(|_, _| Action::Replay));
    // Runs the command in a shell, as a user would.
    let mut shell = binary::shell("sh");
    shell
        .arg("-c")
        .arg(command)
        .env("FENCEPOST_ENDPOINTS", &node.address);
    let again = finish(&mut shell.into()).await;
    assert_eq!(again.code, Some(0), "{command}: {}", again.stderr);

    let last = node.acquires().pop().unwrap();
    let first = &sends[0];
    assert_eq!(
        (&last.request_id, &last.asked_at),
        (&first.request_id, &first.asked_at)
    );
    assert_eq!(
        (&last.resource, &last.holder, last.ttl_ms),
        (&first.resource, &first.holder, 5_000)
    );
    // The last attempt of the first command may have timed out before the node recorded it.
    let next = sends.last().unwrap().attempt + 1;
    assert!([next, next + 1].contains(&last.attempt), "{last:?}");
}

#[tokio::test]
async fn the_json_says_that_the_call_may_have_had_an_effect() {
    let node = node_with_unknown_outcomes().await;
    let args = [
        "acquire",
        "jobs",
        "-o",
        "json",
        "--timeout",
        SHORT_TIMEOUT,
        "--endpoints",
        &node.address,
    ];
    let run = finish(binary().args(args)).await;
    assert_eq!(run.code, Some(5));
    let json = run.json();
    assert_eq!(
        (&json["kind"], &json["can_have_had_effect"]),
        (&"unknown_outcome".into(), &true.into())
    );
    let next = json["next"].as_str().unwrap();
    assert!(
        next.starts_with("fencepost acquire jobs --holder ")
            && next.contains(" --take-over --ttl 30s --request-id "),
        "{json}"
    );
}

/// Runs `fencepost hold jobs` with a short timeout, for a job that may be skipped if another holder has the resource.
async fn hold(node: &FakeNode, ttl: &str) -> crate::Run {
    let place = ["--endpoints", &node.address, "--timeout", SHORT_TIMEOUT];
    let options = ["--ttl", ttl, "--conflict-exit-code", "0"];
    let command = ["--", "echo", "the job ran"];
    fencepost(&[&["hold", "jobs"], &place[..], &options, &command].concat()).await
}

#[tokio::test]
async fn hold_takes_over_what_its_first_request_may_have_acquired() {
    // The outcome stays unknown until `hold` has given up its first request.
    let is_over = AtomicBool::new(false);
    let node = FakeNode::start(move |call, _| match call {
        "acquire" if !is_over.load(Ordering::SeqCst) => unknown_outcome(),
        "withdraw" => {
            is_over.store(true, Ordering::SeqCst);
            Action::Answer
        }
        _ => Action::Answer,
    })
    .await;
    let run = hold(&node, "30s").await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    assert_eq!(run.stdout, "the job ran\n");
    run.assert_reports("trying again");
    let sent = node.acquires();
    let holders: BTreeSet<_> = sent.iter().map(|acquire| &acquire.holder).collect();
    assert_eq!(holders.len(), 1, "{holders:?}");
    assert_ne!(sent[0].request_id, sent.last().unwrap().request_id);
}

#[tokio::test]
async fn a_refusal_is_an_outage_if_the_wait_has_ended_during_one() {
    for (wait, code) in [(&["--wait", "100ms"][..], 122), (&[], 0)] {
        let is_over = AtomicBool::new(false);
        let node = FakeNode::start(move |call, _| match call {
            "acquire" if is_over.load(Ordering::SeqCst) => Action::HeldByOther,
            "acquire" => unknown_outcome(),
            _ => {
                is_over.fetch_or(call == "withdraw", Ordering::SeqCst);
                Action::Answer
            }
        })
        .await;
        let place = ["--endpoints", &node.address, "--timeout", SHORT_TIMEOUT];
        let job = ["--conflict-exit-code", "0", "--", "false"];
        let run = fencepost(&[&["hold", "jobs"], &place[..], wait, &job].concat()).await;
        assert_eq!(run.code, Some(code), "{wait:?}: {}", run.stderr);
    }
}

#[tokio::test]
async fn hold_reports_how_long_the_resource_may_stay_locked() {
    let node = node_with_unknown_outcomes().await;
    let run = hold(&node, "1s").await;
    assert_eq!(run.code, Some(122), "{}", run.stderr);
    assert_eq!(run.stdout, "");
    run.assert_reports("is locked for 1s");
}

/// Runs `fencepost hold catalog` with a short timeout.
async fn hold_shared_lock(node: &FakeNode, options: &[&str], code: i32) -> crate::Run {
    let place = ["--endpoints", &node.address, "--timeout", SHORT_TIMEOUT];
    let command = ["--", "echo", "the job ran"];
    let run = fencepost(&[&["hold", "catalog"], &place[..], options, &command].concat()).await;
    assert_eq!(run.code, Some(code), "{}", run.stderr);
    assert_eq!(run.stdout, "");
    run
}

#[tokio::test]
async fn a_failed_or_refused_hold_of_a_shared_lock_outlasts_an_outage_to_release_its_grant() {
    // Longer than a program that ends waits for its releases.
    const OUTAGE: Duration = Duration::from_secs(5);
    let check = async |options: &[&str], failing: &'static str, cleanup: &'static str, code| {
        let (start, is_answered) = (OnceLock::new(), Arc::new(AtomicBool::new(false)));
        let flag = Arc::clone(&is_answered);
        let node = FakeNode::start(move |call, _| {
            if call == cleanup && start.get_or_init(Instant::now).elapsed() > OUTAGE {
                flag.store(true, Ordering::SeqCst);
            } else if call == cleanup || call == failing {
                return unknown_outcome();
            }
            Action::Answer
        })
        .await;
        node.configure(|node| node.grants = vec![grant("catalog/shared/3", "ann", 1)]);
        let run = hold_shared_lock(&node, options, code).await;
        run.assert_reports("trying to release its grant for up to 10m");
        assert!(is_answered.load(Ordering::SeqCst), "{}", run.stderr);
    };
    let exclusive = ["--exclusive", "--at-least", "10m"];
    tokio::join!(
        check(&exclusive, "acquire", "withdraw", 122),
        check(&exclusive, "list", "release", 122),
        check(&["--shared", "--ttl", "10m"], "inspect", "release", 122),
        check(&exclusive, "release", "release", 123),
    );
}

#[tokio::test]
async fn a_failed_hold_of_a_shared_lock_gives_up_its_release_with_the_lease() {
    let node = FakeNode::start(|call, _| match call {
        "acquire" | "withdraw" => unknown_outcome(),
        _ => Action::Answer,
    })
    .await;
    let run = hold_shared_lock(&node, &["--exclusive", "--ttl", "1s"], 122).await;
    run.assert_reports("trying to release its grant for up to 1s");
    run.assert_reports("is locked for 1s");
}

/// The cluster may have renewed the lease, and only its responses were lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hold_releases_a_lost_lease_but_does_not_wait_for_the_response() {
    let node = FakeNode::start(|call, _| match call {
        "renew" | "release" => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    let place = ["--endpoints", &node.address, "--timeout", "10m"];
    let job = ["--", "sh", "-c", "trap '' TERM; exec sleep 600"];
    let run = fencepost(
        &[
            &["hold", "jobs", "--at-least", "2s", "--ttl", "2s"],
            &place[..],
            &job,
        ]
        .concat(),
    )
    .await;
    assert_eq!(run.code, Some(124), "{}", run.stderr);
    assert!(node.count("release") > 0, "{}", run.stderr);
}

/// The script that got this grant first may be working with it.
#[tokio::test]
async fn acquire_leaves_a_replayed_grant_that_it_cannot_renew() {
    let node = FakeNode::start(|call, _| match call {
        "acquire" => Action::Replay,
        "renew" => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    for limit in [["--ttl", "1s"], ["--timeout", "2s"]] {
        let acquire = [
            "acquire",
            "jobs",
            "--request-id",
            "ab",
            "--endpoints",
            &node.address,
        ];
        let run = fencepost(&[&acquire[..], &limit].concat()).await;
        assert_eq!(run.code, Some(5), "{}", run.stderr);
        run.assert_reports("--request-id ab");
    }
    assert_eq!((node.count("release"), node.count("withdraw")), (0, 0));
}

#[tokio::test]
async fn acquire_prints_a_short_grant_whose_response_was_slow() {
    let node = FakeNode::start(|call, _| match call {
        "acquire" => Action::Slow(Duration::from_millis(150), Box::new(Action::Answer)),
        "renew" => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    node.configure(|node| node.lease_ms = 100);
    let run = fencepost(&[
        "acquire",
        "jobs",
        "--ttl",
        "100ms",
        "--endpoints",
        &node.address,
    ])
    .await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    assert_eq!(node.count("release"), 0);
}
