//! `fencepost watch` and `fencepost wait`.

use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1::{WatchEventKind as Kind, watch_request::What};
use fencepost_testing::{
    fake::{
        Action, FakeNode, grant,
        watch::{Step, event, granted},
    },
    running,
};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::fencepost;

const CLUSTER: &str = "00000000000000000000000000000001";

/// A node that sends a few events and then ends the watch with an error, which also ends the command.
async fn node() -> FakeNode {
    FakeNode::start(|call, _| match call {
        "watch" => {
            let mut revoked = event(Kind::Revoked, 11);
            revoked.reason = "worker-7 hangs".to_owned();
            let mut queued = event(Kind::Queued, 0);
            (queued.position, queued.token) = (2, None);
            let lost = Failure::new(Reason::HistoryLost, "the history has moved on");
            Action::Watch(vec![
                Step::Send(10, vec![]),
                granted(11),
                Step::Send(12, vec![revoked, queued]),
                Step::Fail(lost.oldest(CLUSTER.to_owned(), 40)),
            ])
        }
        _ => Action::Answer,
    })
    .await
}

#[tokio::test]
async fn events_are_lines_and_missed_events_have_their_own_code() {
    let node = node().await;
    let run = fencepost(&["watch", "--endpoints", &node.address]).await;
    assert_eq!(run.code, Some(6), "{}", run.stderr);
    let lines: Vec<&str> = run.stdout.lines().collect();
    let expected = [
        "granted             jobs  me  token 11, lease 30s",
        "revoked             jobs  me  token 11, because: worker-7 hangs",
        "queued              jobs  me  position 2 in the queue",
    ];
    assert_eq!(lines.len(), expected.len(), "{}", run.stdout);
    for (line, expected) in lines.iter().zip(expected) {
        assert_eq!(*line, format!("2023-11-14T22:13:20.000Z  {expected}"));
    }
    for part in [
        "no longer contains the cursor",
        "fencepost list",
        &format!("{CLUSTER}:40"),
    ] {
        assert!(run.stderr.contains(part), "{part}: {}", run.stderr);
    }
}

#[tokio::test]
async fn events_are_json_objects_with_a_cursor() {
    let node = node().await;
    let run = fencepost(&["watch", "--endpoints", &node.address, "--output", "json"]).await;
    assert_eq!(run.code, Some(6));
    let lines: Vec<Value> = run
        .stdout
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let at = |index| format!("{CLUSTER}:{index}");
    let about = json!({ "resource": "jobs", "holder": "me", "at_unix_ms": 1_700_000_000_000_u64 });
    let with = |own: Value| {
        let mut whole = about.clone();
        let own = own.as_object().unwrap().clone();
        whole.as_object_mut().unwrap().extend(own);
        whole
    };
    let expected = [
        json!({ "event": "progress", "cursor": at(10) }),
        with(json!({
            "event": "granted", "cursor": at(11), "token": "11", "lease_ms": 30_000, "after_wait": false,
        })),
        with(json!({
            "event": "revoked", "cursor": at(12), "token": "11", "reason": "worker-7 hangs",
        })),
        with(json!({ "event": "queued", "cursor": at(12), "position": 2 })),
    ];
    assert_eq!(lines[..4], expected);
    assert_eq!(lines[4]["kind"], "history_lost");
    assert_eq!(lines.len(), 5);
}

#[tokio::test]
async fn the_arguments_select_the_events() {
    let node = node().await;
    let after = format!("{CLUSTER}:7");
    let args = ["watch", "jobs", "--exact", "--renewals", "--after", &after];
    fencepost(&[&args[..], &["--endpoints", &node.address]].concat()).await;
    fencepost(&["watch", "jobs/", "--endpoints", &node.address]).await;
    let requests = node.watches();
    assert_eq!(requests[0].what, Some(What::Resource("jobs".to_owned())));
    assert!(requests[0].renewals);
    assert_eq!(requests[0].after.as_ref().unwrap().index, 7);
    assert_eq!(requests[1].what, Some(What::Prefix("jobs/".to_owned())));
    assert!(!requests[1].renewals && requests[1].after.is_none());
}

#[tokio::test]
async fn invalid_arguments_are_usage_errors() {
    for args in [
        &["watch", "--after", "yesterday"][..],
        &["watch", "--exact", ""],
        &["wait", "jobs", "--within", "0s"],
        &["wait"],
    ] {
        let run = fencepost(args).await;
        assert_eq!(run.code, Some(2), "{args:?}: {}", run.stderr);
    }
}

#[tokio::test]
async fn an_interrupted_watch_succeeds_and_prints_its_cursor() {
    let node = FakeNode::start(|call, _| match call {
        "watch" => Action::Watch(vec![Step::Send(10, vec![]), granted(11)]),
        _ => Action::Answer,
    })
    .await;
    let address = node.address.clone();
    let process = tokio::task::spawn_blocking(move || {
        let mut command = fencepost_testing::binary::fencepost(&["watch", "--endpoints", &address]);
        let mut process = running::Running::start(&mut command);
        process.wait_for("granted");
        process.signal(Signal::INT);
        process.wait_for(&format!("--after {CLUSTER}:11"));
        process.end().code()
    });
    assert_eq!(process.await.unwrap(), Some(0));
}

#[tokio::test]
async fn an_unreachable_cluster_gives_code_4() {
    let unused_address = fencepost_testing::fake::unused_address();
    for args in [&["watch"][..], &["wait", "jobs"]] {
        let flags = ["--endpoints", &unused_address, "--timeout", "300ms"];
        let run = fencepost(&[args, &flags[..]].concat()).await;
        assert_eq!(run.code, Some(4), "{args:?}: {}", run.stderr);
    }
}

#[tokio::test]
async fn wait_ends_when_the_resource_is_free_or_the_time_is_up() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let args = ["wait", "jobs", "--endpoints", &node.address];
    let run = fencepost(&args).await;
    assert_eq!((run.code, run.stdout.trim()), (Some(0), "jobs is free."));
    let run = fencepost(&[&args[..], &["--output", "json"]].concat()).await;
    assert_eq!(run.json(), json!({ "outcome": "free", "resource": "jobs" }));

    node.configure(|node| node.grants = vec![grant("jobs", "other", 7)]);
    let within = [&args[..], &["--within", "3s"]].concat();
    let run = fencepost(&within).await;
    assert_eq!(run.code, Some(3));
    run.assert_reports("jobs was not free within 3s");
    let run = fencepost(&[&within[..], &["--output", "json"]].concat()).await;
    let expected = json!({ "outcome": "not_free", "resource": "jobs" });
    assert_eq!((run.code, run.json()), (Some(3), expected));
}

#[tokio::test]
async fn wait_does_not_report_a_held_resource_without_an_answer() {
    let node = FakeNode::start(|call, _| match call {
        "status" => Action::Answer,
        _ => Action::NoAnswer,
    })
    .await;
    let args = [
        "wait",
        "jobs",
        "--within",
        "300ms",
        "--endpoints",
        &node.address,
    ];
    let run = fencepost(&args).await;
    assert_eq!(run.code, Some(4), "{}", run.stderr);
    run.assert_reports("the cluster did not answer within 300ms");
    let run = fencepost(&[&args[..], &["--output", "json"]].concat()).await;
    let expected = json!({ "outcome": "no_answer", "resource": "jobs" });
    assert_eq!((run.code, run.json()), (Some(4), expected));
}

#[tokio::test]
async fn a_wait_that_ends_during_an_outage_reports_the_outage() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("status", _) | ("describe", 0) => Action::Answer,
        _ => Action::Fail(Failure::new(Reason::NoLeader, "no leader")),
    })
    .await;
    node.configure(|node| node.grants = vec![grant("jobs", "other", 7)]);
    // The wait also outlasts calls that time out.
    let line = format!(
        "wait jobs --within 5s --timeout 2s --endpoints {}",
        node.address
    );
    let run = fencepost(&Vec::from_iter(line.split(' '))).await;
    assert_eq!(run.code, Some(4), "{}", run.stderr);
    run.assert_reports("the cluster did not answer when the wait of 5s ended");
}
