//! A failure or a signal stops the revocations, with an exact account. A fake node reports no `--max-calls`, so the
//! command makes one call at a time.

use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{
    fake::{Action, FakeNode},
    waiting::wait_until,
};
use rustix::process::Signal;

use super::{assert_contains, fill, finish_json, revoke, start, tally};
use crate::SHORT_TIMEOUT;

/// Starts a node with ten grants, which revokes `answered` of them, and responds to further revocations with `action`.
async fn node_that_stops(
    answered: usize,
    action: impl Fn() -> Action + Send + Sync + 'static,
) -> FakeNode {
    let node = FakeNode::start(move |call, before| match call {
        "revoke" if before >= answered => action(),
        _ => Action::Answer,
    })
    .await;
    fill(&node, 10);
    node
}

fn fail(reason: Reason) -> Action {
    Action::Fail(Failure::new(reason, "the node says no"))
}

#[tokio::test]
async fn the_first_refusal_stops_the_command() {
    for (answered, code) in [(0, 3), (4, 5)] {
        let node = node_that_stops(answered, || fail(Reason::PermissionDenied)).await;
        let run = revoke(&node, &["--prefix=jobs/", "--yes", "--output=json"]).await;
        let (object, revoked) = (run.json(), answered as u64);
        assert_eq!(run.code, Some(code), "{object}");
        assert_eq!(tally(&object), [revoked, 0, 0, 10 - revoked]);
        assert_eq!([&object["outcome"], &object["kind"]], ["failed", "denied"]);
        assert_eq!(object["can_have_had_effect"], answered > 0);
        assert_eq!(object["next"].is_string(), answered > 0);
        assert_eq!(node.count("revoke"), answered + 1);
    }
}

#[tokio::test]
async fn a_timeout_ends_with_an_account_and_the_way_to_continue() {
    let overloaded = node_that_stops(4, || fail(Reason::Overloaded)).await;
    let silent = node_that_stops(4, || Action::NoAnswer).await;
    let args = ["--prefix=jobs/", "--yes", "--timeout", SHORT_TIMEOUT];
    let (overloaded, silent) = tokio::join!(revoke(&overloaded, &args), revoke(&silent, &args));
    for run in [&overloaded, &silent] {
        assert_eq!(run.code, Some(5), "{}", run.stderr);
        assert_contains(
            &run.stdout,
            &["Revoked 4 of 10 grants.", "may still be held"],
        );
        assert_contains(&run.stderr, &["repeat the command", "--prefix=jobs/"]);
    }
    let parts = ["1 may or may not have been revoked", "5 may still be held"];
    assert_contains(&silent.stdout, &parts);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_signal_waits_for_the_calls_in_flight() {
    let node = node_that_stops(4, || fail(Reason::Overloaded)).await;
    let mut running = start(&node);
    running.wait_for("Revoking: 4 of 10 (40 %).");
    running.signal(Signal::INT);
    running.wait_for("Stopping after 1 call in flight");
    node.configure(|node| node.script = Box::new(|_, _| Action::Answer));
    let (code, object) = finish_json(running);
    assert_eq!((code, tally(&object)), (Some(130), [5, 0, 0, 5]));
    assert_eq!(object["outcome"], "interrupted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_signal_stops_at_once() {
    let node = node_that_stops(4, || Action::NoAnswer).await;
    let mut running = start(&node);
    wait_until("a call hangs", || node.count("revoke") > 4).await;
    running.signal(Signal::TERM);
    running.wait_for("Stopping after");
    running.signal(Signal::TERM);
    let (code, object) = finish_json(running);
    assert_eq!((code, tally(&object)), (Some(143), [4, 0, 1, 5]));
}
