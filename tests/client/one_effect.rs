//! All attempts of one request have a single effect: what each of them has to carry.

use std::time::Duration;

use fencepost::grant::Ttl;
use fencepost::resource::Holder;
use fencepost::{AcquireOutcome, ErrorKind};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::fake::{Action, FakeNode, client};

use crate::{LONG_TIMEOUT, SHORT_TIMEOUT, acquire_grant};

fn unknown_outcome() -> Action {
    Action::Fail(Failure::new(Reason::UnknownOutcome, "the leader went away"))
}

#[tokio::test]
async fn a_repeat_carries_the_same_id_and_moment_and_a_higher_attempt() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0) => unknown_outcome(),
        ("acquire", 1) => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    acquire_grant(&client).await;
    let sends = node.acquires();
    assert_eq!(sends.len(), 3);
    assert_eq!(client.resends(), 2);
    for (send, attempt) in sends.iter().zip(1..) {
        assert_eq!(send.attempt, attempt);
        assert_eq!(
            (&send.request_id, &send.asked_at),
            (&sends[0].request_id, &sends[0].asked_at)
        );
    }
    let asked_at = sends[0].asked_at.clone().unwrap();
    assert_eq!(asked_at.cluster_id, format!("{:032x}", 1));
    assert_eq!(
        asked_at.applied_index, 11,
        "the status response before the first attempt had this index"
    );
}

#[tokio::test]
async fn a_request_with_an_unknown_outcome_continues_under_the_same_id() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0) => unknown_outcome(),
        ("acquire", _) => Action::Fail(Failure::new(Reason::NoLeader, "no leader")),
        _ => Action::Answer,
    })
    .await;
    let short = client(&[&node.address], SHORT_TIMEOUT);
    let mut request = short.acquire_request(
        "jobs".parse().unwrap(),
        "me".parse().unwrap(),
        Ttl::default(),
    );
    let error = short.acquire_with(&mut request).await.unwrap_err();
    assert_eq!(error.kind(), &ErrorKind::UnknownOutcome);
    let before = node.acquires().len();

    // The second call fails without an effect, but the outcome of the first one is still unknown.
    let error = short.acquire_with(&mut request).await.unwrap_err();
    assert!(error.can_have_had_effect(), "{error}");

    node.configure(|node| node.script = Box::new(|_, _| Action::Replay));
    let outcome = short.acquire_with(&mut request).await.unwrap();
    let AcquireOutcome::Granted(grant) = outcome else {
        panic!("expected a grant, got {outcome:?}")
    };
    assert_eq!(
        grant.safe_until(),
        None,
        "the start of a replayed grant is not known"
    );
    let sends = node.acquires();
    assert!(before > 1 && sends.len() > before);
    assert!(
        sends
            .iter()
            .all(|send| send.request_id == sends[0].request_id)
    );
    assert!(
        sends.is_sorted_by(|a, b| a.attempt < b.attempt),
        "{sends:?}"
    );
}

#[tokio::test]
async fn a_refusal_is_an_outcome_and_is_not_retried() {
    let node = FakeNode::start_with("acquire", || Action::HeldByOther).await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let mut request = client.acquire_request(
        "jobs".parse().unwrap(),
        "me".parse().unwrap(),
        Ttl::default(),
    );
    let outcome = client.acquire_with(&mut request).await.unwrap();
    let AcquireOutcome::HeldByOther(held_by) = outcome else {
        panic!("expected a refusal, got {outcome:?}")
    };
    assert_eq!(held_by.holder.as_ref().map(Holder::as_str), Some("other"));
    assert_eq!(held_by.remaining, Duration::from_secs(5));
    assert_eq!(node.acquires().len(), 1);

    // The cluster remembers the refusal under the request id, so the next call uses another one.
    client.acquire_with(&mut request).await.unwrap();
    let sends = node.acquires();
    assert_ne!(sends[0].request_id, sends[1].request_id);
    assert_eq!(sends[1].attempt, 1);
}
