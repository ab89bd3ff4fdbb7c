//! The guard register of the cluster: its verdicts, and which calls are retried.

use std::sync::Arc;

use fencepost::guard::monitoring::{Mode, Monitor, Monitored};
use fencepost::guard::{
    EqualTokens, Foreign, Guard, GuardError, Refusal, Rules, memory::MemoryGuard,
};
use fencepost::sequencer::Sequencer;
use fencepost::token::TokenValue;
use fencepost::{Client, ErrorKind, GuardRegisterError, ReportOutcome};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{
    fake::{Action, FakeNode, client},
    waiting::wait_until,
};
use tonic::Status;

use crate::{LONG_TIMEOUT, SHORT_TIMEOUT};

fn sequencer(issuer: &str, token: u64) -> Sequencer {
    Sequencer {
        issuer: issuer.parse().unwrap(),
        resource: "door".parse().unwrap(),
        token: TokenValue::new(token).unwrap(),
    }
}

fn token(value: u64) -> TokenValue {
    TokenValue::new(value).unwrap()
}

async fn connect(node: &FakeNode) -> Client {
    client(&[&node.address], LONG_TIMEOUT)
}

#[tokio::test]
async fn the_guard_register_implements_guard() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let register = connect(&node)
        .await
        .guard_register(EqualTokens::MayWriteAgain);
    register.admit(&sequencer("test", 12)).await.unwrap();
    let error = register
        .admit(&sequencer("elsewhere", 12))
        .await
        .unwrap_err();
    let foreign = Foreign::Issuer {
        presented: "elsewhere".parse().unwrap(),
        expected: "test".parse().unwrap(),
    };
    assert_eq!(error.refusal(), Some(&Refusal::Foreign(foreign)));
    let mark = register.high_water(&"door".parse().unwrap()).await.unwrap();
    let mark = mark.unwrap();
    assert_eq!((mark.issuer.as_str(), mark.token), ("test", token(12)));
}

#[tokio::test]
async fn a_stale_token_is_a_refusal_and_a_token_that_was_never_issued_is_a_failure() {
    let node = FakeNode::start_with("admit", || Action::HeldByOther).await;
    let register = connect(&node).await.guard_register(EqualTokens::Once);
    let error = register.admit(&sequencer("test", 12)).await.unwrap_err();
    let (presented, required) = (token(12), token(17));
    assert_eq!(
        error.refusal(),
        Some(&Refusal::Stale {
            presented,
            required
        })
    );

    let node = FakeNode::start_with("admit", || Action::UnknownGrant).await;
    let client = connect(&node).await;
    let register = client.guard_register(EqualTokens::MayWriteAgain);
    let error = register.admit(&sequencer("test", 12)).await.unwrap_err();
    let GuardError::Failed(GuardRegisterError::Ahead(ahead)) = &error else {
        panic!("{error:?}")
    };
    assert_eq!(ahead.last_token, Some(token(7)));
    assert_eq!(
        error.to_string(),
        "token 12 was never issued (the last one was 7): do something about it"
    );
    let outcome = client
        .admit(&sequencer("test", 12), EqualTokens::Once)
        .await;
    assert_eq!(outcome.unwrap_err().to_string(), error.to_string());
}

#[tokio::test]
async fn a_lost_answer_is_retried_unless_each_token_passes_once() {
    let node_losing_an_answer = || {
        FakeNode::start(|call, before| match (call, before) {
            ("admit", 0) => Action::ProxyStatus(Status::unavailable("a proxy says no")),
            _ => Action::Answer,
        })
    };
    let node = node_losing_an_answer().await;
    let guard = connect(&node).await;
    let presented = sequencer("test", 12);
    let outcome = guard.admit(&presented, EqualTokens::MayWriteAgain).await;
    outcome.unwrap();
    assert_eq!(node.count("admit"), 2);

    // The first attempt may have used up the token. The answer to a second one would be misleading.
    let node = node_losing_an_answer().await;
    let guard = connect(&node).await;
    let outcome = guard.admit(&sequencer("test", 12), EqualTokens::Once).await;
    let Err(GuardError::Failed(GuardRegisterError::Call(error))) = outcome else {
        panic!("{outcome:?}")
    };
    assert_eq!(error.kind(), &ErrorKind::UnknownOutcome);
    assert!(error.can_have_had_effect());
    assert_eq!(node.count("admit"), 1);
}

#[tokio::test]
async fn a_failed_report_had_no_effect() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let outcome = connect(&node).await.report(&sequencer("test", 12)).await;
    let last_token = Some(token(12));
    assert_eq!(outcome.unwrap(), ReportOutcome::Fine { last_token });

    let node = FakeNode::start_with("report", || Action::UnknownGrant).await;
    let outcome = connect(&node).await.report(&sequencer("test", 12)).await;
    assert!(
        matches!(outcome.unwrap(), ReportOutcome::Ahead(ahead) if ahead.presented == token(12))
    );

    let node =
        FakeNode::start_with("report", || Action::ProxyStatus(Status::unavailable("no"))).await;
    let client = client(&[&node.address], SHORT_TIMEOUT);
    let error = client.report(&sequencer("test", 12)).await.unwrap_err();
    assert!(!error.can_have_had_effect(), "{error}");
}

#[tokio::test]
async fn a_resource_without_a_mark_has_none() {
    let node = FakeNode::start_with("high_water", || Action::UnknownGrant).await;
    let client = connect(&node).await;
    let mark = client.high_water(&"door".parse().unwrap()).await.unwrap();
    assert_eq!(mark, None);
}

#[tokio::test]
async fn tokens_of_a_monitored_guard_are_reported_and_the_answer_is_recorded() {
    // The first report fails permanently. The later ones say that the token was never issued.
    let node = FakeNode::start(|call, before| match (call, before) {
        ("report", 0) => Action::Fail(Failure::new(Reason::Refused, "not now")),
        ("report", _) => Action::UnknownGrant,
        _ => Action::Answer,
    })
    .await;
    let monitor = Arc::new(Monitor::new("door", Mode::Enforce));
    let guard = MemoryGuard::new(Rules::default());
    let guard = Monitored::new(guard, Arc::clone(&monitor));
    let client = connect(&node).await;
    let reporter = {
        let monitor = Arc::clone(&monitor);
        tokio::spawn(async move { client.report_admitted(&monitor).await })
    };
    guard.admit(&sequencer("test", 12)).await.unwrap();
    wait_until("the monitor counts the token", || {
        monitor.counts().ahead == 1
    })
    .await;
    assert_eq!(node.count("report"), 2);
    guard.admit(&sequencer("test", 15)).await.unwrap();
    wait_until("the next token is reported", || monitor.counts().ahead == 2).await;
    assert!(!reporter.is_finished());
    reporter.abort();
}
