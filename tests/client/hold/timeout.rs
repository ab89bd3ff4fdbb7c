//! The timeout of one hold, and what a candidate for leader reports after each timeout.

use std::time::Duration;

use fencepost::grant::Ttl;
use fencepost::{Client, HoldError, NotAcquiredReason, Options, ResumeError};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::fake::{self, Action, FakeNode};
use fencepost_testing::waiting::wait_until;

use super::in_time;

const SECOND: Duration = Duration::from_secs(1);
/// The timeout of the client. No test waits for this long.
const HOUR: Duration = Duration::from_secs(3_600);

#[tokio::test]
async fn each_kind_of_hold_fails_after_its_own_timeout() {
    let check = async |answers_status| {
        let node = FakeNode::start(move |call, _| match call {
            "status" if answers_status => Action::Answer,
            _ => Action::NoAnswer,
        })
        .await;
        let (client, name) = (fake::client(&[&node.address], HOUR), "a".parse().unwrap());
        let ticket = r#"{"resource":"a","holder":"me","token":"5","issuer":"test"}"#;
        let (single, slot, all, resumed) = tokio::join!(
            in_time(client.hold(&name).wait(SECOND).timeout(SECOND)),
            in_time(client.hold_slot(&name, 2).wait(SECOND).timeout(SECOND)),
            in_time(client.hold_all(std::slice::from_ref(&name)).timeout(SECOND)),
            in_time(client.resume(ticket).timeout(SECOND)),
        );
        for error in [single.err(), slot.err(), all.err()] {
            assert!(matches!(&error, Some(HoldError::Failed(error)) if error.may_retry()));
        }
        assert!(matches!(resumed, Err(ResumeError::Failed(error)) if error.may_retry()));
    };
    tokio::join!(check(false), check(true));
}

#[tokio::test]
async fn the_timeout_of_a_hold_limits_its_end_but_not_the_cleanup() {
    let node = FakeNode::start(|call, _| match call {
        "renew" | "release" => Action::Fail(Failure::new(Reason::NoLeader, "no leader is known")),
        _ => Action::Answer,
    })
    .await;
    let client = fake::client(&[&node.address], HOUR);
    let hold = |name: &str| client.hold(&name.parse().unwrap()).timeout(2 * SECOND);
    let released = hold("a").ttl(Ttl::from_ms(1_000).unwrap()).await.unwrap();
    let mut detached = hold("b").await.unwrap();
    let (release, detach) = tokio::join!(
        in_time(released.release()),
        in_time(detached.detach(Ttl::default()))
    );
    assert!(release.is_err() && detach.is_err());
    assert_eq!(client.unreleased().len(), 2);
}

#[tokio::test]
async fn a_candidate_reports_each_timeout_of_an_outage_and_keeps_waiting() {
    let node = FakeNode::start(|call, _| match call {
        "status" => Action::Answer,
        _ => Action::Fail(Failure::new(Reason::NoLeader, "no leader is known")),
    })
    .await;
    let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
    let options = Options::default().listener(move |event| drop(sender.send(event)));
    let client = Client::connect([&node.address], options.timeout(HOUR)).unwrap();
    let candidate = client.hold(&"jobs".parse().unwrap()).timeout(SECOND / 2);
    let candidate = tokio::spawn(candidate.until_held());
    for _ in 0..2 {
        let event = in_time(events.recv()).await.unwrap();
        assert_eq!(event.reason(), Some(NotAcquiredReason::Unavailable));
    }
    node.configure(|node| node.script = Box::new(|_, _| Action::Answer));
    drop(in_time(candidate).await.unwrap().unwrap());
}

#[tokio::test]
async fn a_candidate_in_the_queue_reports_no_outage() {
    let node = FakeNode::start_with("acquire", || Action::Wait).await;
    let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
    let options = Options::default().listener(move |event| drop(sender.send(event)));
    let client = Client::connect([&node.address], options.timeout(2 * SECOND)).unwrap();
    tokio::select! {
        held = client.hold(&"jobs".parse().unwrap()).until_held() => panic!("{held:?}"),
        () = wait_until("a timeout has passed", || node.count("inspect") >= 2) => {}
    }
    let first = in_time(events.recv()).await.unwrap();
    assert_eq!(first.error.unwrap(), "the hold was cancelled");
}
