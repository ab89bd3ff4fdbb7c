//! `fencepost revoke --prefix` and `--caller`.

mod in_cluster;
mod stops;

use std::sync::Arc;

use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{
    binary,
    fake::{Action, FakeNode, grant},
    running::Running,
    waiting::wait_until,
};
use serde_json::{Value, json};
use tokio::sync::Notify;

use crate::{Run, fencepost};

/// Gives the node `count` grants below `jobs/`, with the tokens from 1 on.
fn fill(node: &FakeNode, count: u64) {
    let grants = (1..=count).map(|n| grant(&format!("jobs/{n:04}"), "billing/host", n));
    node.configure(|node| node.grants = grants.collect());
}

/// Runs `revoke --now`, which is all that a fake node supports.
async fn revoke(node: &FakeNode, args: &[&str]) -> Run {
    fencepost(&[&["revoke", "--now", "--endpoints", &node.address], args].concat()).await
}

/// Starts to revoke all grants below `jobs/`, with JSON as the output.
fn start(node: &FakeNode) -> Running {
    let mut command = binary::fencepost(&["revoke", "--prefix=jobs/", "--yes", "--output=json"]);
    Running::start(command.args(["--now", "--timeout=50s", "--endpoints", &node.address]))
}

/// Waits for the end of a command, and returns its exit code and its object.
fn finish_json(mut running: Running) -> (Option<i32>, Value) {
    let code = running.end().code();
    let printed = running.printed();
    let object = printed.lines().find(|line| line.starts_with('{'));
    (code, serde_json::from_str(object.expect(&printed)).unwrap())
}

/// Returns `revoked`, `already_ended`, `unknown` and `left`, which must add up to `listed`.
fn tally(object: &Value) -> [u64; 4] {
    let counts = ["revoked", "already_ended", "unknown", "left"];
    let counts = counts.map(|name| object[name].as_u64().unwrap());
    assert_eq!(object["listed"], counts.iter().sum::<u64>(), "{object}");
    counts
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is missing in:\n{text}");
    }
}

#[tokio::test]
async fn doubtful_commands_are_refused_before_any_call() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    fill(&node, 1);
    for (args, part) in [
        (&["--prefix", "", "--yes"][..], "would select all locks"),
        (&["--prefix", " ", "--yes"], "is empty"),
        (&["--prefix=jobs/", "--caller", "", "--yes"], "is empty"),
        (&["--caller", "billing/host", "--yes"], "before the first"),
        (&["--yes"], "<RESOURCE>"),
        (&["jobs/", "--yes"], "cannot be used with"),
        (&["jobs/0001"], "<TOKEN>"),
        (&["jobs/0001", "1", "--dry-run"], "cannot be used with"),
        (&["jobs/0001", "1", "--caller=a"], "cannot be used with"),
        (&["--prefix", "jobs/"], "not a terminal"),
    ] {
        let run = revoke(&node, args).await;
        assert_eq!(run.code, Some(2), "{args:?}: {}", run.stderr);
        assert_contains(&run.stderr, &[part]);
    }
    assert_eq!(node.timeouts(), [], "the node has received calls");
}

#[tokio::test]
async fn a_dry_run_shows_a_summary_and_changes_nothing() {
    let refuse = || Action::Fail(Failure::new(Reason::PermissionDenied, "needs read"));
    let node = FakeNode::start_with("list_contended", refuse).await;
    fill(&node, 12);
    node.configure(|node| node.grants[0].holder = "billing/\u{202e}tsoh".to_owned());
    let run = revoke(&node, &["--caller", "billing/", "--dry-run", "--yes"]).await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    let parts = [
        "Found 12 grants for --caller billing:",
        "billing/\\u{202e}tsoh",
        "jobs/0010",
        "... and 2 more, up to jobs/0012",
        "no access file, so --caller selects the holders that start with `billing/`",
        "Waiters could not be counted.",
        "nothing was revoked",
    ];
    assert_contains(&run.stdout, &parts);

    let run = revoke(&node, &["--prefix=jobs/0012", "--dry-run", "-o=json"]).await;
    let mut object = run.json();
    assert_eq!(object["sample"].take()[0]["token"], "12");
    let expected = json!({
        "outcome": "dry_run", "prefix": "jobs/0012", "caller": null, "listed": 1, "complete": true, "sample": null,
        "revoked": 0, "already_ended": 0, "unknown": 0, "left": 1, "pending": 0, "newer": 0, "waiters": null,
    });
    assert_eq!(object, expected);

    let run = revoke(&node, &["--prefix", "jobs/*", "--yes"]).await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    assert_contains(&run.stdout, &["No grant matches", "not a pattern"]);
    assert_eq!(node.count("revoke"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grant_that_the_listing_has_missed_is_not_revoked() {
    // The command lists to find its bound, then to count, and then to revoke.
    let changed = Arc::new(Notify::new());
    let signal = Arc::clone(&changed);
    let node = FakeNode::start(move |call, before| match (call, before) {
        ("list", 1 | 2) => Action::After(Arc::clone(&signal), Box::new(Action::Answer)),
        _ => Action::Answer,
    })
    .await;
    fill(&node, 3);
    let running = start(&node);
    // The count sees token 9 but not token 8, as if that were granted on a page that was already read.
    wait_until("the count", || node.count("list") > 1).await;
    node.configure(|node| node.grants.push(grant("jobs/9", "billing/host", 9)));
    changed.notify_one();
    wait_until("the second pass", || node.count("list") > 2).await;
    node.configure(|node| node.grants[1] = grant("jobs/0002", "billing/host", 8));
    // An older grant after the last counted name, as if the count had given up before it.
    node.configure(|node| node.grants.push(grant("jobs/99", "billing/host", 2)));
    changed.notify_one();

    let (code, object) = finish_json(running);
    assert_eq!((code, tally(&object)), (Some(0), [2, 1, 0, 0]), "{object}");
    assert_eq!(object["newer"], 2);
    assert_eq!(node.count("revoke"), 2);
}
