//! What an error says about the effect of a call, and which calls are retried.

use std::sync::Arc;
use std::time::Duration;

use fencepost::{Cause, Client, ErrorKind};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::fake::{Action, FakeNode, client};
use tonic::Status;

use crate::hold::{ManualClock, client_on};
use crate::{LONG_TIMEOUT, SHORT_TIMEOUT, acquire, acquire_grant};

/// A node that always responds to `call` with this action.
async fn failing_node(
    call: &'static str,
    action: impl Fn() -> Action + Send + Sync + 'static,
) -> FakeNode {
    FakeNode::start(move |name, _| {
        if name == call {
            action()
        } else {
            Action::Answer
        }
    })
    .await
}

/// A node that fails every acquire, and a client for which each failure takes 5 s. On the machine's clock, the last
/// attempt may have only 100 ms, and a short delay would make its outcome unknown.
pub(super) async fn refusing_node_and_client(failure: fn() -> Failure) -> (FakeNode, Client) {
    let clock = ManualClock::new();
    let advanced = Arc::clone(&clock);
    let node = failing_node("acquire", move || {
        advanced.advance(Duration::from_secs(5));
        Action::Fail(failure())
    })
    .await;
    let client = client_on(clock, &node);
    (node, client)
}

#[tokio::test]
async fn a_final_failure_is_sent_once() {
    let cases = [
        (Reason::RequestIdReused, ErrorKind::RequestIdReused),
        (Reason::Refused, ErrorKind::Refused),
        (Reason::Limit, ErrorKind::Exhausted),
    ];
    for (reason, kind) in cases {
        let node = failing_node("acquire", move || Action::Fail(Failure::new(reason, "no"))).await;
        let error = acquire(&client(&[&node.address], LONG_TIMEOUT))
            .await
            .unwrap_err();
        assert_eq!(error.kind(), &kind);
        assert!(!error.can_have_had_effect(), "{error}");
        assert_eq!(node.count("acquire"), 1);
    }
}

#[tokio::test]
async fn an_invalid_field_is_named_with_its_limit() {
    let node = failing_node("acquire", || {
        Action::Fail(Failure::invalid("ttl_ms", "100 to 86400000"))
    })
    .await;
    let error = acquire(&client(&[&node.address], LONG_TIMEOUT))
        .await
        .unwrap_err();
    assert!(!error.may_retry());
    assert_eq!(
        error.to_string(),
        "acquire: ttl_ms is not valid: 100 to 86400000"
    );
}

#[tokio::test]
async fn the_outcome_is_unknown_after_a_status_from_a_proxy() {
    let node = failing_node("acquire", || {
        Action::ProxyStatus(Status::unavailable("a proxy says no"))
    })
    .await;
    let error = acquire(&client(&[&node.address], SHORT_TIMEOUT))
        .await
        .unwrap_err();
    assert_eq!(error.kind(), &ErrorKind::UnknownOutcome);
    assert!(error.can_have_had_effect() && error.may_retry());
    assert!(error.to_string().contains("a proxy says no"), "{error}");
    assert!(
        node.count("acquire") > 1,
        "the same request id may be sent again"
    );
}

#[tokio::test]
async fn a_membership_change_with_an_unknown_outcome_is_not_retried() {
    let node = failing_node("add_node", || {
        Action::Fail(Failure::new(Reason::UnknownOutcome, "the leader went away"))
    })
    .await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let error = client.add_node(4, "127.0.0.1:7203").await.unwrap_err();
    assert_eq!(error.kind(), &ErrorKind::UnknownOutcome);
    assert_eq!(node.count("add_node"), 1);
}

#[tokio::test]
async fn a_membership_change_without_an_effect_is_retried() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("promote", 0..3) => Action::Fail(Failure::new(Reason::NoLeader, "no leader")),
        _ => Action::Answer,
    })
    .await;
    client(&[&node.address], LONG_TIMEOUT)
        .promote(4)
        .await
        .unwrap();
    assert_eq!(node.count("promote"), 4);
}

#[tokio::test]
async fn the_client_backs_off_from_an_overloaded_cluster() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0..2) => {
            let failure = Failure::new(Reason::Overloaded, "too many proposals in flight");
            Action::Fail(failure.retry_after(Duration::from_millis(20)))
        }
        _ => Action::Answer,
    })
    .await;
    acquire_grant(&client(&[&node.address], LONG_TIMEOUT)).await;

    let (_node, client) =
        refusing_node_and_client(|| Failure::new(Reason::Overloaded, "too much")).await;
    let error = acquire(&client).await.unwrap_err();
    assert_eq!(error.kind(), &ErrorKind::Exhausted);
    assert!(error.may_retry() && !error.can_have_had_effect());
}

#[tokio::test]
async fn an_error_keeps_the_last_cause_and_the_leader_hint() {
    // As in tsoracle#417: a client that gave up during an election reported an unrelated error.
    let (_node, client) = refusing_node_and_client(|| {
        let failure = Failure::new(Reason::NoLeader, "no leader is known");
        failure.leader(Some("127.0.0.1:9".to_owned()))
    })
    .await;
    let error = acquire(&client).await.unwrap_err();
    assert_eq!(error.kind(), &ErrorKind::Unavailable);
    assert!(!error.can_have_had_effect());
    assert!(error.attempts() > 1);
    let text = error.to_string();
    match error.last_cause() {
        Some(Cause::NodeError { reason, .. }) => assert_eq!(*reason, "NO_LEADER"),
        Some(Cause::Unreachable { address, .. }) => assert_eq!(address.as_str(), "127.0.0.1:9"),
        other => panic!("unexpected cause {other:?}"),
    }
    assert!(text.contains("nothing happened"), "{text}");
}
