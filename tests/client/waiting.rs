//! Waiting in the queue under one request id, through lost connections, elections and half-open connections.

use std::sync::Arc;
use std::time::Duration;

use fencepost::grant::LeftHow;
use fencepost::{AcquireOutcome, AcquireRequest, AcquiredGrant, Cause, Client, ErrorKind};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1;
use fencepost_testing::{
    fake::{Action, FakeNode, client},
    proxy::Proxy,
    waiting::wait_until,
};
use tokio::sync::Notify;

use crate::effects::refusing_node_and_client;
use crate::{LONG_TIMEOUT, waiting_request};

const HOUR: Duration = Duration::from_secs(3_600);

async fn acquire_grant(client: &Client, request: &mut AcquireRequest) -> AcquiredGrant {
    let result = tokio::time::timeout(LONG_TIMEOUT, client.acquire_with(request)).await;
    match result.unwrap().unwrap() {
        AcquireOutcome::Granted(grant) => grant,
        other => panic!("expected a grant, got {other:?}"),
    }
}

/// A node that responds to the first acquires with these actions, and to the others with a grant from the
/// queue.
async fn node(actions: impl Fn(usize) -> Option<Action> + Send + Sync + 'static) -> FakeNode {
    FakeNode::start(move |call, before| match call {
        "acquire" => actions(before).unwrap_or(Action::GrantFromQueue),
        _ => Action::Answer,
    })
    .await
}

fn no_leader() -> Action {
    Action::Fail(Failure::new(Reason::NoLeader, "no contact with the leader"))
}

/// Asserts that all attempts belong to one request and have increasing attempt numbers.
fn assert_same_request(sends: &[v1::AcquireRequest]) {
    for (send, attempt) in sends.iter().zip(1..) {
        let expected = v1::AcquireRequest {
            attempt,
            ..sends[0].clone()
        };
        assert_eq!(send, &expected);
    }
}

#[tokio::test]
async fn a_grant_from_the_queue_has_no_deadline_until_it_is_renewed() {
    let node = node(|_| None).await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let mut request = waiting_request(&client, HOUR);
    let grant = acquire_grant(&client, &mut request).await;
    assert!(grant.after_wait);
    assert_eq!(grant.safe_until(), None);
    assert_eq!(node.acquires()[0].wait_ms, 3_600_000);
}

#[tokio::test]
async fn a_waiting_request_is_retried_with_the_same_id_and_wait() {
    let node = node(|before| match before {
        0 => Some(Action::CloseStream),
        1..4 => Some(no_leader()),
        _ => None,
    })
    .await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let mut request = waiting_request(&client, Duration::from_micros(59_999_999));
    acquire_grant(&client, &mut request).await;
    let sends = node.acquires();
    assert_eq!((sends.len(), sends[0].wait_ms), (5, 60_000));
    assert_same_request(&sends);
}

#[tokio::test]
async fn a_wait_may_be_longer_than_the_timeout_of_an_attempt() {
    // The node does not answer for much longer than an attempt may take otherwise.
    let signal = Arc::new(Notify::new());
    let answer = Arc::clone(&signal);
    let node = node(move |_| {
        Some(Action::After(
            Arc::clone(&answer),
            Box::new(Action::GrantFromQueue),
        ))
    })
    .await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let waiting = tokio::spawn({
        let client = client.clone();
        async move {
            let mut request = waiting_request(&client, HOUR);
            acquire_grant(&client, &mut request).await
        }
    });
    wait_until("the request is in the queue", || node.count("acquire") == 1).await;
    let mut inspections = 0;
    while inspections < 75 {
        client.inspect(&"jobs".parse().unwrap()).await.unwrap();
        tokio::time::sleep(Duration::from_millis(20)).await;
        inspections += 1;
    }
    signal.notify_one();
    waiting.await.unwrap();
    assert_eq!((client.resends(), node.count("acquire")), (0, 1));
}

#[tokio::test]
async fn a_request_that_waits_at_an_isolated_member_moves_to_another() {
    // As in etcd#8308: the responses of the isolated member still name it as the leader.
    let isolated = node(|_| Some(no_leader())).await;
    let healthy = node(|_| None).await;
    healthy.configure(|node| node.leader.clone_from(&isolated.address));
    for _ in 0..4 {
        let client = client(&[&isolated.address, &healthy.address], LONG_TIMEOUT);
        let mut request = waiting_request(&client, HOUR);
        acquire_grant(&client, &mut request).await;
        assert!(client.resends() <= 1);
    }
    assert_eq!(healthy.count("acquire"), 4);
}

#[tokio::test]
async fn a_half_open_connection_is_detected_in_time_to_keep_the_position() {
    let first = node(|_| Some(Action::Wait)).await;
    let second = node(|_| None).await;
    let proxy = Proxy::start(&first.address);
    first.configure(|node| node.leader = proxy.address().to_string());
    second.configure(|node| node.leader.clear());
    let client = client(&[&proxy.address().to_string()], LONG_TIMEOUT);
    let mut request = waiting_request(&client, HOUR);
    let cut = async {
        wait_until("the request is in the queue", || {
            first.count("acquire") == 1
        })
        .await;
        // A response names another node as the leader. Then the connection fails without a notice.
        first.configure(|node| node.leader.clone_from(&second.address));
        client.inspect(&"jobs".parse().unwrap()).await.unwrap();
        proxy.pause();
    };
    let (grant, ()) = tokio::join!(acquire_grant(&client, &mut request), cut);
    assert!(grant.after_wait);
    let sends = [first.acquires(), second.acquires()].concat();
    assert_eq!(sends.len(), 2);
    assert_same_request(&sends);
}

#[tokio::test]
async fn the_deadline_counts_from_the_first_attempt_and_not_from_a_retry() {
    // The resource is free, and the grant is not a replay: the first attempt never reached a leader.
    let signal = Arc::new(Notify::new());
    let answer = Arc::clone(&signal);
    let node = node(move |before| match before {
        0 => Some(Action::After(
            Arc::clone(&answer),
            Box::new(Action::CloseStream),
        )),
        _ => Some(Action::Answer),
    })
    .await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let mut request = waiting_request(&client, HOUR);
    let break_stream = async {
        wait_until("the first attempt arrives", || node.count("acquire") == 1).await;
        let after_first_attempt = client.now();
        tokio::time::sleep(Duration::from_millis(50)).await;
        signal.notify_one();
        after_first_attempt
    };
    let (grant, after_first_attempt) =
        tokio::join!(acquire_grant(&client, &mut request), break_stream);
    assert_eq!(node.count("acquire"), 2);
    let safe_until = grant.safe_until().unwrap();
    assert!(safe_until <= after_first_attempt.plus(grant.lease));
}

#[tokio::test]
async fn a_request_that_left_the_queue_is_reported_and_not_repeated() {
    for how in [
        LeftHow::Detached,
        LeftHow::WaitedOut,
        LeftHow::Superseded,
        LeftHow::Withdrawn,
    ] {
        let node = node(move |before| (before == 0).then(|| Action::LeaveQueue(how.into()))).await;
        let client = client(&[&node.address], LONG_TIMEOUT);
        let mut request = waiting_request(&client, HOUR);
        let outcome = client.acquire_with(&mut request).await.unwrap();
        assert_eq!(outcome, AcquireOutcome::LeftQueue(how));
        assert_eq!(node.count("acquire"), 1);

        // The next call is another request, with the same wait.
        acquire_grant(&client, &mut request).await;
        let sends = node.acquires();
        assert_ne!(sends[0].request_id, sends[1].request_id);
        assert_eq!((sends[1].attempt, sends[1].wait_ms), (1, 3_600_000));
    }
}

#[tokio::test]
async fn a_refusal_by_a_limit_uses_up_the_request_id() {
    let node = node(|before| {
        let full = || Failure::new(Reason::Limit, "8,192 wait for it already");
        (before == 0).then(|| Action::Fail(full()))
    })
    .await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let mut request = waiting_request(&client, HOUR);
    let error = client.acquire_with(&mut request).await.unwrap_err();
    assert_eq!(error.kind(), &ErrorKind::Exhausted);
    assert!(!error.can_have_had_effect());
    assert!(error.to_string().contains("8,192 wait"), "{error}");
    acquire_grant(&client, &mut request).await;
    let sends = node.acquires();
    assert_ne!(sends[0].request_id, sends[1].request_id);
}

#[tokio::test]
async fn a_forgotten_id_is_replaced_for_the_rest_of_the_wait() {
    let node = node(|before| {
        let too_old = || Failure::new(Reason::TooOld, "older than memory");
        (before == 0).then(|| Action::Fail(too_old()))
    })
    .await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let mut request = waiting_request(&client, HOUR);
    acquire_grant(&client, &mut request).await;
    let sends = node.acquires();
    assert_ne!(sends[0].request_id, sends[1].request_id);
    let rest = request.sent_wait();
    assert!(rest > Duration::from_secs(3_500) && rest <= HOUR + HOUR / 256);
}

#[tokio::test]
async fn a_wait_without_a_quorum_ends_with_the_last_cause() {
    // As in tsoracle#417.
    let (_node, client) = refusing_node_and_client(|| {
        let failure = Failure::new(Reason::NoLeader, "no leader is known");
        failure.leader(Some("127.0.0.1:9".to_owned()))
    })
    .await;
    // Longer than the timeout of the client, and its last attempt has 4 s.
    let wait = Duration::from_secs(44);
    let mut request = waiting_request(&client, wait);
    let start = client.now();
    let error = client.acquire_with(&mut request).await.unwrap_err();
    assert!(
        client.now().since(start) >= wait,
        "the client retries until the wait ends"
    );
    assert_eq!(error.kind(), &ErrorKind::Unavailable);
    assert!(!error.can_have_had_effect() && error.attempts() > 2);
    assert!(matches!(
        error.last_cause(),
        Some(Cause::NodeError { .. } | Cause::Unreachable { .. })
    ));
    assert!(error.to_string().contains("leader"), "{error}");
}
