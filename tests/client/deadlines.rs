//! Deadlines of calls, of their attempts, and of leases.

use std::time::Duration;

use fencepost::{ErrorKind, RenewOutcome};
use fencepost_testing::fake::{Action, FakeNode, client};

use crate::{LONG_TIMEOUT, SHORT_TIMEOUT, acquire, acquire_grant};

#[tokio::test]
async fn each_attempt_sends_its_timeout() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    acquire_grant(&client(&[&node.address], LONG_TIMEOUT)).await;
    let timeouts = node.timeouts();
    assert_eq!(timeouts.len(), 2, "a status and an acquire");
    assert!(timeouts.iter().all(Option::is_some), "{timeouts:?}");
}

#[tokio::test]
async fn a_call_without_an_answer_has_an_unknown_outcome() {
    let node = FakeNode::start_with("acquire", || Action::NoAnswer).await;
    let call = client(&[&node.address], SHORT_TIMEOUT);
    let error = tokio::time::timeout(LONG_TIMEOUT, acquire(&call))
        .await
        .unwrap()
        .unwrap_err();
    assert_eq!(error.kind(), &ErrorKind::UnknownOutcome);
    assert!(
        error.to_string().contains("did not answer within"),
        "{error}"
    );
}

#[tokio::test]
async fn a_call_to_a_cluster_that_never_answered_had_no_effect() {
    let node = FakeNode::start(|_, _| Action::NoAnswer).await;
    let call = client(&[&node.address], SHORT_TIMEOUT);
    let error = tokio::time::timeout(LONG_TIMEOUT, acquire(&call))
        .await
        .unwrap()
        .unwrap_err();
    assert_eq!(error.kind(), &ErrorKind::Unavailable);
    assert!(!error.can_have_had_effect());
    assert_eq!(node.count("acquire"), 0);
}

#[tokio::test]
async fn the_deadline_of_a_lease_counts_from_the_first_attempt() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0..3) => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let before = client.now();
    let grant = acquire_grant(&client).await;
    let after = client.now();
    let safe_until = grant.safe_until().unwrap();
    // Timeouts of 1, 2 and 4 s lie between the first attempt and the answered one.
    assert!(safe_until >= before.plus(grant.lease));
    assert!(safe_until.plus(Duration::from_secs(7)) <= after.plus(grant.lease));
}

#[tokio::test]
async fn a_replayed_grant_has_no_deadline_until_it_is_renewed() {
    let node = FakeNode::start_with("acquire", || Action::Replay).await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let grant = acquire_grant(&client).await;
    assert!(grant.replayed);
    assert_eq!(grant.safe_until(), None);
    let before = client.now();
    let outcomes = client.renew(&[grant.renewal()]).await.unwrap();
    let after = client.now();
    let [RenewOutcome::Renewed { lease, safe_until }] = outcomes[..] else {
        panic!("expected one renewal, got {outcomes:?}")
    };
    assert!(before.plus(lease) <= safe_until && safe_until <= after.plus(lease));
}

#[tokio::test]
async fn the_deadline_of_a_renewal_counts_from_the_answered_attempt() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("renew", 0) => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let grant = acquire_grant(&client).await;
    let before = client.now();
    let outcomes = client.renew(&[grant.renewal()]).await.unwrap();
    let [RenewOutcome::Renewed { lease, safe_until }] = outcomes[..] else {
        panic!("expected one renewal, got {outcomes:?}")
    };
    assert!(safe_until >= before.plus(Duration::from_secs(1)).plus(lease));
}
